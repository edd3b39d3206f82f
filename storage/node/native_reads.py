"""Connects the native reader to a node: rings, devices, disks that need a thread, other nodes.

C only repeats the easy case of a read, in which a majority agrees and the bytes are intact.
docs/design/native.md has the design.
"""

from __future__ import annotations

import os
from collections.abc import AsyncGenerator
from contextlib import aclosing, nullcontext, suppress
from typing import Any, Final, cast

import trio

from atoll.crypto.certificates import Certificates
from atoll.gil import yielding
from atoll.ticking import rest
from atoll.world.real import discount_read_ahead
from native.connection import NativeTls
from native.store import Reader, Ring, StalledRead, Status, Table
from storage.model.checksum import unpack_body
from storage.model.container import ContainerRecord
from storage.model.errors import (
    ContainerMissingError,
    ObjectMissingError,
    PayloadLostError,
    UnavailableError,
)
from storage.model.mutation import MarkDamaged, MarkFragmentDamaged
from storage.model.object import POLICY_SIZE_BYTES, decode_object
from storage.model.path import NAME_HASH_SIZE_BYTES
from storage.node.native_devices import NativeDevices
from storage.node.node import Node
from storage.node.read_channels import ReadChannels
from storage.proxy.engine import OpenedPayload
from storage.proxy.payloads.copying import REPORT_DEADLINE_S
from storage.proxy.payloads.reading import InlinePayload
from storage.replica import reads
from storage.replica.interface import ReplicaFailedError
from storage.replica.local import LocalReplica
from storage.writer.client import CommitUnknownError, DeviceUnavailableError

HASHES: Final = 256**NAME_HASH_SIZE_BYTES
TRIM_INTERVAL_S: Final = 30.0
LAST_SOURCE_DEADLINE_S: Final = 30.0
"""How long a download waits for a piece that only C's open files can still supply."""
THREADS_MAX: Final = 256
"""One for each payload that C can have open. C limits how many of them wait for one disk."""


