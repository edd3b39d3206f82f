"""Disks in memory, with the promises of real ones: for tests of what is above. Nothing serves them.

A disk holds its bytes up to the last one that was written, so tests write near the beginning.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from copy import copy
from dataclasses import dataclass, field

import trio
from blake3 import blake3
from typing_extensions import Buffer

from storage.volume.export import Extent
from storage.volume.model import Limits
from volume.driver.blocks import Blocks
from volume.driver.interface import DriverError, check_fit
from volume.protocol import Capacity, Open

ROOM_BYTES = 2**40


@dataclass
class _Disk:
    size_bytes: int
    begins: bytes = b""
    is_encrypted: bool = False
    is_rewritten: bool = False
    exports: set[str] = field(default_factory=set)
    connected: set[str] = field(default_factory=set)
    limits: Limits = field(default_factory=Limits)

    async def read(self, offset: int, size_bytes: int) -> memoryview:
        await trio.lowlevel.checkpoint()
        return memoryview(self.begins[offset : offset + size_bytes].ljust(size_bytes, b"\0"))

    async def extents(self, offset: int, size_bytes: int) -> list[Extent]:
        await trio.lowlevel.checkpoint()
        written = len(self.begins[offset : offset + size_bytes])
        return [Extent(written or size_bytes, is_hole=not written)]

    async def write(self, offset: int, data: Buffer) -> None:
        await trio.lowlevel.checkpoint()
        before, new = self.begins[:offset].ljust(offset, b"\0"), bytes(data)
        self.begins = (before + new + self.begins[offset + len(new) :]).rstrip(b"\0")

    async def flush(self) -> None:
        await trio.lowlevel.checkpoint()


class SimulatedDriver:
    """See `volume.driver.interface.Driver`.

    Attributes:
        disks: all that there are.
        failure: what everything fails with; nothing by default.
    """

    def __init__(self, name: str = "simulated", *, is_shared: bool = True) -> None:
        """Have no disk."""
        self.name, self.is_shared = name, is_shared
        self.disks: dict[str, _Disk] = {}
        self.failure = ""
        self._encrypts = False

    def encrypting(self):
        other = copy(self)
        other._encrypts = True
        return other

    async def is_encrypted(self, disk_id):
        return (await self._of(disk_id)).is_encrypted

    async def rewrite(self, disk_id):
        (await self._of(disk_id)).is_rewritten = True

    def on_another_host(self) -> SimulatedDriver:
        """Return a driver that has the same disks."""
        other = SimulatedDriver(self.name)
        other.disks = self.disks
        return other

    async def capacity(self) -> Capacity:
        """Return how much there can be."""
        used = sum((await self.find()).values())
        return Capacity(size_bytes=ROOM_BYTES, free_bytes=max(0, ROOM_BYTES - used))

    async def find(self) -> Mapping[str, int]:
        """Return the sizes of all disks."""
        await trio.lowlevel.checkpoint()
        return {disk_id: disk.size_bytes for disk_id, disk in self.disks.items()}

    async def create(self, disk_id: str, size_bytes: int) -> None:
        """Have a disk of zeroes."""
        await self._begin()
        self.disks.setdefault(disk_id, _Disk(size_bytes, is_encrypted=self._encrypts))

    async def clone(self, disk_id: str, size_bytes: int, source_id: str) -> None:
        """Have a disk that begins as another one."""
        source = await self._of(source_id)
        check_fit(source.size_bytes, size_bytes)
        self.disks.setdefault(
            disk_id, _Disk(size_bytes, source.begins, source.is_encrypted or self._encrypts)
        )

    async def clone_together(self, sources: Mapping[str, str]) -> None:
        """Make disks as their sources all are at one moment."""
        found = {disk_id: await self._of(source_id) for disk_id, source_id in sources.items()}
        self.disks |= {
            id_: _Disk(one.size_bytes, one.begins, one.is_encrypted) for id_, one in found.items()
        }

    async def stamps(self, disk_id: str, chunk_bytes: int) -> Mapping[int, str]:
        """Return hashes of the chunks that are written to their end."""
        data = (await self._of(disk_id)).begins
        return {
            number: blake3(data[number * chunk_bytes :][:chunk_bytes]).hexdigest()
            for number in range(len(data) // chunk_bytes)
        }

    @asynccontextmanager
    async def filling(self, disk_id: str, size_bytes: int) -> AsyncIterator[Blocks]:
        """Yield zeroes that become a disk."""
        await self._begin()
        yield (disk := _Disk(size_bytes, is_encrypted=self._encrypts))
        self.disks.setdefault(disk_id, disk)

    @asynccontextmanager
    async def reading(self, disk_id: str) -> AsyncIterator[Blocks]:
        """Yield the bytes of a disk."""
        yield await self._of(disk_id)

    async def grow(self, disk_id: str, size_bytes: int) -> None:
        """Have a disk at least so large."""
        disk = await self._of(disk_id)
        disk.size_bytes = max(disk.size_bytes, size_bytes)

    async def delete(self, disk_id: str) -> None:
        """Have no such disk."""
        await self._begin()
        self.disks.pop(disk_id, None)

    async def export(self, order: Open) -> str:
        """Take note that a disk is served."""
        disk = await self._of(order.disk_id)
        if disk.exports and order.export_id not in disk.exports and not order.is_beside:
            raise DriverError("The disk is served to somebody else.")
        disk.exports.add(order.export_id)
        disk.limits = order.limits
        return f"nbd+unix:///{order.export_id}?socket=/simulated/{order.export_id}"

    async def is_connected(self, disk_id: str, export_id: str) -> bool:
        """Return whether an export is said to have a client."""
        return export_id in (await self._of(disk_id)).connected

    async def throttle(self, disk_id: str, limits: Limits) -> None:
        """Take note of a disk's limits."""
        (await self._of(disk_id)).limits = limits

    async def unexport(self, disk_id: str, export_id: str) -> None:
        """Serve a disk no longer."""
        await trio.lowlevel.checkpoint()
        if disk_id in self.disks:
            self.disks[disk_id].exports.discard(export_id)

    async def revive(self) -> None:
        """Do nothing: there are no processes."""
        await trio.lowlevel.checkpoint()

    async def _begin(self) -> None:
        await trio.lowlevel.checkpoint()
        if self.failure:
            raise DriverError(self.failure)

    async def _of(self, disk_id: str) -> _Disk:
        await self._begin()
        if disk_id not in self.disks:
            raise DriverError(f"There is no disk {disk_id}.")
        return self.disks[disk_id]
