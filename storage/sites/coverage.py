"""Decides whether the logs that were read name every write since a checkpoint. Pure.

An acknowledged write is logged on a majority of its voters. So it is found unless such a majority
consists of devices that are silent, or whose log has lost entries.
"""

from __future__ import annotations

from collections.abc import Collection, Set
from enum import IntEnum
from typing import Final, TypeAlias

from storage.node.site_record import Checkpoint

GAP_MS_MAX: Final = 10_000
"""Within this time, no device can join the rings and leave them again unseen."""

Quorums: TypeAlias = Collection[tuple[frozenset[str], int]]
"""Each set of voters, and how many of them an acknowledged write has reached."""


class Coverage(IntEnum):
    """The result."""

    COMPLETE = 0
    UNKNOWN = 1  # until silent devices respond
    BROKEN = 2  # only a full comparison finds what is missing


def may_hide_writes(devices: Set[str], quorums: Quorums) -> bool:
    """Return whether some devices may be the only ones that have a write."""
    return bool(devices) and any(len(devices & voters) >= needed for voters, needed in quorums)


def coverage(before: Checkpoint, now: Checkpoint, silent: Set[str], quorums: Quorums) -> Coverage:
    """Compare two checkpoints. A silent device has its earlier token in both, or none."""
    lost = {device for device, _ in before.tokens.items() ^ now.tokens.items()}
    if before.layout != now.layout:  # any devices may have voted together meanwhile
        is_safe = len(lost | silent) < min(needed for _, needed in quorums)
        is_recent = now.time_ms - before.time_ms <= GAP_MS_MAX
        return Coverage.COMPLETE if is_safe and is_recent else Coverage.BROKEN
    if may_hide_writes(lost, quorums):
        return Coverage.BROKEN
    return Coverage.UNKNOWN if may_hide_writes(lost | silent, quorums) else Coverage.COMPLETE