class NativeReads:
    """The native reader of one process, which needs `native.store.is_supported`.

    Its user calls `refresh` before each use of `handle`, and polls that for as long as `run` runs.

    Args:
        tls: for connections between nodes, if they use TLS.

    Attributes:
        handle: the `struct store *` of native/src/store/store.h.
        channels: its connections to and from other nodes.

    Raises:
        OSError: descriptors or addresses are lacking.
    """

    def __init__(self, node: Node, tls: Certificates[NativeTls] | None) -> None:
        world = node.store.world
        self._node = node
        self._epochs = node.epochs
        self._threads = world.threads.limited(THREADS_MAX)
        self._reader = Reader(bytes.fromhex(node.cluster.hash_salt))
        self._cluster = self._reader.cluster
        self._epoch = -1
        self._probing: set[int] = set()
        self._is_reporting = False
        self._attention = trio.lowlevel.ParkingLot()
        self.handle = self._reader.handle
        self.channels = ReadChannels(world, node.peers, self._reader, tls)
        self._devices = NativeDevices(node, self._reader, self.channels)
        self.channels.on_change = self._devices.expire

    def refresh(self) -> None:
        """Tell C what has changed. No task may run between this call and the use of `handle`."""
        cluster = self._cluster
        if self._epoch != self._epochs.current:
            self._set_rings({})  # lookups are declined until the new tables are ready
        if cluster.read_ahead:
            discount_read_ahead(cluster.read_ahead)
            cluster.read_ahead = 0
        self._devices.refresh()

    def _set_rings(self, rings: dict[int, Ring]) -> None:
        self._epoch = self._cluster.epoch = self._epochs.current
        self._cluster.floor = self._epochs.floor
        self._reader.set_rings(rings)

    async def run(self) -> None:
        """Do what C needs Python for, until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._follow_rings)
            nursery.start_soon(self._trim)
            nursery.start_soon(self.channels.run)
            while True:
                await trio.lowlevel.wait_readable(self._cluster.attention)
                os.eventfd_read(self._cluster.attention)
                self._attention.unpark_all()
                self.refresh()
                if self._cluster.has_broken_channel:
                    self.channels.close_ended()
                    self._cluster.has_broken_channel = False
                for number, payload in self._reader.take_fetches():
                    nursery.start_soon(self._fetch, number, payload)
                for replica, device in self._devices.local:
                    if device.has_probe and replica.number not in self._probing:
                        self._probing.add(replica.number)
                        nursery.start_soon(self._probe, replica, bytes(device.probe))
                    device.has_probe = 0
                if self._cluster.damage.is_found and not self._is_reporting:
                    self._is_reporting = True
                    nursery.start_soon(self._report, self._cluster.damage)

    async def _follow_rings(self) -> None:
        follower, converted_step = self._node.follower, -1
        rings: dict[int, Ring] = {}
        while True:
            changed, step = follower.changed, follower.step_epoch
            with suppress(KeyError):  # a policy was removed meanwhile
                if step != converted_step:  # a fence changes no table
                    rings = await self._threads.run_apart(self._convert_rings)
                if not changed.is_set():
                    self._set_rings(rings)
                    converted_step = step
            await changed.wait()

    def _convert_rings(self) -> dict[int, Ring]:
        with yielding():
            return {policy: self._convert_ring(policy) for policy in self._node.placement.policies}

    def _convert_ring(self, policy: int) -> Ring:
        placement = self._node.placement
        voters = placement.voters_of_objects(policy)
        holders: list[tuple[int, ...]] = [()]
        if placement.erasure(policy) is not None:
            hashes = (part * HASHES // len(voters) for part in range(len(voters)))
            holders = [
                placement.fragments(policy, one.to_bytes(NAME_HASH_SIZE_BYTES)) for one in hashes
            ]
        return Ring(Table.of(voters), Table.of(holders))

    async def _trim(self) -> None:
        while True:
            await rest(TRIM_INTERVAL_S)
            self._reader.trim()

    async def _fetch(self, number: int, payload: Any) -> None:
        """Wait for a disk for as long as it takes. The read has its own deadline."""
        replica = self._node.replicas.get(number)
        timed = (replica.read_timer.run,) if isinstance(replica, LocalReplica) else ()
        # Without a thread, C soon declines the read. Within a body, it waits for the disk itself.
        with suppress(RuntimeError):
            await self._threads.run_apart(*timed, self._reader.fetch, payload)
        self._reader.end_fetch(payload)

    async def _probe(self, replica: LocalReplica, prefix: bytes) -> None:
        """Repeat a lookup that another node was refused, so that a cold index can become warm."""
        with suppress(ReplicaFailedError, RuntimeError):  # see `_fetch`
            await replica.read(reads.STANDING, prefix)
        self._probing.discard(replica.number)

    async def _report(self, damage: Any) -> None:
        """Ask a device to quarantine a payload, so that repair replaces it. It checks it first."""
        prefix, write_id = bytes(damage.prefix), bytes(damage.write_id)
        write = int.from_bytes(prefix[:POLICY_SIZE_BYTES]), prefix[POLICY_SIZE_BYTES:], write_id
        mark = (
            MarkDamaged(*write, damage.block)
            if damage.fragment < 0
            else MarkFragmentDamaged(*write, damage.fragment, damage.block)
        )
        with suppress(DeviceUnavailableError, CommitUnknownError):
            await self._node.replicas[damage.device].commit([mark], REPORT_DEADLINE_S)
        self._is_reporting = damage.is_found = False

    async def resume(
        self, container: ContainerRecord, read: StalledRead
    ) -> AsyncGenerator[bytes | memoryview]:
        """Yield the rest of a body that C could not finish. It raises what `Payload.read` does.

        The engine opens the payload again, on any device. If that fails, C's files are the last
        source: they are still open, even if the object was deleted or replaced meanwhile.
        """
        position = read.start
        try:
            async with self._reopen(container, read) as payload:
                rest = cast(AsyncGenerator[bytes | memoryview], payload.read(position, read.stop))
                async with aclosing(rest):
                    async for piece in rest:
                        position += len(piece)
                        yield piece
        except (ContainerMissingError, ObjectMissingError, PayloadLostError, UnavailableError):
            native_position = read.start
            while position < read.stop:
                if not (piece := await self._continue(read)):
                    raise
                unsent = piece[position - native_position :]
                native_position += len(piece)
                if unsent:
                    position = native_position
                    yield unsent

    def _reopen(self, container: ContainerRecord, read: StalledRead) -> OpenedPayload:
        store, record = self._node.store, decode_object(b"", unpack_body(read.record))
        if manifest := read.manifest():  # the stored one ends with its object, but the parts stay
            stored = nullcontext(InlinePayload(manifest))
            return store.composites.open(record, stored, store.keys.unseal)
        return store.open(container, record)

    async def _continue(self, read: StalledRead) -> bytes:
        """Return the next piece from C, however late it is; nothing if there will be none."""
        with trio.move_on_after(LAST_SOURCE_DEADLINE_S):
            await trio.lowlevel.checkpoint()
            while True:
                self.refresh()
                status, piece = self._reader.continue_read(read)
                if status is not Status.WAITING:
                    return piece
                await self._attention.park()
        return b""
