"""A model of the object store, which has a simulation of its own: it keeps just its promises.

Requests are late, are lost, or take effect after their sender has given up.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from blake3 import blake3

from atoll.world.memory_disk import MemoryDisk
from storage.proxy.objects.adoption import ExistingPayload
from storage.simulation.volumes.payloads import ModelPayloads
from storage.volume.cluster import Holders, Listed, Site
from storage.volume.errors import MissingError, NoRoomError, UnreachableError
from storage.volume.model import Origin

Send = Callable[[Callable[[], Any]], Awaitable[Any]]
"""Has a function run in the store, and returns its result."""


def _etag(data: bytes | None) -> str | None:
    return None if data is None else blake3(data).hexdigest(8)


@dataclass(frozen=True, slots=True)
class _Found:
    objects: ModelObjects
    name: str
    data: bytes
    etag: str
    size_bytes: int

    def stripes(self) -> tuple[int, Sequence[Holders]]:
        return self.size_bytes, ()

    async def read(self, start: int, stop: int) -> bytearray:
        if self.objects.content.get(self.name) != self.data:
            raise MissingError(self.name)
        return bytearray(self.data[start:stop])


@dataclass(frozen=True, slots=True)
class ModelObjects:
    """A container as one process reaches it. Implements `storage.volume.cluster.Objects`.

    Attributes:
        content: shared by all processes.
        send: the way there.
        disks: each of them loses the room that objects take.
    """

    content: dict[str, bytes]
    send: Send
    disks: Sequence[MemoryDisk] = ()
    payloads: ModelPayloads | None = None

    async def find(self, name: str) -> _Found | None:
        """Return an object."""
        data = await self.send(lambda: self.content.get(name))
        return None if data is None else _Found(self, name, data, _etag(data) or "", len(data))

    async def put(self, name: str, pieces: Sequence[bytes], etag: str | None) -> bool:
        """Store an object if the present one has this etag."""
        return bool(await self.send(lambda: self._swap(name, etag, b"".join(pieces))))

    def adopters(self, name: str) -> Sequence[Site]:
        """Return the devices that would have an object's replicas."""
        return self.payloads.voters(name) if self.payloads else ()

    async def adopt(self, name: str, payload: ExistingPayload, etag: str | None) -> bool:
        """Store an object from existing files if the present one has this etag."""
        if self.payloads is None:
            raise UnreachableError("this container adopts no files")
        commit = await self.payloads.publish(name, payload)
        return bool(await self.send(lambda: self._swap(name, etag, commit())))

    async def delete(self, name: str, etag: str) -> bool:
        """Delete an object if it has this etag."""
        return bool(await self.send(lambda: self._swap(name, etag, b"")))

    def _swap(self, name: str, etag: str | None, data: bytes) -> bool:
        if _etag(self.content.get(name)) != etag:
            return False
        if any(disk.free_bytes(Path()) < len(data) for disk in self.disks):
            raise NoRoomError("the devices are full")
        grown_bytes = len(data) - len(self.content.pop(name, b""))
        for disk in self.disks:
            disk.size_bytes -= grown_bytes
        if data:
            self.content[name] = data
        return True

    async def listing(self, prefix: str) -> list[Listed]:
        """Return the objects whose names begin so."""
        content = await self.send(self.content.copy)
        names = sorted(name for name in content if name.startswith(prefix))
        return [Listed(name, _etag(content[name]) or "", len(content[name])) for name in names]

    async def size_bytes(self) -> int:
        """Return the size of all objects together."""
        return sum(one.size_bytes for one in await self.listing(""))


@dataclass(frozen=True, slots=True)
class ModelLender:
    """Images that are deleted as soon as their loan ends. Implements `cluster.Lender`."""

    images: ModelObjects

    async def find(self, origin: Origin) -> _Found | None:
        """Return an image."""
        return await self.images.find(origin.name)

    async def borrow(self, origin: Origin, family: str) -> bool:
        """Tell whether an image is there."""
        return await self.find(origin) is not None

    async def give_back(self, origin: Origin, family: str) -> None:
        """Delete an image."""
        await self.images.send(lambda: self.images.content.pop(origin.name, None))
