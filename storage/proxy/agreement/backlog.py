"""The commits of one device that no request waits for any more. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from storage.model.mutation import Mutation, PutObject

AGE_S_MAX: Final = 2.0
COMMITS_MAX: Final = 64
BYTES_MAX: Final = 4 * 1024 * 1024
"""Both are far below the limits of a connection, which the node's other devices share."""


class Backlog:
    """Tracks unanswered commits, to limit what queues for a slow device."""

    def __init__(self) -> None:
        self._commits: dict[object, tuple[float, int]] = {}  # since when, and its size
        self._size_bytes = 0

    def admits(self, group: Sequence[Mutation], now_s: float, is_straggler: bool) -> bool:
        """Return whether to send a commit that its write may not need."""
        if not self._commits:
            return True
        if now_s - next(iter(self._commits.values()))[0] > AGE_S_MAX:
            return False
        size_bytes = _payload_bytes(group) if is_straggler else 0
        # Small commits share a sync, so their number hardly matters. Payloads do not.
        if len(self._commits) >= COMMITS_MAX:
            return size_bytes < BYTES_MAX // COMMITS_MAX
        return self._size_bytes + size_bytes <= BYTES_MAX

    def add(self, key: object, group: Sequence[Mutation], now_s: float) -> bool:
        """Track a commit; return False if too many are tracked already."""
        size_bytes = _payload_bytes(group)
        if len(self._commits) >= COMMITS_MAX or self._size_bytes + size_bytes > BYTES_MAX:
            return False
        self._commits[key] = now_s, size_bytes
        self._size_bytes += size_bytes
        return True

    def remove(self, key: object) -> None:
        """Stop tracking a commit that has ended."""
        self._size_bytes -= self._commits.pop(key)[1]


def _payload_bytes(group: Sequence[Mutation]) -> int:
    return sum(len(mutation.payload) for mutation in group if isinstance(mutation, PutObject))
