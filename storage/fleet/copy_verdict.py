"""Chooses the count of copies that speaks for the cluster. Pure.

Each keeper counts by itself, and takes a device that does not answer it for empty. That also
happens to a keeper that has just started, is short of CPU time, or has outdated rings. So a count
is believed only if the nodes of the devices that it missed are silent, or confirm the failure.
"""

from __future__ import annotations

from collections.abc import Mapping, Set
from typing import Any, NamedTuple

Count = Mapping[str, Any]
"""A `storage.ledger.copy_count.CopyCounts.summary`."""


class CopyVerdict(NamedTuple):
    """What the keepers' counts say together.

    Attributes:
        worst: the worst believable count under the newest rings; empty if there is none.
        readable: the devices that their own nodes can read.
        unreached: by node, the readable devices for whose silence it has counted missing copies.
    """

    worst: Count
    readable: set[int]
    unreached: dict[str, list[int]]


def weigh_counts(counts: Mapping[str, Count], running: Mapping[int, str]) -> CopyVerdict:
    """Compare the keepers' counts with the nodes' reports about their own devices.

    Args:
        counts: each node's last count; empty if it has none.
        running: the node of each device whose disk process is reported to run.
    """
    readable = {
        device for device, node in running.items() if device not in counts[node].get("silent", ())
    }
    made = {node: count for node, count in counts.items() if count}
    believed = [count for count in made.values() if not _missed(count, readable)]
    epoch = max((count.get("epoch", 0) for count in believed), default=0)

    def is_current(count: Count) -> bool:
        return bool(count.get("epoch", epoch) >= epoch)  # 0.4.0 reports no epoch

    worst = max(filter(is_current, believed), key=lambda count: int(count["short"]), default={})
    unreached = {
        node: missed
        for node, count in made.items()
        if count["short"] and is_current(count) and (missed := _missed(count, readable))
    }
    return CopyVerdict(worst, readable, unreached)


def _missed(count: Count, readable: Set[int]) -> list[int]:
    return sorted(readable & set(count.get("silent", ())))
