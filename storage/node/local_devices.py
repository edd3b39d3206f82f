"""The devices of this node as one process has them open, while devices come, fail and leave."""

from __future__ import annotations

import errno
import os
from collections.abc import MutableMapping
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass

import trio

from atoll.cluster import Cluster
from atoll.errors import RefusedError
from atoll.log import get_logger
from atoll.ticking import rest
from atoll.world import DiskError, Threads, World
from storage.data_folder import StorageFolder
from storage.device.folder import DeviceFolder, FolderWatch, remedy
from storage.device.transaction import read_highest
from storage.model.index import Index, IndexFailedError, IndexFullError, OpenIndex
from storage.placement.node_file import NodeIdentity
from storage.placement.rings import Rings
from storage.placement.rollback import CommitHistory
from storage.replica.absent import AbsentReplica
from storage.replica.interface import Replica
from storage.replica.local import LocalReplica
from storage.rpc.service import Export
from storage.writer.client import DiskClient

CLOSE_DELAY_S = 5.0
"""How long a device stays open after it left, because a thread may still read from it."""
log = get_logger()


@dataclass(frozen=True, slots=True)
class LocalDevice:
    """A device of this node, open for reading.

    Attributes:
        folder: the device's folder.
        device_id: the id stored on the device.
        index: its open index.
        replica: the device as the engine uses it.
        highest: the greatest timestamp that it held when it was opened.
        client: the connection to its disk process.
        watch: notices when it can no longer be used.
    """

    folder: DeviceFolder
    device_id: str
    index: Index
    replica: LocalReplica
    highest: bytes
    client: DiskClient
    watch: FolderWatch


