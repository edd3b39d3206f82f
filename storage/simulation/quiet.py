"""Checks a quiet cluster: everything that was acknowledged exists, and everything agrees.

First it reads everything through the engine. It compares the result with what clients were told,
listings and counters with objects, and versions with their listing. Then it examines the devices
(`storage.simulation.inspection`).
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace

import trio

from atoll.branch import branches
from atoll.concurrency import gather
from atoll.world import wall_s
from atoll.world.interface import T
from atoll.world.simulated import simulated_world
from storage.device.pack_index import walk_sparse_packs
from storage.ledger.copy_count import CopyCounts
from storage.ledger.fsck import Findings, Fsck, OpenDevice
from storage.ledger.ledger import Ledger
from storage.model.due import DueKind, read_due
from storage.model.errors import OutcomeUnknownError, UnavailableError
from storage.model.listing import Query
from storage.model.row import Counters, Row
from storage.model.timestamp import Timestamp
from storage.model.version_rows import VersionQuery
from storage.proxy.store import Store
from storage.replicator.duty import WITHDRAWAL_S
from storage.simulation.activity import Activity
from storage.simulation.checker import SPARE, VERSIONED, Checker, ViolationError
from storage.simulation.cluster import (
    HOUR_S,
    RECLAIM_AGE_S,
    REQUEST_DEADLINE_S,
    WRITE_DEADLINE_S,
    Cluster,
)
from storage.simulation.doors.exchange import ACCOUNT
from storage.simulation.faults import Commit
from storage.simulation.inspection import expect, find_difference, inspect_cluster, inspect_indexes
from storage.simulation.machine import Machine
from storage.simulation.workload import Client
from storage.writer.compaction import BUSY_LEVEL
from storage.writer.conversion import is_converted
from storage.writer.leftovers import Leftovers
from storage.writer.pack_upkeep import RETRY_S_MAX

SETTLE_S = WRITE_DEADLINE_S + WITHDRAWAL_S
"""After this time, every write that was in progress has ended."""
HEAL_S = 5.0
"""After this time, keepers have made all replicas equal, if all records are old enough."""
HEAL_S_MAX = 60
"""The longest time that keepers may take to fill an empty device."""

ATTEMPTS_MAX = 30
ATTEMPT_INTERVAL_S = 0.5
COMPARISON_INTERVAL_S = 0.3
LEDGER_ATTEMPTS_MAX = 5
DUE_MAX = 10_000
FOLDERS = 256
DAMAGED = "payload: found damaged or gone, and reported"
"""The branch that reports damage; only bit rot and the death of a device may lead there."""


class Quiet:
    """The checks of a quiet cluster. Create it before anything happens in the cluster.

    Args:
        cluster: the cluster; no faults may happen in it during the checks.
        checker: knows what clients were told.
        client: reads in the way that clients do.
    """

    def __init__(self, cluster: Cluster, checker: Checker, client: Client) -> None:
        self._cluster = cluster
        self._checker = checker
        self._client = client
        self._damaged_before = branches()[DAMAGED]
        self._counted: dict[int | None, tuple[object, object]] = {}

    async def heal(self) -> None:
        """Wait until the cluster has healed by itself; call this `SETTLE_S` after the last fault.

        Raises:
            ViolationError: it has not recovered in time.
        """
        inspect_indexes(self._cluster)  # early, while there are still tombstones
        for device in self._cluster.devices:
            reason = self._cluster.machine_of(device).folder(device).failure()
            expect(reason is None, f"device {device} was failed: {reason}")
        has_rotted = self._cluster.faults.counts["bits rot"] > 0
        if not has_rotted:  # the ledger does not know of damage until somebody finds it
            await self._compare_ledger()  # early, while copies are still missing
        self._cluster.let_pass(RECLAIM_AGE_S + self._cluster.lead_s)
        for _ in range(HEAL_S_MAX):
            await trio.sleep(1)
            waiting = [
                device
                for device in set(self._cluster.devices) - set(self._cluster.drained)
                if not self._cluster.machine_of(device).folder(device).is_filled()
            ]
            if not waiting and all(worker.trusts_clocks for worker in self._cluster.workers):
                break
        else:
            raise ViolationError(f"devices {waiting} are not filled, or clocks seem to be off")
        for _ in range(HEAL_S_MAX):
            found = self._fsck(self._devices(None), reads_payloads=has_rotted)
            if not (found.damages or found.counts.short or self._owes_rows()):
                return
            await trio.sleep(1)
        raise ViolationError(f"nobody makes it whole: {dict(found.damages)}, {found.counts}")

    async def check(self, activities: Sequence[Activity]) -> None:
        """Read everything, let the activities finish, and check the result.

        Raises:
            ViolationError: a promise was broken.
        """
        for _ in range(len(self._cluster.workers)):
            await self._client.use_spare("read")
            for name in self._checker.names:
                if name[0] in (SPARE, VERSIONED):
                    continue
                outcome = await self._client.read(name, with_payload=True)
                if outcome not in ("done", "missing"):
                    raise ViolationError(f"{name} cannot be read when all is quiet: {outcome}")
        await self._check_versions()
        for activity in activities:  # after the reads, which settle writes of unknown outcome
            await activity.finish()
        for container in self._cluster.shape.containers:
            await self._check_listing(container)
        await self._check_account()
        await self._check_spare()
        shape = self._cluster.shape
        for away in (None, *(self._cluster.devices if shape.replicas > 1 else ())):
            await self._check_ledger(away)
        self._cluster.let_pass(HOUR_S + 2 * REQUEST_DEADLINE_S)
        await trio.sleep(HEAL_S)
        for activity in activities:
            await activity.check_leftovers()
        with trio.move_on_after(HEAL_S_MAX):  # reports about the last removals come later
            while self._owes_reports():
                await trio.sleep(1)
            if self._owes_rows():  # then records kept for a missing row go, too
                while self._owes_rows():
                    await trio.sleep(1)
                await trio.sleep(HEAL_S)
        await self._wait_for_packs()
        self._checker.check_histories()
        may_rot = self._cluster.faults.counts["bits rot"] > 0
        damaged = branches()[DAMAGED] - self._damaged_before
        damaged -= sum(machine.lost_payload_opens for machine in self._cluster.machines)
        expect(may_rot or damaged <= 0, f"{damaged} payloads were damaged or gone without bit rot")
        await self._compare_replicas()
        await self._stop()
        self._sweep()
        inspect_cluster(self._cluster, may_rot=may_rot)

    async def _compare_replicas(self) -> None:
        """Wait for a moment at which all replicas are equal, and no report is pending.

        Keepers compete for their last deletions, so a replica may have refused one a moment ago.
        """
        deadline = trio.current_time() + SETTLE_S + HEAL_S
        while (difference := find_difference(self._cluster)) or self._owes_reports():
            expect(trio.current_time() < deadline, difference or "a device owes reports")
            await trio.sleep(COMPARISON_INTERVAL_S)

    async def _wait_for_packs(self) -> None:
        """Check that all devices end up converted and compacted."""
        for _ in range(int(RETRY_S_MAX) + HEAL_S_MAX):
            if not (busy := [one for one in self._cluster.devices if self._has_pack_work(one)]):
                return
            await trio.sleep(1)
        raise ViolationError(f"devices {busy} do not finish conversion or compaction")

    def _has_pack_work(self, device: int) -> bool:
        with self._cluster.machine_of(device).indexes[device].snapshot() as snapshot:
            return any(walk_sparse_packs(snapshot, BUSY_LEVEL)) or not is_converted(snapshot)

    def _owes_rows(self) -> bool:
        """Tell whether a device still has to check that what it holds is listed.

        Drained devices do not count: they hold nothing any more, and what they note is obsolete.
        """
        for machine in self._cluster.machines:
            now_s = int(wall_s(machine.clock))
            for number, index in machine.indexes.items():
                if number in self._cluster.drained:
                    continue
                with index.snapshot() as snapshot:
                    if any(one.kind in _LISTINGS for one in read_due(snapshot, now_s, DUE_MAX)):
                        return True
        return False

    def _owes_reports(self) -> bool:
        for machine in self._cluster.machines:
            for index in machine.indexes.values():
                with index.snapshot() as snapshot:
                    if snapshot.seek("outbox", b"") is not None:
                        return True
        return False

    async def _stop(self) -> None:
        """Stop all machines; check that their processes end and leave nothing open.

        They stop together. Otherwise the remaining keepers would take over, and begin work that
        the former leader had postponed, such as a merge of shards.
        """
        for lasting in await gather(Machine.stop, self._cluster.alive):
            expect(not lasting, f"{lasting} do not stop")
        for machine in self._cluster.alive:
            for process in machine.processes.values():
                left = "{} connections and {} files".format(*process.left_open)
                expect(process.left_open == (0, 0), f"{process.name} leaves open: {left}")

    def _sweep(self) -> None:
        """Settle the leftovers of all folders at once; disk processes do this little by little."""
        for machine in self._cluster.machines:
            world = replace(simulated_world(0), clock=machine.clock)
            for device in machine.devices:
                index, payloads = machine.indexes[device], machine.folder(device).payloads
                Leftovers(index, payloads, world, 2 * REQUEST_DEADLINE_S).run_once(FOLDERS)

    async def _check_listing(self, container: str) -> None:
        """Compare the objects of a container with its listing and its counters."""

        async def look(store: Store) -> None:
            record = await store.container(ACCOUNT, container)
            expect(record is not None, f"{container} is gone")
            if record is None:
                return
            found = {}
            for inside, name in self._checker.names:
                one = await store.object(record, name) if inside == container else None
                if one is not None:
                    found[name] = (one.etag, one.size_bytes, one.content_type, one.modified)
            listed = {
                entry.name: (row.etag, row.size_bytes, row.content_type, row.modified)
                for entry in await store.list_objects(record, Query())
                if (row := entry.row) is not None
            }
            expect(listed == found, f"the listing of {container}: {listed}, objects: {found}")
            counters = await store.counters(record)
            sizes = [size for _, size, _, _ in found.values()]
            expect(
                counters[:3] == (len(sizes), len(sizes), sum(sizes)),
                f"the counters of {container} are {counters}, objects: {found}",
            )

        await self._anyone(look)

    async def _check_versions(self) -> None:
        """Read all known versions, and compare them with listings and counters.

        Listings come last, because a read may complete a deletion with unknown outcome.
        """
        work = self._client.versioned
        for name in self._checker.names:
            if name[0] == VERSIONED:
                await work.read(name)
                for version, label in self._checker.versions(name).items():
                    await work.look(name, version, label)
        listed = await work.list()

        async def look(store: Store) -> None:
            container = await store.container(ACCOUNT, VERSIONED)
            if container is None:
                raise ViolationError(f"{VERSIONED} is gone")
            entries = await store.list_versions(container, VersionQuery())
            shown = [((VERSIONED, one.name), one.version) for one in entries]
            expect(shown == listed, f"versions are {shown}, in pages {listed}")
            current: dict[str, bytes] = {}
            for one in entries:
                record = await store.object(container, one.name, one.version)
                expect(record is not None, f"{one} is listed and not there")
                newest = await store.current_version(container, one.name)
                is_newest = newest is not None and newest.version_id == one.version
                expect(is_newest == one.is_latest, f"{one} is listed, current is {newest}")
                if one.is_latest and not one.is_delete_marker:
                    current[one.name] = one.version
            own = {
                entry.name: bytes.fromhex((row.extra or {})["version"])
                for entry in await store.list_objects(container, Query())
                if (row := entry.row) is not None
            }
            expect(own == current, f"objects listed are {own}, current versions {current}")
            sizes = [one.row.counted_size_bytes for one in entries if one.row is not None]
            counters = await store.version_counters(container)
            expect(
                (counters.rows, counters.size_bytes) == (len(entries), sum(sizes)),
                f"the counters of versions are {counters}, versions: {entries}",
            )
            expect((await store.counters(container)).rows == len(own), "objects are miscounted")

        await self._anyone(look)

    async def _check_spare(self) -> None:
        """Check that a container can be deleted if, and only if, it has no object."""
        outcome = await self._client.use_spare("read")
        wanted = {"read None": "drop done", "read done": "drop not empty"}.get(outcome)
        found = await self._client.use_spare("drop")
        expect(wanted in (None, found), f"the spare container: {outcome}, then {found}")

    async def _check_account(self) -> None:
        """Compare the account's counters with those of its containers."""

        async def look(store: Store) -> None:
            summary = await store.account(ACCOUNT)
            expect(summary is not None, "the account is gone")
            if summary is None:
                return
            total = Counters()
            for name in (*self._cluster.shape.containers, SPARE, VERSIONED):
                record = await store.container(ACCOUNT, name)
                if record is not None:
                    own = await store.counters(record)
                    row = Row(Timestamp(b""), False, own.objects, own.size_bytes)
                    total = total.replace(name.encode(), None, row)
            expect(
                summary[1][:3] == total[:3],
                f"the counters of the account are {summary[1]}, its containers' {total}",
            )

        await self._anyone(look)

    async def _check_ledger(self, away: int | None = None) -> None:
        """Repeat `_compare_ledger` until it is conclusive, which it must become at rest."""
        for _ in range(HEAL_S_MAX):
            if await self._compare_ledger(away):
                return
            await trio.sleep(1)
        raise ViolationError("the ledger cannot be checked: devices are silent, or keep changing")

    async def _compare_ledger(self, away: int | None = None) -> bool:
        """Compare the ledger with a count of the disks; return whether that was conclusive.

        Keepers continue to work in the meantime. So the ledger has to agree only if the disks held
        the same for as long as it was read.

        Args:
            away: a device whose copies are not counted, as if an operator wanted to remove it.
        """
        for _ in range(LEDGER_ATTEMPTS_MAX):
            before = self._count(away)
            with self._recording(away) as states:
                counts = await self._anyone(lambda _: self._read_ledger(away))
            if counts.silent.difference(self._cluster.absent) or before != self._count(away):
                continue
            if _numbers(counts) == before:
                return True
            # Counting is slow, so the states in between are counted only to explain a difference.
            passed = (_numbers(self._fsck(one, reads_payloads=False).counts) for one in states)
            expect(
                any(count != before for count in passed),
                f"the ledger says {_numbers(counts)}, disks {before}",
            )
        return False

    @contextmanager
    def _recording(self, away: int | None) -> Iterator[list[list[OpenDevice]]]:
        """Yield a list that gets the state of the devices after each commit."""
        states: list[list[OpenDevice]] = []

        def record(_: Commit) -> None:
            states.append(self._devices(away))

        self._cluster.faults.commit_checks.append(record)
        try:
            yield states
        finally:
            self._cluster.faults.commit_checks.remove(record)

    async def _read_ledger(self, away: int | None) -> CopyCounts:
        node = self._cluster.workers[0].node
        if node is None:
            raise ConnectionRefusedError("the worker is gone")
        ledger = Ledger(node.placement, node.replicas)
        return await ledger.read(away=() if away is None else (away,))

    def _count(self, away: int | None) -> object:
        """Count the copies on the disks, without those on `away` and on removed devices.

        The result is cached until a device commits something.
        """
        commits = [
            (number, index.transactions)
            for machine in self._cluster.machines
            for number, index in machine.indexes.items()
            if number not in self._cluster.drained
        ]
        known = self._counted.get(away)
        if known is not None and known[0] == commits:
            return known[1]
        found = _numbers(self._fsck(self._devices(away), reads_payloads=False).counts)
        self._counted[away] = commits, found
        return found

    def _devices(self, away: int | None) -> list[OpenDevice]:
        return [
            OpenDevice(number, index.frozen(), machine.folder(number).payloads)
            for machine in self._cluster.machines
            for number, index in machine.indexes.items()
            if number != away and number not in self._cluster.drained
        ]

    def _fsck(self, devices: list[OpenDevice], *, reads_payloads: bool) -> Findings:
        hasher = self._cluster.hasher
        return Fsck(self._cluster.placement, hasher, devices, reads_payloads=reads_payloads).run()

    async def _anyone(self, work: Callable[[Store], Awaitable[T]]) -> T:
        """Run a function on the first worker that can do it; fail if none can soon."""
        trouble: Exception | None = None
        for _ in range(ATTEMPTS_MAX):
            try:
                return await self._cluster.workers[0].call(work)
            except (ConnectionRefusedError, UnavailableError, OutcomeUnknownError) as error:
                trouble = error
                await trio.sleep(ATTEMPT_INTERVAL_S)
        raise ViolationError(f"the store is unavailable when all is quiet: {trouble}")


_LISTINGS = (DueKind.LIST, DueKind.LIST_NAME)


def _numbers(counts: CopyCounts) -> object:
    """Return the numbers that must agree: copies of partitions, and distances from loss."""
    return {ring.name: ring.copies for ring in counts.rings}, dict(counts.distances)
