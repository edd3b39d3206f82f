"""Finds the containers on a node's devices that need a split or merge, or have rows to purge."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import islice

import trio

from atoll.branch import Branch
from storage.container.shards import PURGED_ROWS_MAX
from storage.duties.duty import Duty
from storage.duties.failures import isolate
from storage.duties.leader import is_leader
from storage.model.checksum import DamagedError
from storage.model.container import TABLE, ContainerRecord, read_container
from storage.model.index import IndexFailedError, Snapshot
from storage.model.mutation import PurgeRows, Status
from storage.model.reserved import SYSTEM_ACCOUNT
from storage.model.row import Counters
from storage.model.shards import belongs_to, is_plain, is_retired, is_shard, root_name
from storage.model.version_rows import versions_id
from storage.node.local_devices import LocalDevice
from storage.placement.epochs import Epochs
from storage.proxy.store import Store
from storage.replica import reads
from storage.sharder.resharding import Resharding
from storage.writer.client import COMMIT_DEADLINE_S

CONTAINERS_PER_SNAPSHOT = 500
CONTAINERS_PER_ROUND = 2_000
"""For each device; the next round continues with the rest."""
PURGED_ROWS_PER_OPERATION = 4
_ORPHANED = Branch("shards: a shard that its root no longer has was deleted")


@dataclass(slots=True)
class ShardReport:
    """The result of a round.

    Attributes:
        replaced: splits and merges.
        purged: copies of retired shards whose rows were removed.
    """

    replaced: int = 0
    purged: int = 0


class Sharder:
    """Looks after the shards and roots on one node.

    Args:
        devices: the node's.
        epochs: registers requests with the version of the rings that they use.
        duty: is charged for the rows.
        rows_max: a container with more live rows is a candidate for a split; 0 for none.

    Attributes:
        shard_counts: the living shards on each device, as of its last complete search.
    """

    def __init__(
        self,
        store: Store,
        devices: Mapping[int, LocalDevice],
        resharding: Resharding,
        epochs: Epochs,
        duty: Duty,
        rows_max: int,
    ) -> None:
        self._store = store
        self._context = store.records.context
        self._devices = devices
        self._resharding = resharding
        self._epochs = epochs
        self._duty = duty
        self._rows_max = rows_max
        self._positions: dict[int, bytes] = {}
        self._counted: Counter[int] = Counter()
        self.shard_counts: dict[int, int] = {}
        self._roots: dict[bytes, ContainerRecord | None] = {}

    async def run_once(self) -> ShardReport:
        """Examine the next containers of each device. On cancel: a later call does the rest."""
        report, examined = ShardReport(), set[bytes]()
        self._roots = {}
        for number, device in self._devices.items():
            for name_hash, record in await self._candidates(number, device):
                with isolate(f"container {record.account}/{record.name} on device {number}"):
                    if is_retired(record):
                        report.purged += await self._purge(device, name_hash, record)
                    elif is_shard(record.name):
                        await self._reconcile(record)
                    if record.alive and not is_shard(record.name) and name_hash not in examined:
                        examined.add(name_hash)
                        report.replaced += await self._reshard(name_hash, record)
        return report

    async def _candidates(
        self, number: int, device: LocalDevice
    ) -> list[tuple[bytes, ContainerRecord]]:
        candidates: list[tuple[bytes, ContainerRecord]] = []
        for _ in range(CONTAINERS_PER_ROUND // CONTAINERS_PER_SNAPSHOT):
            if device.replica.failed is not None:
                break
            try:
                with device.index.snapshot() as snapshot:
                    entries = snapshot.scan(TABLE, self._positions.pop(number, b""))
                    keys = [bytes(key) for key, _ in islice(entries, CONTAINERS_PER_SNAPSHOT)]
                    selected = list(self._select(snapshot, keys))
            except IndexFailedError:
                del self._counted[number]
                break  # the audit fails the device
            candidates += selected
            self._counted[number] += sum(is_shard(row.name) and row.alive for _, row in selected)
            if len(keys) < CONTAINERS_PER_SNAPSHOT:
                self.shard_counts[number] = self._counted.pop(number)
                break
            self._positions[number] = keys[-1] + b"\0"
            await trio.lowlevel.checkpoint()
        return candidates

    def _select(
        self, snapshot: Snapshot, keys: list[bytes]
    ) -> Iterator[tuple[bytes, ContainerRecord]]:
        for key in keys:
            try:
                record = read_container(snapshot, key)
                if record is not None and self._needs_attention(snapshot, record):
                    yield key, record
            except DamagedError:
                continue  # the audit counts it

    def _needs_attention(self, snapshot: Snapshot, record: ContainerRecord) -> bool:
        if not is_plain(record):
            return record.alive or bool(_counters(snapshot, record).digest)
        if not (self._rows_max and record.alive) or record.account == SYSTEM_ACCOUNT:
            return False
        return _counters(snapshot, record).rows > self._rows_max

    async def _reshard(self, name_hash: bytes, record: ContainerRecord) -> bool:
        voters = self._context.placement.container(name_hash)
        if not is_leader(voters, self._context.voters.replicas):
            return False
        return await self._resharding.run_once(record.account, record.name)

    async def _reconcile(self, shard: ContainerRecord) -> None:
        """Update a shard whose devices missed its retirement, or a switch of versioning."""
        root_hash = self._store.hasher(shard.account, root_name(shard.name))
        with self._epochs.request():
            if root_hash not in self._roots:
                self._roots[root_hash] = await self._store.records.containers.newest(root_hash)
            root = self._roots[root_hash]
            if root is None or root.latest <= shard.latest:
                return
            if not belongs_to(shard.name, root):
                _ORPHANED.reached()
            elif root.versioned_since == shard.versioned_since:
                return
            await self._store.records.router.publish(root, shard.name)

    async def _purge(self, device: LocalDevice, name_hash: bytes, record: ContainerRecord) -> bool:
        """Remove a device's rows of a retired root or shard; return whether there were any."""
        try:
            with device.index.snapshot() as snapshot:
                counters = _counters(snapshot, record)
        except (DamagedError, IndexFailedError):
            return False  # a ring change has removed it meanwhile, or the audit counts it
        if not counters.digest:
            return False
        if not is_shard(record.name) and not await self._is_agreed(name_hash, record):
            return False
        with self._duty.progress.counting(counters.rows):
            while True:
                (outcome,) = await device.replica.take([PurgeRows(name_hash)], COMMIT_DEADLINE_S)
                if outcome.status != Status.ACCEPTED:
                    return outcome.status == Status.MISSING
                self._duty.progress.advance(PURGED_ROWS_MAX)
                await self._duty.spend(0, PURGED_ROWS_MAX // PURGED_ROWS_PER_OPERATION)

    async def _is_agreed(self, name_hash: bytes, root: ContainerRecord) -> bool:
        """Return whether a root is retired for good: one device's record may still be outvoted."""
        with self._epochs.request():
            current = await self._store.records.containers.newest(name_hash)
        return current is not None and current.id == root.id and is_retired(current)


def _counters(snapshot: Snapshot, record: ContainerRecord) -> Counters:
    count = reads.COUNTERS.function
    return count(snapshot, record.id).add(count(snapshot, versions_id(record.id)))