class LocalDevices:
    """All devices of this node.

    Args:
        cluster: the cluster that the devices must belong to.
        replicas: the replicas of the whole cluster, by number; this class maintains those of this
            node.
        open_index: opens a device's index.
        past: the commit history of all devices.

    Attributes:
        by_number: the usable devices.
        exports: the same devices, as other nodes reach them.
        changed: is set once the set of usable devices differs from the one at the start.
    """

    def __init__(
        self,
        world: World,
        folder: StorageFolder,
        cluster: Cluster,
        identity: NodeIdentity,
        replicas: MutableMapping[int, Replica],
        open_index: OpenIndex,
        past: CommitHistory,
        reserve_bytes: int = 0,
    ) -> None:
        self._reserve_bytes = reserve_bytes
        self._world = world
        self._folder = folder
        self._cluster = cluster
        self._identity = identity
        self._replicas = replicas
        self._open_index = open_index
        self._past = past
        self._saving = trio.Lock()
        self._scopes: dict[int, trio.CancelScope] = {}
        self._awaited: set[int] = set()
        self._hanging: set[int] = set()
        self._gone: list[tuple[int, LocalDevice, float]] = []
        self._refused: dict[int, str] = {}
        self._lacks_descriptors = False
        self.by_number: dict[int, LocalDevice] = {}
        self.exports: dict[int, Export] = {}
        self.changed = trio.Event()

    @property
    def hanging(self) -> set[int]:
        """The devices that were left out at the start, and whose disks have not answered since."""
        return self._hanging.copy()

    def has_shards(self) -> bool:
        """Return whether a device has ever stored a shard or a shard map; reads no disk."""
        return any(device.watch.has_shards for device in self.by_number.values())

    async def _look_for_hang(self, number: int, hang_s_max: float, threads: Threads) -> None:
        """Find out whether a disk answers; the kernel blocks a process that uses a hanging one."""
        self._hanging.add(number)
        with trio.move_on_after(hang_s_max):
            await threads.run_apart(self._touch, number)
        if number in self._hanging:
            log.error("disk hangs; device excluded until it responds", device=number)

    def _touch(self, number: int) -> None:
        """Return once a device's disk has answered, however long that takes; runs in a thread."""
        folder = self._folder_of(number)
        with suppress(DiskError):  # a disk that fails does not hang
            folder.touch()
        self._hanging.discard(number)

    async def open_all(self, rings: Rings, hang_s_max: float) -> None:
        """Open the devices that the rings assign to this node; skip those that cannot be used.

        On cancel: none is open.

        Args:
            rings: name the devices.
            hang_s_max: a device whose disk takes longer than this to answer is left alone until it
                does; 0 turns the check off.

        Raises:
            RefusedError: the node is the only one, and no device can be used.
            IndexFailedError: the node is the only one, and its device's index does not exist yet.
        """
        numbers = self._numbers(rings)
        if hang_s_max and numbers:
            threads = self._world.threads.limited(len(numbers))
            async with trio.open_nursery() as nursery:
                for number in numbers:
                    nursery.start_soon(self._look_for_hang, number, hang_s_max, threads)
        failures: list[RefusedError | IndexFailedError] = []
        for number in numbers:
            self._await(number)
            if number in self._hanging:
                continue
            try:
                refusal = self._open(number)
            except IndexFailedError as error:
                failures.append(error)
            else:
                self._awaited.discard(number)
                failures += [] if refusal is None else [refusal]
        if self._identity.address:
            return  # it serves from the devices of other nodes
        if failures and not self.by_number:
            raise failures[0]
        if not numbers:
            raise RefusedError(f"{self._folder.root}: the node has no devices")

    def follow(self, rings: Rings) -> None:
        """Open new devices as soon as their index exists, and close those that left the rings."""
        numbers = self._numbers(rings)
        self._awaited &= set(numbers)
        for number in self._refused.keys() - set(numbers):
            del self._refused[number]  # or its disk would be opened again if it returned
        for number in numbers:
            if number not in self._replicas:
                self._await(number)
        for number in self.by_number.keys() - set(numbers):
            self._let_go(number, "it left the cluster")

    def _let_go(self, number: int, reason: str) -> None:
        device = self.by_number.pop(number)
        del self.exports[number]
        device.replica.failed = reason
        if number in self._scopes:
            self._scopes.pop(number).cancel()
        self._gone.append((number, device, trio.current_time() + CLOSE_DELAY_S))
        self.changed.set()

    def _await(self, number: int) -> None:
        self._awaited.add(number)
        reason = "its disk hangs" if number in self._hanging else "its index is not open yet"
        self._replicas[number] = AbsentReplica(number, reason)

    def close(self) -> None:
        """Close all devices."""
        for device in (*self.by_number.values(), *(one for _, one, _ in self._gone)):
            device.index.close()

    def _folder_of(self, number: int) -> DeviceFolder:
        return DeviceFolder(self._world.disk, self._folder.device(number), self._open_index)

    def _numbers(self, rings: Rings) -> list[int]:
        return sorted(number for number, one in rings.devices.items() if self._identity.owns(one))

    async def run(self, interval_s: float, awaited_s: float) -> None:
        """Maintain the devices and their connections, until cancelled.

        Args:
            interval_s: how often the devices are checked.
            awaited_s: how often to look for a device whose disk process is starting.
        """
        async with trio.open_nursery() as nursery:
            while True:
                for number in sorted(self._awaited - self._hanging - self._still_open()):
                    try:
                        self._open(number)
                    except IndexFailedError:
                        continue  # its disk process is starting
                    self._awaited.discard(number)
                    self.changed.set()
                for number, device in self.by_number.items():
                    if number not in self._scopes:
                        self._scopes[number] = trio.CancelScope()
                        nursery.start_soon(self._connect, device, self._scopes[number])
                    self._look_after(number, device)
                for one in [one for one in self._gone if trio.current_time() >= one[2]]:
                    one[1].index.close()
                    self._gone.remove(one)
                self._find_returned()
                is_awaiting = bool(self._awaited - self._hanging)
                await rest(awaited_s if is_awaiting else interval_s)

    def _look_after(self, number: int, device: LocalDevice) -> None:
        """Stop reading a device that another process failed; let one vote once it is filled."""
        if not device.replica.failed and (reason := device.watch.look()) is not None:
            device.replica.failed = reason
            log.error("device failed", device=number, reason=reason)
        if not device.replica.is_filled and device.folder.is_filled():
            self._learn_superseded(number)
            device.replica.is_filled = True
            log.info("device is filled and now votes", device=number)

    async def give_vote(self, number: int, device_id: str, rings: Rings) -> None:
        """Mark a device as filled, and store at once that its earlier disks are superseded.

        On cancel: the device may have its vote; the keeper then stores the history later.
        """
        threads = self._world.threads
        await threads.run(
            self._folder_of(number).set_filled, self._past.disks.ids(number), device_id
        )
        self._learn_superseded(number)
        with suppress(DiskError):  # the keeper retries, and logs the error
            await self.save_history(rings)

    async def save_history(self, rings: Rings) -> None:
        """Store the history of all devices. On cancel: it may have been stored.

        Raises:
            DiskError: it cannot be stored.
        """
        async with self._saving:
            await self._world.threads.run(self._past.save, rings.devices.keys())

    def _learn_superseded(self, number: int) -> None:
        self._past.disks.add(number, dict.fromkeys(self._folder_of(number).superseded_ids(), True))

    def _still_open(self) -> set[int]:
        """Return the devices that came back but are still open; none may be opened twice."""
        return {number for number, one, _ in self._gone if not _is_new(one.folder, one.device_id)}

    def _find_returned(self) -> None:
        """Open devices that can be used again, and new ones that took the place of an old one."""
        for number, device in list(self.by_number.items()):
            if device.replica.failed is None:
                continue
            if _is_new(device.folder, device.device_id) or device.watch.is_back():
                log.info("device is available again", device=number)
                self._let_go(number, "it is being opened again")
                self._await(number)
        for number, device_id in list(self._refused.items()):
            folder = self._folder_of(number)
            if _is_new(folder, device_id):
                del self._refused[number]
                self._await(number)

    async def _connect(self, device: LocalDevice, scope: trio.CancelScope) -> None:
        with scope:
            await device.client.run()

    def _open(self, number: int) -> RefusedError | None:
        """Open a device; return why it cannot be used, if it cannot.

        Raises:
            IndexFailedError: its index does not exist yet, or cannot be opened or recovered yet.
        """
        folder = self._folder_of(number)
        client = DiskClient(self._world, str(self._folder.disk_socket(number)))
        try:
            device = self._open_folder(folder, number, client)
        except RefusedError as refusal:
            self._replicas[number] = AbsentReplica(number, str(refusal))
            if os.strerror(errno.EMFILE) in str(refusal):  # LMDB's errors carry only the text
                if not self._lacks_descriptors:
                    log.warning("too many open files; device will be opened later", device=number)
                self._lacks_descriptors = True
                raise IndexFailedError(str(refusal)) from refusal
            log.warning("device cannot be used", device=number, reason=str(refusal))
            self._refused[number] = _device_id(folder)
            return refusal
        self._lacks_descriptors = False
        self.by_number[number], self._replicas[number] = device, device.replica
        self.exports[number] = Export(device.device_id, device.replica)
        return None

    def commit_counts(self) -> dict[int, tuple[str, int]]:
        """Return each device's id and number of commits; stop using those that cannot be read."""
        counts = {}
        for number, device in self.by_number.items():
            try:
                counts[number] = device.device_id, device.index.commits()
            except IndexFailedError as error:
                if device.replica.failed is None:  # reopening it repeats the check for a rollback
                    device.replica.failed = f"its index cannot be read: {error}"
                    log.error("device failed", device=number, reason=device.replica.failed)
        return counts

    def look_back(self) -> None:
        """Record how many commits each device has made; fail devices that had made more before."""
        for number, (device_id, commits) in self.commit_counts().items():
            replica = self.by_number[number].replica
            if replica.failed is None:
                replica.failed = self._doubt(number, device_id, commits)

    def _doubt(self, number: int, device_id: str, commits: int) -> str | None:
        """Fail a device that was set back or superseded, and return the reason.

        A node that is the only one cannot get the lost data from others, so it trusts its devices.
        """
        if not self._identity.address:
            return None
        reason = self._past.learn(number, device_id, commits)
        if reason is not None:
            log.error("device failed", device=number, reason=reason)
            folder = self._folder_of(number)
            if _device_id(folder) == device_id:  # the right disk may have been mounted meanwhile
                with suppress(DiskError):  # the node's other processes notice it the same way
                    folder.fail(reason)
        return reason

    def _open_folder(self, folder: DeviceFolder, number: int, client: DiskClient) -> LocalDevice:
        description = folder.check(self._cluster.cluster_id, number)
        try:
            with ExitStack() as on_error:
                index = on_error.enter_context(closing(folder.open_index(description)))
                if reason := self._doubt(number, description.device_id, index.commits()):
                    raise RefusedError(f"{folder.root}: the device was failed: {reason}")
                with index.snapshot() as snapshot:
                    highest = read_highest(snapshot)
                on_error.pop_all()
        except IndexFullError as error:  # the device is sound, so it is awaited and not refused
            raise IndexFailedError(f"{folder.root}: no space to replay the journal") from error
        except IndexFailedError as error:
            if not description.has_index:
                raise
            raise RefusedError(f"{folder.root}: {error}; {remedy(number)}") from error
        replica = LocalReplica(
            number, index, folder.payloads, client, self._world, self._reserve_bytes
        )
        replica.is_filled = description.is_filled
        self._learn_superseded(number)
        device_id = description.device_id
        watch = FolderWatch(folder, device_id, index, has_shards=description.has_shards)
        return LocalDevice(folder, device_id, index, replica, highest, client, watch)


def _device_id(folder: DeviceFolder) -> str:
    """Return the id stored on a device; empty if one of its disks is missing or unreadable."""
    try:
        description = folder.read()
        folder.check_index(description)
    except RefusedError:
        return ""
    return "" if description is None else description.device_id


def _is_new(folder: DeviceFolder, device_id: str) -> bool:
    return _device_id(folder) not in ("", device_id)
