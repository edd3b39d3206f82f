"""The replicator: copies to a device of this node what its peers hold and it lacks.

Each device pulls data for itself, so it knows with whom it was compared. Once it has been compared
with a majority of the others on everything that it should hold, and lacks nothing, it has all
acknowledged writes. This is also how an empty device earns its vote.

A comparison with a peer goes from coarse to fine:

1. one digest of all ranges that both should hold;
2. if it differs, the digest of each range;
3. in each range that differs, the digests of the names;
4. the records of the names that differ.

Containers and accounts are compared in the same way, and then their rows. Records are left alone
while they are so young that their write may still be running: it may yet be taken back.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass, field
from functools import partial

import trio

from atoll.branch import Branch
from atoll.world import World, wall_ms
from storage.device.comparison import COLLECTIONS_MAX, NO_DIGEST, Share, ranges_mask
from storage.duties.duty import Duty
from storage.duties.failures import isolate
from storage.duties.worker_pool import work_off
from storage.model.collections import Collections
from storage.model.sums import ring_key
from storage.model.timestamp import at_milliseconds, milliseconds
from storage.placement.epochs import Epochs
from storage.placement.voters import Placement
from storage.proxy.agreement.quorum import majority
from storage.proxy.store import Store
from storage.replica import reads
from storage.replica.interface import Replica, ReplicaFailedError
from storage.replica.local import LocalReplica
from storage.replicator.bans import BanRepair
from storage.replicator.losses import inherit_loss
from storage.replicator.lost_records import LostRecords
from storage.replicator.object_repair import ObjectRepair
from storage.replicator.row_repair import RowRepair
from storage.replicator.shares import fellow_voters, shared_ranges, voters_to_join
from storage.replicator.subranges import sum_subranges

COLLECTIONS_AT_ONCE = 4
"""Pulling a small listing takes about ten round trips and little CPU."""
_YOUNG = Branch("replicator: a difference was too young to be judged")


@dataclass(slots=True)
class ReplicationReport:
    """The result of one pass over one device.

    Attributes:
        ranges_differing: summed over all peers.
        names_scanned: names whose digests were compared.
        records_pulled: records that the device lacked and now has.
        records_failed: records that it still lacks.
        rows_pulled: rows of containers and accounts.
        young: differences that were left alone, because they may still be taken back.
        unsettled: those of them that may be older than the device's wait for its vote.
        silent: peers that did not answer.
        unfilled: peers that prove nothing, because they are being filled or were just replaced.
    """

    ranges_differing: int = 0
    names_scanned: int = 0
    records_pulled: int = 0
    records_failed: int = 0
    rows_pulled: int = 0
    young: int = 0
    unsettled: int = 0
    silent: set[int] = field(default_factory=set)
    unfilled: set[int] = field(default_factory=set)


Differing = dict[bytes, dict[int, bytes]]
"""The ranges in which devices differ, as masks: by ring, then by peer."""


class Replicator:
    """Copies to one device what it lacks.

    Args:
        world: clock.
        store: the engine, for questions that only a majority can answer.
        placement: the rings.
        replicas: all devices of the cluster.
        local: the device.
        duty: is charged for what is moved.
        settle_s: how long it may take until a write is either acknowledged or taken back.
        epochs: registers requests with the version of the rings that they use.
        small_files: see `ObjectRepair`.
    """

    def __init__(
        self,
        world: World,
        store: Store,
        placement: Placement,
        replicas: Mapping[int, Replica],
        local: LocalReplica,
        duty: Duty,
        settle_s: float,
        epochs: Epochs | None = None,
        small_files: trio.CapacityLimiter | None = None,
    ) -> None:
        self._epochs = epochs or Epochs()
        self._world = world
        self._store = store
        self._placement = placement
        self._replicas = replicas
        self._local = local
        self._duty = duty
        self._settle_ms = int(settle_s * 1000)
        self._objects = ObjectRepair(store, placement, replicas, local, duty, small_files)
        self._rows = RowRepair(store, placement, replicas, local, duty)
        self._bans = BanRepair(store, local, self._epochs)
        self._unfilled_since_s = world.clock.monotonic_s()

    def expect_all(self) -> None:
        """From now on, require that the device has everything that exists at this moment."""
        self._unfilled_since_s = self._world.clock.monotonic_s()

    @property
    def waited_ms(self) -> float:
        """How long the device has waited for its vote; monotonic, as physical time may jump."""
        return (self._world.clock.monotonic_s() - self._unfilled_since_s) * 1000

    def _now_ms(self) -> int:
        return wall_ms(self._world.clock)

    async def run_once(self) -> ReplicationReport:
        """Compare with all peers, and copy what is missing. On cancel: what was copied remains.

        Rows and objects are copied concurrently: while one waits for a disk, the other uses the
        CPU.
        """
        for ring, size in self._placement.sizes().items():
            if size.is_split:  # the device may be new, or have been down during the split
                await sum_subranges(self._local, int.from_bytes(ring))
        report = ReplicationReport()
        differing: Differing = {}
        with isolate(f"the bans of device {self._local.number}"):
            await self._bans.lift(at_milliseconds(self._now_ms() - self._settle_ms))
        shared, disks = self._shares(), dict(self._replicas)
        for peer, shares in shared.items():
            compare = partial(self._compare, shares=shares, differing=differing, report=report)
            await self._attempt(peer, report, compare)
        if differing:
            works = (self._pull_all_collections, self._pull_all_objects)
            await work_off(works, lambda work: work(differing, report), len(works))
        if self._is_new():
            await self._pull_lost(shared, report)
        if not report.records_failed:  # no earlier, because a ban also keeps out copies of rows
            for peer in shared:
                await self._attempt(peer, report, partial(self._inherit, report=report))
        # A replaced disk has a new replica. Its empty answers must not count for the former disk.
        report.unfilled.update(n for n in shared if self._replicas.get(n) is not disks.get(n))
        return report

    def _shares(self) -> dict[int, list[Share]]:
        """Return the ranges that the device shares or will share with each peer, fastest first."""
        keys = (*(kind.ring for kind in Collections), *map(ring_key, self._placement.policies))
        voters, newcomers = self._placement.voters_of_all(), self._placement.newcomers_of_all()
        found: dict[int, list[Share]] = {}
        for ring, *of_ring in zip(keys, voters, newcomers, strict=True):
            for peer, mask in shared_ranges(self._local.number, *of_ring).items():
                found.setdefault(peer, []).append((ring, mask))
        latencies = self._store.records.context.voters.latencies.payloads
        return {peer: found[peer] for peer in latencies.fastest_first(found)}

    def _is_new(self) -> bool:
        return not self._local.is_filled or self._local.number in self._placement.joining

    async def _pull_lost(self, numbers: Iterable[int], report: ReplicationReport) -> None:
        filled = set(numbers) - report.unfilled
        peers = {number: peer for number, peer in self._replicas.items() if number in filled}
        is_old = partial(self._is_settled, report=report)
        lost = LostRecords(self._placement, peers, self._local, self._duty, report.silent, is_old)
        report.records_failed += await lost.pull()

    async def _inherit(self, peer: Replica, report: ReplicationReport) -> None:
        report.records_failed += await self._bans.inherit(peer)
        if self._is_new():
            report.records_failed += not await inherit_loss(self._local, peer)

    async def _compare(
        self, peer: Replica, shares: list[Share], differing: Differing, report: ReplicationReport
    ) -> None:
        """Note the rings in which a peer differs from the device; usually there are none.

        A filled device ignores a peer that is still being filled. Otherwise it would compare
        everything that the peer does not have yet.
        """
        theirs = await peer.read(reads.SHARED_DIGESTS, shares)
        ours = await self._local.read(reads.SHARED_DIGESTS, shares)
        if NO_DIGEST in theirs:
            report.unfilled.add(peer.number)
        for (ring, mask), digest, own in zip(shares, theirs, ours, strict=True):
            if not self._local.is_filled or digest not in (NO_DIGEST, own):
                differing.setdefault(ring, {})[peer.number] = mask

    async def _pull_all_collections(self, differing: Differing, report: ReplicationReport) -> None:
        for kind in Collections:
            for peer, mask in differing.get(kind.ring, {}).items():
                pull = partial(self._pull_collections, report=report, kind=kind, mask=mask)
                await self._attempt(peer, report, pull)

    async def _pull_all_objects(self, differing: Differing, report: ReplicationReport) -> None:
        for policy in self._placement.policies:
            for peer, mask in differing.get(ring_key(policy), {}).items():
                pull = partial(self._pull_objects, report=report, policy=policy, mask=mask)
                await self._attempt(peer, report, pull)

    def is_filled_by(self, report: ReplicationReport, *, but_for_young: bool = False) -> bool:
        """Tell whether a pass showed that the device has every write that it might have voted for.

        For a device without a vote, this is certain only after a while: writes that were sent to
        whatever device had its place before must have ended. A device with a vote has kept its
        writes, so it needs proof only for the ranges that a change of the rings adds it to.

        Args:
            but_for_young: ignore records that were too young to be copied.
        """
        if self.waited_ms < self._settle_ms and not self._local.is_filled:
            return False
        if report.records_failed or (report.unsettled and not but_for_young):
            return False
        own = self._local.number
        witnesses = voters_to_join if self._local.is_filled else fellow_voters
        unheard, all_arrivals = report.silent | report.unfilled, self._placement.arrivals_of_all()
        for voters, arrivals in zip(self._placement.voters_of_all(), all_arrivals, strict=True):
            for others in witnesses(own, voters, arrivals):
                heard = sum(number not in unheard for number in others)
                if heard < majority(len(others)):
                    return False
        return True

    async def _attempt(
        self, peer: int, report: ReplicationReport, work: Callable[[Replica], Awaitable[None]]
    ) -> None:
        """Run a comparison with one peer; if it does not answer, the next pass tries it again."""
        if peer in report.silent:
            return
        try:
            with isolate(f"the comparison with device {peer}", ReplicaFailedError) as attempt:
                await work(self._replicas[peer])
            report.records_failed += attempt.has_failed
        except ReplicaFailedError as error:
            if error.device == self._local.number:
                raise
            report.silent.add(peer)

    async def _pull_objects(
        self, peer: Replica, report: ReplicationReport, policy: int, mask: bytes
    ) -> None:
        differing = await self._differing(peer, ring_key(policy), mask, report)
        if differing:
            objects = await self._objects.bring(
                peer,
                policy,
                differing,
                lambda at: self._is_ahead(at) or self._is_settled(at, report),
                at_milliseconds(self._now_ms() - self._settle_ms),
            )
            report.names_scanned += objects.scanned
            report.records_pulled += objects.brought
            report.records_failed += objects.failed

    async def _differing(
        self, peer: Replica, ring: bytes, mask: bytes, report: ReplicationReport
    ) -> list[int]:
        """Return the ranges in which the peer differs from the device."""
        wanted = await peer.read(reads.RANGE_DIGESTS, ring, mask)
        held = await self._local.read(reads.RANGE_DIGESTS, ring, mask)
        found = [number for number in sorted(wanted) if wanted[number] != held.get(number)]
        report.ranges_differing += len(found)
        return found

    def _is_ahead(self, changed: bytes) -> bool:
        """Tell whether a record's timestamp is so far ahead that no majority will accept it."""
        return milliseconds(changed) > self._now_ms() + self._store.clock.drift_ms_max

    def _is_settled(self, changed: bytes, report: ReplicationReport) -> bool:
        at_ms = milliseconds(changed)
        if at_ms <= self._now_ms() - self._settle_ms:
            return True
        if self._store.clock.ahead_ms and self._is_ahead(changed):
            return True  # the clock was set back, so the date does not tell the age
        _YOUNG.reached()
        report.young += 1
        report.unsettled += self._may_precede_wait(at_ms)
        return False

    def _may_precede_wait(self, at_ms: int) -> bool:
        """Return whether a write with this date may have ended before the device began to wait.

        A voter accepts dates that are ahead of its clock, and that clock may be ahead of this one.
        """
        clock = self._store.clock
        latest_ms = self._now_ms() - self.waited_ms + 2 * clock.drift_ms_max
        return at_ms <= latest_ms or bool(clock.drift_ms)

    async def _pull_collections(
        self, peer: Replica, report: ReplicationReport, kind: Collections, mask: bytes
    ) -> None:
        differing = await self._differing(peer, kind.ring, mask, report)
        if not differing:
            return

        async def pull(name_hash: bytes) -> None:
            item = f"listing {name_hash.hex()} of device {peer.number}"
            with isolate(item, ReplicaFailedError) as attempt:
                await self._pull_rows(peer, report, kind, name_hash)
            report.records_failed += attempt.has_failed

        mask, after = ranges_mask(iter(differing)), b""
        while True:
            page = await peer.read(reads.COLLECTIONS, kind, mask, after)
            mine = await self._local.read(reads.COLLECTIONS, kind, mask, after)
            held = {one.name_hash: one for one in mine}
            lacking = [one.name_hash for one in page if held.get(one.name_hash) != one]
            await work_off(lacking, pull, COLLECTIONS_AT_ONCE)
            if len(page) < COLLECTIONS_MAX:
                return
            after = page[-1].name_hash

    async def _pull_rows(
        self, peer: Replica, report: ReplicationReport, kind: Collections, name_hash: bytes
    ) -> None:
        """Copy one listing. A ring change restarts the request, so as not to wait for all of it."""

        def is_outdated() -> bool:
            return epoch != self._epochs.current

        while True:
            epoch = self._epochs.current
            with self._epochs.request():
                rows = await self._rows.bring(
                    peer, kind, name_hash, lambda at: self._is_settled(at, report), is_outdated
                )
            report.rows_pulled += rows.brought
            if not is_outdated():
                report.records_failed += rows.failed
                return
