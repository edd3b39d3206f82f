"""A store in memory whose containers are erasure coded, and hands to hurt it with."""

from __future__ import annotations

import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any

from storage.model.container import ContainerRecord
from storage.model.fragments import Fragment, file_name, read_fragments
from storage.model.object import ObjectRecord, object_prefix
from storage.proxy.engine import Attributes, Versioning
from storage.proxy.settings import EngineSettings
from tests.storage.memory_store import BytesBody, MemoryStore, memory_store
from tests.storage.stored_payloads import flip, images, lose

PLAIN = Attributes("text/plain", {}, {})
INLINE = 1024


@dataclass
class Coded:
    memory: MemoryStore
    container: ContainerRecord

    async def put(
        self, name: str, data: bytes, versioned: Versioning = Versioning.OFF
    ) -> ObjectRecord:
        return await self.memory.store.put_object(
            self.container, name, PLAIN, BytesBody(data), size_bytes=len(data), versioned=versioned
        )

    async def get(self, name: str, start: int = 0, stop: int | None = None) -> bytes:
        found = await self.memory.store.get_object(self.container, name)
        assert found is not None
        record, opening = found
        async with opening as payload:
            if payload.whole is not None:
                return payload.whole[start:stop]
            end = record.size_bytes if stop is None else stop
            return b"".join([bytes(chunk) async for chunk in payload.read(start, end)])

    def prefix(self, name: str) -> bytes:
        path = (self.container.account, self.container.name, name)
        return object_prefix(self.container.policy, self.memory.hasher(*path))

    def devices(self, name: str) -> tuple[int, ...]:
        """Return the devices of the fragments, by number."""
        return self.memory.placement.fragments(self.container.policy, self.prefix(name)[2:])

    def held(self, name: str, write_id: bytes) -> dict[int, list[Fragment]]:
        """Return the undamaged fragments that devices know of."""
        found = {}
        for number, device in self.memory.devices.items():
            with device.index.snapshot() as snapshot:
                fragments = read_fragments(snapshot, self.prefix(name), write_id)
            whole = [one for one in fragments if not one.is_damaged]
            if whole:
                found[number] = whole
        return found

    def files(self) -> dict[tuple[int, str], bytes]:
        """Return the images of all payloads, by device and name."""
        return {
            (number, name.hex()): image
            for number, device in self.memory.devices.items()
            for name, image in images(device.payloads).items()
        }

    def archives(self, write_id: bytes) -> dict[int, bytes]:
        """Return the bytes of the archives of a write, by number."""
        return {
            int(name[-2:], 16): data
            for (_, name), data in self.files().items()
            if name.startswith(write_id.hex()) and len(name) == 26
        }

    def lose(self, device: int, write_id: bytes, number: int) -> None:
        """Have the file of a fragment vanish."""
        payloads = self.memory.devices[device].payloads
        lose(payloads, file_name(write_id, number))

    def rot(self, device: int, write_id: bytes, number: int, at: int) -> None:
        """Flip a bit of an archive."""
        flip(self.memory.devices[device].payloads, file_name(write_id, number), at)


def some_bytes(size: int, seed: int = 0) -> bytes:
    return random.Random(seed).randbytes(size)


@asynccontextmanager
async def coded(policy: str = "ec:4+2", devices: int = 6, **store: Any) -> AsyncIterator[Coded]:
    settings = EngineSettings(inline_size_bytes_max=INLINE)
    async with memory_store(
        devices=devices, replicas=3, policies=[policy], settings=settings, **store
    ) as memory:
        await memory.store.create_container("AUTH_a", "c", {})
        container = await memory.store.container("AUTH_a", "c")
        assert container is not None
        yield Coded(memory, container)
