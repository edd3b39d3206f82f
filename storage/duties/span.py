"""Ranges of objects that a device compares with a peer, and the result."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from storage.replica.interface import Replica


@dataclass(slots=True)
class ObjectReport:
    """The result of comparing the objects of some ranges.

    Attributes:
        scanned: names whose digests were compared.
        brought: records that the device lacked and now has.
        failed: records that it still lacks.
    """

    scanned: int = 0
    brought: int = 0
    failed: int = 0


class Span(NamedTuple):
    """Ranges that are compared with one peer together.

    Attributes:
        peer: holds the objects.
        others: the other voters of these ranges, without the peer and the device.
        needed: how many of `others` make a majority together with the peer.
        policy: storage policy.
        ranges: their numbers.
        is_settled: tells, for a record's timestamp, whether it is too old to be taken back.
        until: for a device that has its vote, records that changed later than this are left alone:
            they may still be taken back.
        report: collects the result.
        is_arriving: whether a change of the rings is adding the device to these ranges.
    """

    peer: Replica
    others: Sequence[Replica]
    needed: int
    policy: int
    ranges: Sequence[int]
    is_settled: Callable[[bytes], bool]
    until: bytes
    report: ObjectReport
    is_arriving: bool = False
