"""The type of JSON objects whose keys are not declared."""

from __future__ import annotations

from typing import Any, TypeAlias

Json: TypeAlias = dict[str, Any]
"""A request body, a view of a resource, or a row of a table without a row type."""
