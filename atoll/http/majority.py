"""The header with which a reader refuses answers from a minority of an Atoll cluster's devices."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

MAJORITY: Final = "x-atoll-majority"
"""Asks for 503 instead of a stale answer, whatever the storage policy allows."""
MAJORITY_BYTES: Final = MAJORITY.encode()


def with_majority(method: str, headers: Mapping[str, str]) -> dict[str, str]:
    """Return a request's headers, with `MAJORITY` if it is a read.

    Atoll's own clients always send it, because they delete, skip and write back data by what they
    read. They add it after signing, because another store's proxy may drop it.
    """
    return {**headers, MAJORITY: "true"} if method in ("GET", "HEAD") else dict(headers)
