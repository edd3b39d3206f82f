"""The reconstructor: keeps every fragment in its place, and removes fragments nobody needs.

It settles *debts* first. A device notes a debt for each write that was acknowledged with fragments
missing, for each fragment that was found damaged, and for each write whose record it dropped. A
*sweep* then finds what nobody noted. It compares the records of each policy with the fragments on
their devices, and the fragments of each device with the records. It skips the ranges whose sums
match. Both work on all devices at once, within the budget of all background work.
"""

from __future__ import annotations

import math
from bisect import bisect_left
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Mapping, Set
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import groupby
from typing import TypeVar

import trio

from atoll.world import Clock
from storage.device.comparison import range_of
from storage.duties.failures import isolate
from storage.duties.progress import Progress
from storage.duties.worker_pool import work_off
from storage.model.fragments import Fragment, FragmentDebt
from storage.model.mutation import ACCEPTED, ClearFragmentDebt
from storage.model.object import POLICY_SIZE_BYTES, ObjectRecord
from storage.model.policies import Policy
from storage.model.sums import RANGES, entries_of
from storage.placement.voters import Placement
from storage.proxy.agreement.key_locks import KeyLocks
from storage.proxy.agreement.voters import Voters
from storage.proxy.erasure.repair import Finding, Repairs, debt_of
from storage.reconstructor.balance import Balance
from storage.replica import reads
from storage.replica.interface import ReplicaFailedError
from storage.replica.local import LocalReplica
from storage.writer.client import COMMIT_DEADLINE_S, CommitUnknownError, DeviceUnavailableError

PAGE = 512
DEBTS_A_ROUND = 64
LOOKUPS_PER_DEVICE = 4
REPAIRS_PER_DEVICE = 4
REPAIRS_MAX = 32
"""For the whole node. Each holds one segment in memory, and a file of each of its fragments."""
_SETTLED = (Finding.WHOLE, Finding.DROPPED, Finding.ORPHANED)
_Coded = tuple[bytes, ObjectRecord]
T = TypeVar("T")
R = TypeVar("R")


@dataclass(slots=True)
class ReconstructionReport:
    """The result of a round or a sweep.

    Attributes:
        payloads: how many were examined.
        short: payloads that still lack a fragment.
        lost: those of them that cannot be rebuilt from the devices that answer.
        settled: debts that were settled.
        made: fragments that were rebuilt.
        dropped: writes that no record refers to, whose fragments were removed.
        unsettled: writes for which it is not known yet whether they are valid, or whose record
            turned out to be outdated.
        misplaced: those of them that a voter may know, and whose fragments are still not where the
            rings place them. A record that arrives later names the devices of its fragments itself.
    """

    payloads: int = 0
    short: int = 0
    settled: int = 0
    made: int = 0
    dropped: int = 0
    unsettled: int = 0
    misplaced: int = 0
    lost: int = 0

    def count(self, finding: Finding) -> None:
        """Add the result for one write."""
        self.payloads += 1
        self.short += finding in (Finding.SHORT, Finding.LOST)
        self.lost += finding is Finding.LOST
        self.dropped += finding is Finding.DROPPED
        self.unsettled += finding in (Finding.UNSETTLED, Finding.UNREFERENCED)


