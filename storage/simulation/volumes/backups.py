"""An operator who backs up running servers, forgets any backup, and restores the others."""

from __future__ import annotations

from collections.abc import AsyncIterable, AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from typing import cast

import trio

from atoll.errors import OperatorError
from atoll.failures import NotFoundError
from atoll.object_store import BINARY, Account, OpenObject, StoredObject, once
from storage.simulation.checker import ViolationError
from storage.simulation.volumes.guests import Server, Stage
from storage.simulation.volumes.machine import SECRET, Fleet, Process
from storage.volume.backups import CHUNK_BYTES, Backups
from storage.volume.errors import ERRORS, UnreachableError
from storage.volume.export import Export, Extent
from storage.volume.keys import DataKeys
from storage.volume.model import SCRATCH_POOL

REST_S_MAX = 0.2


class _Container:
    """What backups use of an `Account`. A change may take effect although it fails."""

    def __init__(self, fleet: Fleet) -> None:
        self.objects: dict[str, tuple[StoredObject, bytes]] = {}
        self._fleet = fleet

    async def _travel(self) -> None:
        await trio.sleep(self._fleet.delay_s())
        if self._fleet.is_lost():
            raise UnreachableError("the store does not answer")

    @asynccontextmanager
    async def read(self, _: str, name: str) -> AsyncIterator[OpenObject]:
        await self._travel()
        if name not in self.objects:
            raise NotFoundError("object", name)
        yield OpenObject(self.objects[name][0], once(self.objects[name][1]))

    async def write(
        self, _: str, name: str, chunks: AsyncIterable[bytes], metadata: object
    ) -> None:
        data, now_s = b"".join([chunk async for chunk in chunks]), trio.current_time()
        about = StoredObject(
            name=name, size_bytes=len(data), etag="", content_type=BINARY, modified_s=now_s
        )
        self.objects[name] = about, data
        await self._travel()

    async def delete(self, _: str, name: str) -> None:
        self.objects.pop(name, None)
        await self._travel()

    async def list(self, _: str, *, prefix: str, after: str) -> Sequence[StoredObject]:
        await self._travel()
        names = sorted(name for name in self.objects if name.startswith(prefix) and name > after)
        return [self.objects[name][0] for name in names]


@dataclass(frozen=True, slots=True)
class _Source:
    export: Export

    async def read(self, offset: int, size_bytes: int) -> memoryview:
        return await self.export.read(offset, size_bytes)

    async def extents(self, offset: int, size_bytes: int) -> Sequence[Extent]:
        return await self.export.extents(offset, size_bytes, 1)


class _Sink(bytearray):
    async def write(self, offset: int, data: bytes) -> None:
        self[offset : offset + len(data)] = data

    async def flush(self) -> None:
        await trio.lowlevel.checkpoint()


class BackupOperator:
    """Works through any machine. Its first backups may have the format of 0.3.0."""

    def __init__(self, stage: Stage, server: Server) -> None:
        self._stage = stage
        self._key = server.key
        self._container = _Container(stage.fleet)
        self._uses_patches = False
        self._contents: dict[str, bytes] = {}  # also of interrupted backups, which may exist
        self._acknowledged: set[str] = set()

    @property
    def _backups(self) -> Backups:
        account, world = cast("Account", self._container), self._stage.fleet.world
        keys = DataKeys(world.random, lambda: [SECRET])
        return Backups(account, world, is_alone=True, uses_patches=self._uses_patches, keys=keys)

    async def run(self, steps: int) -> None:
        """Create this many backups, and forget some."""
        stage = self._stage
        for _ in range(steps):
            await trio.sleep(stage.fleet.world.random.random() * REST_S_MAX)
            self._uses_patches |= stage.pick((True, True, False))
            with suppress(*ERRORS):
                await stage.do("back up", stage.pick(stage.fleet.alive), self._back_up)
                if len(self._acknowledged) > 1 and stage.pick((True, False)):
                    await stage.do("forget", stage.pick(stage.fleet.alive), self._forget)

    async def _back_up(self, process: Process) -> None:
        name, volumes = f"b{next(self._stage.numbers)}", process.volumes
        register = await volumes.clone(self._key, None, f"{SCRATCH_POOL}/{name}")
        clone = register.key
        attachment = await volumes.attach(clone, "backup", is_read_only=True)
        stamps = await volumes.stamps(clone, CHUNK_BYTES, range(1))
        async with process.exports.open(f"{clone}:{attachment.token}") as export:
            size_bytes = export.size_bytes
            self._contents[name] = bytes(await export.read(0, size_bytes))
            await self._backups.make(
                name,
                _Source(export),
                size_bytes,
                volume="v",
                stamps=stamps,
                is_encrypted=bool(register.encryption),
            )
        self._acknowledged.add(name)
        await volumes.detach(clone, "backup")
        await volumes.delete(clone)

    async def _forget(self, _: Process) -> None:
        self._acknowledged.remove(name := self._stage.pick(sorted(self._acknowledged)))
        await self._backups.remove(name)

    async def verify(self) -> None:
        """After the faults: restore and forget each backup, parents first."""
        backups = self._backups
        for name, content in self._contents.items():
            if name in self._acknowledged or await backups.exists(name):
                try:
                    await backups.restore(await backups.get(name), sink := _Sink(len(content)))
                except OperatorError as error:
                    raise ViolationError(f"backup {name} cannot be restored: {error}") from error
                if bytes(sink) != content:
                    raise ViolationError(f"backup {name} restores wrong data")
            await backups.remove(name)
        if left := sorted(self._container.objects):
            raise ViolationError(f"all backups are forgotten, but {left[0]} is left")
