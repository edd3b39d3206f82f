"""When each part of a device was last verified: what to audit next, and whether that is late."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from itertools import groupby

from atoll.ticking import rest
from atoll.world import Clock, wall_s
from storage.device.ledger import PACKS, UNSOUND, read_proofs
from storage.model.checksum import DamagedError, has_valid_checksum
from storage.model.collections import Collections
from storage.model.index import Index, IndexFailedError, Snapshot
from storage.model.object import POLICY_SIZE_BYTES
from storage.model.sums import RANGES
from storage.model.sums import TABLE as SUMS
from storage.node.local_devices import LocalDevice

CHECKSUM_ONLY_TABLES = ("due", "outbox", "events", "fragment_debts", "ledger", "promises")
TABLES = b"tables"
"""Stands for a ring whose ranges are `CHECKSUM_ONLY_TABLES`."""
KINDS = {kind.ring: kind for kind in Collections}
POLL_INTERVAL_S = 60.0
OVERDUE_INTERVALS = 1.5
"""An audit starts once the oldest data is one interval old, so that age alone is normal."""
_POLICY_SUM_SIZES = (4, 5)  # key sizes in bytes, for the sums of records and of fragments
Dates = dict[bytes, list[int]]


def read_dates(index: Index, now_s: float) -> Dates:
    """Return when each range of each ring was verified; 0 for never."""
    proven: Dates = {}
    with index.snapshot() as snapshot:
        rings = dict.fromkeys((*_policies(snapshot), *KINDS, PACKS), RANGES)
        for ring, count in (rings | {TABLES: len(CHECKSUM_ONLY_TABLES)}).items():
            try:
                proven[ring] = read_proofs(snapshot, ring, count)
            except DamagedError:
                proven[ring] = [0] * count  # the audit writes them again
    for dates in proven.values():
        if max(dates) > now_s:  # written while the clock was wrong
            dates[:] = [at_s if at_s <= now_s else 0 for at_s in dates]
    return proven


def _policies(snapshot: Snapshot) -> Iterator[bytes]:
    """Yield the policies that have sums, which remain even if all objects are lost."""
    start = b""
    while True:
        keys = (key for key, value in snapshot.scan(SUMS, start) if has_valid_checksum(key, value))
        key = next((key for key in keys if key >= start), None)
        if key is None:
            return
        if len(key) in _POLICY_SUM_SIZES:
            yield key[:POLICY_SIZE_BYTES]
        start = key[:POLICY_SIZE_BYTES] + b"\xff" * 8


def oldest_first(proven: Dates, since_s: float) -> list[tuple[bytes, list[int]]]:
    """Return the ranges that were last verified before a time, in groups of one ring and age."""
    groups: dict[tuple[int, bytes], list[int]] = {}
    for ring, dates in proven.items():
        end = 0
        for at_s, run in groupby(dates):
            start, end = end, end + len(list(run))
            if at_s < since_s:
                groups.setdefault((at_s, ring), []).extend(range(start, end))
    return [(ring, numbers) for (_, ring), numbers in sorted(groups.items())]


class AuditAges:
    """Watches the dates of a node's devices, also while the auditor is paused or failing.

    Attributes:
        ages_s: for each working device, the longest time that any part has gone unverified.
        verified_s: the time since which all of a device was verified; 0 until its first audit ends.
    """

    def __init__(self, clock: Clock, devices: Mapping[int, LocalDevice], interval_s: float) -> None:
        self._clock = clock
        self._devices = devices
        self._interval_s = interval_s
        self._unverified_since_s: dict[int, float] = {}
        self.ages_s: dict[int, float] = {}
        self.verified_s: dict[int, float] = {}

    @property
    def overdue(self) -> list[int]:
        """The devices whose audit is overdue."""
        limit_s = OVERDUE_INTERVALS * self._interval_s + min(self._interval_s, POLL_INTERVAL_S)
        return [number for number, age_s in self.ages_s.items() if age_s > limit_s]

    async def run(self) -> None:
        """Keep the ages current until cancelled."""
        while True:
            for number, device in self._devices.items():
                if device.replica.failed is not None:
                    self.ages_s.pop(number, None)
                    continue
                with suppress(IndexFailedError):  # the auditor reports it
                    self.ages_s[number] = self._age_s(number, device.index)
            await rest(min(self._interval_s, POLL_INTERVAL_S))

    def _age_s(self, number: int, index: Index) -> float:
        now_s = wall_s(self._clock)
        dates = set[float]().union(*read_dates(index, now_s).values())
        self.verified_s[number] = min(dates - {UNSOUND}, default=0)
        if 0 in dates:
            dates.add(self._unverified_since_s.setdefault(number, now_s))
        else:
            self._unverified_since_s.pop(number, None)
        return now_s - min(dates - {0, UNSOUND}, default=now_s)