class Reconstructor:
    """Maintains the fragments on the devices of one node.

    Args:
        clock: monotonic time.
        placement: the rings.
        voters: all devices.
        replicas: the devices of this node, by number.
        repairs: repairs single writes.
        away_s_min: how long a device must be silent until a sweep uses handoffs in its place.
        progress: is told how far a sweep has come.
    """

    def __init__(
        self,
        clock: Clock,
        placement: Placement,
        voters: Voters,
        replicas: Mapping[int, LocalReplica],
        repairs: Repairs,
        away_s_min: float,
        progress: Progress | None = None,
    ) -> None:
        self._clock = clock
        self._progress = progress or Progress(clock)
        self._placement = placement
        self._voters = voters
        self._replicas = replicas
        self._repairs = repairs
        self._away_s_min = away_s_min
        self._silent_since_s: dict[int, float] = {}
        self._places: dict[int, bytes] = {}
        self._slots = trio.CapacityLimiter(REPAIRS_MAX)
        self._writes = KeyLocks(math.inf)  # several devices have debts for the same write
        self._without_strays: dict[tuple[int, int], tuple[bytes, set[int]]] = {}

    async def settle_debts(self) -> ReconstructionReport:
        """Settle the next debts of each device. On cancel: a later call continues."""
        report = ReconstructionReport()
        before = self._repairs.made
        pages = [(number, await self._next_debts(number)) for number in self._replicas]

        async def settle(number: int, debt: FragmentDebt) -> None:
            # This device may be a handoff that neither the ring nor a record names.
            finding = await self._settle(debt._replace(devices=(*debt.devices, number)))
            report.count(finding)
            if finding in _SETTLED:
                clear = ClearFragmentDebt(debt.key, debt.stamp)
                with suppress(DeviceUnavailableError, CommitUnknownError):  # the next round retries
                    (outcome,) = await self._replicas[number].commit([clear], COMMIT_DEADLINE_S)
                    report.settled += outcome == ACCEPTED

        async def settle_page(page: tuple[int, list[FragmentDebt]]) -> None:
            await work_off(page[1], partial(settle, page[0]), REPAIRS_PER_DEVICE)

        await work_off([page for page in pages if page[1]], settle_page, len(pages))
        report.made = self._repairs.made - before
        return report

    async def collect_orphans(self) -> int:
        """Remove orphans whose wait has ended; return how many. On cancel: a sweep finds them."""
        return sum(map(bool, await self._repairs.collector.collect_due(isolate)))

    async def _next_debts(self, number: int) -> list[FragmentDebt]:
        start = self._places.get(number, b"")
        try:
            debts = await self._replicas[number].read(reads.FRAGMENT_DEBTS, start, DEBTS_A_ROUND)
        except ReplicaFailedError:
            return []
        self._places[number] = b"" if len(debts) < DEBTS_A_ROUND else debts[-1].key + b"\0"
        return debts

    async def _settle(self, debt: FragmentDebt) -> Finding:
        with isolate(f"fragments {debt.key.hex()}"):
            async with self._writes.of(debt.key), self._slots:
                return await self._repairs.settle(debt)
        return Finding.UNSETTLED

    async def sweep(self, leaving: Set[int] | None = None) -> ReconstructionReport:
        """Compare all records with all fragments once. On cancel: finished repairs remain.

        Args:
            leaving: the devices that leave, if a ring change is in its last step. The fragments
                that it would wait for are then moved, even if they cannot be judged yet.
        """
        report = ReconstructionReport()
        before = self._repairs.made
        self._listen()
        policies = self._placement.erasure_policies
        with self._progress.counting(len(policies) * len(self._replicas) * RANGES):
            for policy in policies:
                balance = Balance(self._placement, self._voters.replicas, policy.number)
                sweep = partial(self._sweep_device, policy, balance, leaving, report)
                await work_off(self._replicas, sweep, len(self._replicas))
        report.made = self._repairs.made - before
        return report

    async def _sweep_device(
        self,
        policy: Policy,
        balance: Balance,
        leaving: Set[int] | None,
        report: ReconstructionReport,
        number: int,
    ) -> None:
        balanced, suspects = set[int](), list[int]()
        try:
            digest, states = await balance.read_states(self._replicas[number])
        except ReplicaFailedError:  # if only a sum is damaged, the entries can still be compared
            digest, states, suspects = b"", [], list(balance.ranges)
        for state in states:
            if (state.coded or state.held) and await balance.is_balanced(number, state):
                balanced.add(state.number)
                if self._answers_for(policy, number, balance.first_key(state.number)):
                    report.payloads += entries_of(state.coded)
            elif state.coded:
                suspects.append(state.number)
        with suppress(ReplicaFailedError):
            await self._sweep_records(policy, balance, number, suspects, report)
            # A damaged fragment is in no sum, so ranges that look empty are searched as well.
            if self._without_strays.get((policy.number, number)) != (digest, balanced):
                seen = 0
                for gap in balance.gaps(balanced):
                    seen += await self._sweep_fragments(policy, number, gap, leaving, report)
                if digest and not seen:
                    self._without_strays[policy.number, number] = digest, balanced

    def _listen(self) -> None:
        """Record which devices are silent, and since when."""
        now_s = self._clock.monotonic_s()
        silent = [number for number, one in self._voters.replicas.items() if not one.is_reachable]
        self._silent_since_s = {
            number: self._silent_since_s.get(number, now_s) for number in silent
        }

    def _gone(self) -> set[int]:
        now_s = self._clock.monotonic_s()
        return {
            number
            for number, since_s in self._silent_since_s.items()
            if now_s - since_s >= self._away_s_min
        }

    async def _search(
        self,
        policy: Policy,
        entries: list[tuple[bytes, T]],
        find: Callable[[tuple[int, ...], list[tuple[bytes, T]]], Awaitable[list[R]]],
    ) -> list[R]:
        """Return the findings of all partitions; several at once, as each takes round trips."""
        found: list[R] = []

        async def search(partition: tuple[tuple[int, ...], list[tuple[bytes, T]]]) -> None:
            found.extend(await find(*partition))

        await work_off(_by_partition(self._placement, policy, entries), search, LOOKUPS_PER_DEVICE)
        return found

    # Compare records with fragments.

    async def _sweep_records(
        self,
        policy: Policy,
        balance: Balance,
        number: int,
        ranges: list[int],
        report: ReconstructionReport,
    ) -> None:
        """Restore the fragments of the records in some ranges that a device is responsible for."""
        start, done, selected = b"", 0, set(ranges)
        while done < RANGES and (position := bisect_left(ranges, balance.range_of(start))) < len(
            ranges
        ):
            start = max(start, balance.first_key(ranges[position]))
            page = await self._replicas[number].read(reads.CODED_PAGE, policy.number, start, PAGE)
            mine = [
                (prefix, record)
                for prefix, record in page.records
                if balance.range_of(prefix) in selected
                and self._answers_for(policy, number, prefix)
            ]
            short = await self._search(policy, mine, partial(self._find_short, policy))
            report.payloads += len(mine) - len(short)
            await work_off(short, partial(self._repair, report), REPAIRS_PER_DEVICE)
            reached = range_of(page.next[POLICY_SIZE_BYTES:]) if page.next else RANGES
            self._progress.advance(reached - done)
            start, done = page.next, reached
        self._progress.advance(RANGES - done)

    def _answers_for(self, policy: Policy, number: int, prefix: bytes) -> bool:
        """Tell whether a device is the first reachable voter of a name."""
        voters = self._placement.object(policy.number, prefix[2:])
        answering = [one for one in voters if self._voters.replicas[one].is_reachable]
        return answering[:1] == [number]

    async def _find_short(
        self, policy: Policy, own: tuple[int, ...], group: list[_Coded]
    ) -> list[_Coded]:
        """Return the records of which the devices of their partition lack a fragment."""
        first, last = group[0][0], group[-1][0]
        held: set[tuple[int, bytes, int]] = set()
        for device in own:
            try:
                async for fragment in self._fragments(policy, device, first, last + b"\xff"):
                    if not fragment.is_damaged:
                        held.add((device, fragment.prefix + fragment.write_id, fragment.number))
            except ReplicaFailedError:
                continue
        return [
            (prefix, record)
            for prefix, record in group
            if any((one, prefix + record.payload_id, n) not in held for n, one in enumerate(own))
        ]

    async def _repair(self, report: ReconstructionReport, entry: _Coded) -> None:
        (prefix, record), finding = entry, Finding.SHORT
        with isolate(f"object {record.account}/{record.container}/{record.name}"):
            async with self._writes.of(prefix + record.payload_id), self._slots:
                finding = await self._repairs.repair(prefix, record, gone=self._gone())
        report.count(finding)

    async def _fragments(
        self, policy: Policy, device: int, start: bytes, stop: bytes
    ) -> AsyncIterator[Fragment]:
        replica = self._voters.replicas[device]
        while True:
            page = await replica.read(reads.FRAGMENT_PAGE, policy.number, start, stop, PAGE)
            for fragment in page:
                yield fragment
            if len(page) < PAGE:
                return
            start = page[-1].key + b"\0"

    # Compare fragments with records.

    async def _sweep_fragments(
        self,
        policy: Policy,
        number: int,
        keys: tuple[bytes, bytes],
        leaving: Set[int] | None,
        report: ReconstructionReport,
    ) -> int:
        """Settle unreferenced and misplaced fragments between two keys; return how many it read."""

        async def settle(stray: tuple[Fragment, bool]) -> None:
            fragment, is_own = stray
            finding = await self._settle(debt_of(fragment, number))
            report.count(finding)
            is_misplaced = finding is Finding.UNSETTLED and not is_own
            if leaving is not None and (
                is_misplaced or (number in leaving and finding not in _SETTLED)
            ):
                is_misplaced &= not await self._relocate(fragment, number, finding)
            report.misplaced += is_misplaced

        async def find_strays(
            own: tuple[int, ...], group: list[tuple[bytes, Fragment]]
        ) -> list[tuple[Fragment, bool]]:
            named, strays = await self._named(policy, group), []
            for prefix, fragment in group:
                is_own = own[fragment.number] == number
                if not is_own or prefix + fragment.write_id not in named:
                    strays.append((fragment, is_own))
            return strays

        replica, seen, (start, stop) = self._replicas[number], 0, keys
        while True:
            page = await replica.read(reads.FRAGMENT_PAGE, policy.number, start, stop, PAGE)
            strays = await self._search(policy, _keyed(page), find_strays)
            await work_off(strays, settle, REPAIRS_PER_DEVICE)
            seen += len(page)
            if len(page) < PAGE:
                return seen
            start = page[-1].key + b"\0"

    async def _relocate(self, fragment: Fragment, number: int, finding: Finding) -> bool:
        key = fragment.prefix + fragment.write_id
        with isolate(f"fragments {key.hex()}"):
            async with self._writes.of(key), self._slots:
                return await self._repairs.relocate(fragment, self._replicas[number], finding)
        return False

    async def _named(self, policy: Policy, group: list[tuple[bytes, Fragment]]) -> set[bytes]:
        """Return the writes that a voter's records refer to, in a range within one partition."""
        first, last = group[0][0], group[-1][0]
        for voter in self._placement.object(policy.number, first[2:]):
            named: set[bytes] = set()
            # A page has no end key, and a partition may have far fewer records than a page.
            start, limit = first, len(group) + 1
            try:
                while start and start <= last + b"\xff":
                    page = await self._voters.replicas[voter].read(
                        reads.CODED_PAGE, policy.number, start, min(limit, PAGE)
                    )
                    named |= {prefix + record.payload_id for prefix, record in page.records}
                    start, limit = page.next, min(4 * limit, PAGE)
            except ReplicaFailedError:
                continue
            return named
        return set()


def _keyed(fragments: Iterable[Fragment]) -> list[tuple[bytes, Fragment]]:
    return [(fragment.prefix, fragment) for fragment in fragments]


def _by_partition(
    placement: Placement, policy: Policy, entries: Iterable[tuple[bytes, T]]
) -> Iterator[tuple[tuple[int, ...], list[tuple[bytes, T]]]]:
    """Group neighbouring entries whose fragments belong on the same devices; yield these, too."""

    def devices(entry: tuple[bytes, T]) -> tuple[int, ...]:
        return placement.fragments(policy.number, entry[0][2:])

    for own, group in groupby(entries, devices):
        yield own, list(group)
