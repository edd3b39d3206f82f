"""The header with which a reader refuses answers from a minority of an Atoll cluster's devices."""

from __future__ import annotations

from typing import Final

MAJORITY: Final = "x-atoll-majority"
"""Asks for 503 instead of a stale answer, whatever the storage policy allows."""
MAJORITY_BYTES: Final = MAJORITY.encode()
