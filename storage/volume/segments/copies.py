"""The copies of open segments on all devices: both ends of the calls that reach them."""

from __future__ import annotations

import struct
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from typing import Final, NamedTuple

import trio
from typing_extensions import Buffer

from atoll.world import World
from atoll.world.direct import DirectDisk
from native.connection import NativeStream
from native.volume import BLOCK_BYTES, ENTRY_BYTES
from storage.rpc.connection import Reply
from storage.volume.budget import MemoryBudget
from storage.volume.catalog.register import Copy
from storage.volume.channels import Channels
from storage.volume.cluster import NO_DEVICE, Cluster, Site
from storage.volume.errors import ERRORS, UnreachableError, VolumeError
from storage.volume.segments.files import MARGIN, OVERWRITE_MARGIN, SegmentFiles, Writable
from storage.volume.segments.layout import FileName, Layout
from storage.volume.segments.line import Line, serve_line
from storage.volume.waiting import gather

NEAR_S: Final = 0.003
REMOVE_S_MAX: Final = 1.0


class DeviceRoom(NamedTuple):
    """How much a device's file system takes: of new data, and of overwrites."""

    node: str
    file_system: str
    new_bytes: int
    working_bytes: int


class Copies:
    """Methods raise as those of `SegmentFiles` and `Cluster.call`.

    Attributes:
        on_remove: is told when a file of this node is gone, or gets another use.
        channels: to and from other nodes.
    """

    def __init__(self, world: World, cluster: Cluster, layout: Layout, reserve_bytes: int) -> None:
        self.world = world
        self.cluster = cluster
        self.layout = layout
        self.budget = MemoryBudget(world.clock)
        self.on_remove: Callable[[FileName], None] = lambda _: None
        self.channels = Channels(cluster, world.random)
        self.channels.services["line"] = self._line
        self._reserve_bytes = reserve_bytes
        self._devices: dict[int, SegmentFiles] = {}
        cluster.methods |= {
            "copy.create": self._create,
            "copy.append": self._append,
            "copy.fence": self._fence,
            "copy.read": self._read,
            "copy.settle": self._settle,
            "copy.remove": self._remove,
            "copy.room": self._room,
        }

    def devices(self) -> Mapping[int, SegmentFiles]:
        """Return the usable devices of this node. The copies of others are fenced."""
        folders = self.cluster.folders()
        for number in self._devices.keys() - folders.keys():
            self._devices.pop(number).close()
        for number in folders.keys() - self._devices.keys():
            files = SegmentFiles(self.world, folders[number], self.layout, self._reserve_bytes)
            self._devices[number] = files
        hanging, count = self.cluster.hanging(), len(folders.keys() - {NO_DEVICE})
        for number, files in self._devices.items():
            files.work.has_hung, files.work.is_alone = number in hanging, count <= 1
        return self._devices

    def nearest(self, copies: Iterable[Copy]) -> list[Copy]:
        """Return copies in the order in which to ask them."""
        up = self.cluster.nodes()
        return sorted(copies, key=lambda one: (one.site.node not in up, self.distance(one.site)))

    def distance(self, site: Site) -> int:
        """Return a sort key: this node first. It is coarse, so that near nodes share the load."""
        if site.node == self.cluster.node:
            return -1
        round_trip_s = self.cluster.latencies.blocks.round_trip_s(site.device, trio.current_time())
        return int(round_trip_s / NEAR_S)

    async def create(
        self, site: Site, name: FileName, margin: int, index: int = 0, blocks: int = 0
    ) -> Copy:
        """Make a new copy, by default of full capacity; see `SegmentFiles.create`."""
        capacity = f"-{blocks}" if 0 < blocks < self.layout.blocks else ""
        nonce = self.world.random.randbytes(6).hex() + capacity
        copy = Copy(site, str(name._replace(nonce=nonce)))
        await self.call(copy, "copy.create", index, margin)
        return copy

    def writable(self, copy: Copy) -> Writable:
        """Return a copy of this node that takes writes."""
        return self.files(copy.site.device, copy.name).writable(copy.name)

    async def append(
        self, copy: Copy, index: int, entries: bytes, block: int, data: Buffer, *, syncs: bool
    ) -> None:
        """Append entries and their blocks, and maybe sync."""
        await self.call(copy, "copy.append", index, entries, block, syncs, data=data)

    async def open_line(self, copy: Copy) -> Line | None:
        """Return a line to a copy, if its node offers one. The caller closes its stream."""
        stream = await self.channels.open(copy.site.node, "line", copy.site.device, copy.name)
        return Line(stream) if stream else None

    async def fence(self, copy: Copy) -> None:
        """Have a copy take nothing any more."""
        await self.call(copy, "copy.fence")

    async def read(self, copy: Copy, offset: int, size_bytes: int) -> bytes | memoryview:
        """Return bytes of a copy, whatever they are."""
        return (await self.call(copy, "copy.read", offset, size_bytes)).data

    async def table(self, copy: Copy) -> bytes | memoryview:
        """Return all entries of a copy, valid or not."""
        return await self.read(copy, self.layout.entry_offset(0), self.layout.blocks * ENTRY_BYTES)

    async def blocks(self, copy: Copy, block: int, count: int) -> bytes | memoryview:
        """Return blocks of a copy, valid or not."""
        return await self.read(copy, self.layout.block_offset(block), count * BLOCK_BYTES)

    async def settle(self, copy: Copy, key: int, first: int, last: int) -> Reply:
        """See `SegmentFiles.settle`."""
        return await self.call(copy, "copy.settle", key, first, last)

    async def discard(self, copies: Collection[Copy]) -> None:
        """Remove copies that no register names. Nodes that miss it find out by themselves."""

        async def remove(copy: Copy) -> None:
            with suppress(*ERRORS), trio.move_on_after(REMOVE_S_MAX):
                await self.call(copy, "copy.remove")

        up = self.cluster.nodes()
        await gather(remove, [one for one in copies if one.site.node in up])

    async def free_bytes(self) -> int:
        """Return how much more data the devices that answer take, in all of its copies."""
        free = [(room.file_system, room.new_bytes) for room in await self.rooms()]
        return capacity_bytes(free, self.cluster.copies)

    async def working_space(self) -> tuple[int, int]:
        """Return how much overwrites can use, and how much of that new data must leave."""
        rooms, copies = await self.rooms(), self.cluster.copies
        at_floor = [room._replace(working_bytes=self._headroom_bytes) for room in rooms]
        return working_bytes(rooms, copies), working_bytes(at_floor, copies)

    @property
    def _headroom_bytes(self) -> int:
        return (MARGIN - OVERWRITE_MARGIN) * self.layout.size_bytes

    async def rooms(self) -> list[DeviceRoom]:
        """Return the free space of each device that answers."""

        async def ask(node: str) -> list[DeviceRoom]:
            with suppress(UnreachableError):
                reply = await self.cluster.call(node, "copy.room", ())
                exact = (size for (size,) in struct.iter_unpack("<Q", reply.data))  # not in 0.3.0
                return [
                    DeviceRoom(node, name, size, next(exact, size + self._headroom_bytes))
                    for name, size in reply.value
                ]
            return []

        rooms = [room for some in await gather(ask, self.cluster.nodes()) for room in some]
        if not rooms:
            raise UnreachableError("no device answers")
        return rooms

    def close(self) -> None:
        """Fence all copies of this node."""
        for files in self._devices.values():
            files.close()

    async def call(self, copy: Copy, method: str, *more: object, data: Buffer = b"") -> Reply:
        """Call a method of a copy's node, with its device and name as the first arguments."""
        node, device = copy.site
        return await self.cluster.call(node, method, (device, copy.name, *more), data)

    def files(self, device: int, name: str) -> SegmentFiles:
        """Check the first arguments of a call, and return the files of that local device."""
        if "/" in name:
            raise VolumeError(f"{name!r} is no name of a segment")
        files = self.devices().get(device)
        if files is None:
            raise UnreachableError(f"device {device} cannot be used")
        return files

    async def _create(self, _: Buffer, device: int, name: str, index: int, margin: int) -> Reply:
        await self.files(device, name).create(name, index, margin)
        return Reply(None)

    async def _append(
        self,
        data: bytes,
        device: int,
        name: str,
        index: int,
        entries: bytes,
        block: int,
        syncs: bool,
    ) -> Reply:
        copy = self.files(device, name).writable(name)
        if entries:
            copy.write(index, entries, block, [data] if data else ())
        await (copy.sync(is_urgent=True) if syncs else trio.lowlevel.checkpoint())
        return Reply(None)

    async def _line(self, stream: NativeStream, device: int, name: str) -> bool:
        direct_writes = isinstance(self.world.disk, DirectDisk)
        return await serve_line(stream, self.files(device, name).writable(name), direct_writes)

    async def _fence(self, _: Buffer, device: int, name: str) -> Reply:
        self.files(device, name).fence(name)
        await trio.lowlevel.checkpoint()
        return Reply(None)

    async def _read(self, _: Buffer, device: int, name: str, offset: int, size_bytes: int) -> Reply:
        data = await self.files(device, name).read(name, offset, size_bytes)
        return Reply(None, memoryview(data))

    async def _settle(
        self, _: Buffer, device: int, name: str, key: int, first: int, last: int
    ) -> Reply:
        return Reply(*await self.files(device, name).settle(name, key, first, last))

    async def _remove(self, _: Buffer, device: int, name: str) -> Reply:
        await self.files(device, name).remove(name)
        if parsed := FileName.parse(name):
            self.on_remove(parsed)
        return Reply(None)

    async def _room(self, _: Buffer) -> Reply:
        cluster, segment_bytes, free, exact = self.cluster, self.layout.size_bytes, [], b""
        measured: list[tuple[str, int]] = []
        trash_bytes: dict[str, int] = {}  # by file system, like the free space
        for number, files in list(self.devices().items()):
            if cluster.is_sound(Site(cluster.node, number)):
                with suppress(*ERRORS):
                    name = await files.work.read(cluster.file_system, number)
                    measured.append((name, await files.free_bytes()))
                    trash_bytes[name] = trash_bytes.get(name, 0) + cluster.trash_bytes(number)
        for name, free_bytes in measured:
            size = free_bytes + trash_bytes.get(name, 0)
            free.append((name, max(0, size // segment_bytes - MARGIN) * segment_bytes))
            exact += struct.pack("<Q", max(0, size - OVERWRITE_MARGIN * segment_bytes))
        return Reply(free, exact)


def working_bytes(rooms: Collection[DeviceRoom], copies: int) -> int:
    """Return how much can be written before a majority of the copies finds no space."""
    sharers = Counter(room.file_system for room in rooms)
    is_spread = len({room.node for room in rooms}) >= copies
    domains: Counter[str] = Counter()
    for index, room in enumerate(rooms):
        domain = room.node if is_spread else str(index)
        domains[domain] += room.working_bytes // sharers[room.file_system]
    # A full minority stops no write, so it counts like the fullest of the others.
    least = sorted(domains.values())[max(0, min(copies, len(domains)) - copies // 2 - 1)]
    return capacity_bytes([(name, max(least, size)) for name, size in domains.items()], copies)


def capacity_bytes(free: Collection[tuple[str, int]], copies: int) -> int:
    """Return how much data fits on devices, each given by its file system and the room there."""
    sharers, copies = Counter(name for name, _ in free), min(copies, len(free))
    rooms = sorted((size_bytes // sharers[name] for name, size_bytes in free), reverse=True)
    # However large the first devices are, each takes one copy, and the others take the rest.
    return min(sum(rooms[large:]) // (copies - large) for large in range(copies))
