"""Decides whether the logs that were read name every write since a checkpoint. Pure.

An acknowledged write is logged on a majority of its voters. So it is found unless such a majority
consists of devices that are silent, or whose log has lost entries.

The rings may have changed any number of times between two checkpoints. Device numbers are never
reused, so the numbers that were assigned meanwhile reveal devices that have joined and left again.
The number of copies falls only in `atoll cluster recover`. The devices that it removes count as
lost, which makes up for a quorum in between that was smaller than those at both ends.
"""

from __future__ import annotations

from collections.abc import Collection, Set
from enum import IntEnum
from typing import Final, NamedTuple, TypeAlias

from storage.node.site_record import Checkpoint

GAP_MS_MAX: Final = 10_000
"""Without `RingBounds`: within this time, no device can join the rings and leave them unseen."""
SILENCE_MS_MAX: Final = 120_000
"""How long to wait for silent devices after a ring change. They may never return."""
QUEUED: Final = "queued"
"""The token of a device that has a number, but still waits to join the rings."""
_BOUNDS: Final = "rings"

Quorums: TypeAlias = Collection[tuple[frozenset[str], int]]
"""Each set of voters, and how many of them an acknowledged write has reached."""


class Coverage(IntEnum):
    """The result."""

    COMPLETE = 0
    UNKNOWN = 1  # until silent devices respond
    BROKEN = 2  # only a full comparison finds what is missing


class RingBounds(NamedTuple):
    """What a checkpoint records about the rings.

    It is stored among the tokens, because release 0.4.0 accepts no further field. A standby of that
    release returns it unchanged. A primary of that release takes it for a lost device, which counts
    only across a ring change, and may then cause a needless full comparison.
    """

    next_device: int
    quorum_min: int

    def as_tokens(self) -> dict[str, str]:
        """Return the entry to add to `Checkpoint.tokens`."""
        return {_BOUNDS: f"{self.next_device} {self.quorum_min}"}


def _bounds_of(checkpoint: Checkpoint) -> RingBounds | None:
    text = checkpoint.tokens.get(_BOUNDS)
    return RingBounds(*map(int, text.split())) if text else None


def may_hide_writes(devices: Set[str], quorums: Quorums) -> bool:
    """Return whether some devices may be the only ones that have a write."""
    return bool(devices) and any(len(devices & voters) >= needed for voters, needed in quorums)


def coverage(before: Checkpoint, now: Checkpoint, silent: Set[str], quorums: Quorums) -> Coverage:
    """Compare two checkpoints. A silent device keeps its earlier token, or has an empty one."""
    lost = {device for device, _ in before.tokens.items() ^ now.tokens.items()} - {_BOUNDS}
    if before.layout != now.layout:
        return _across_ring_change(before, now, lost, silent, min(size for _, size in quorums))
    if may_hide_writes(lost, quorums):
        return Coverage.BROKEN
    return Coverage.UNKNOWN if may_hide_writes(lost | silent, quorums) else Coverage.COMPLETE


def _across_ring_change(
    before: Checkpoint, now: Checkpoint, lost: Set[str], silent: Set[str], quorum: int
) -> Coverage:
    """Decide by the number of devices alone, because any of them may have voted together."""
    old, new, gap_ms = _bounds_of(before), _bounds_of(now), now.time_ms - before.time_ms
    if old is None or new is None or new.next_device < old.next_device:
        is_complete = len(lost | silent) < quorum and gap_ms <= GAP_MS_MAX
        return Coverage.COMPLETE if is_complete else Coverage.BROKEN
    # A device that has joined keeps the token `QUEUED` for as long as it is silent.
    queued = {device for device, token in now.tokens.items() if token == QUEUED} - silent
    lost = (lost | set(map(str, range(old.next_device, new.next_device)))) - queued
    quorum = min(quorum, old.quorum_min)
    if len(lost | silent) < quorum:
        return Coverage.COMPLETE
    return Coverage.UNKNOWN if len(lost) < quorum and gap_ms <= SILENCE_MS_MAX else Coverage.BROKEN
