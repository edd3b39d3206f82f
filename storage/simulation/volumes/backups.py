"""An operator who backs up running servers, forgets any backup, and restores the others.

A backup or a removal may stall at any request, while the operator gives up on it and does the
opposite. There are no leases, as in Cinder, so only the fence protects the chunks.
"""

from __future__ import annotations

from collections.abc import (
    AsyncIterable,
    AsyncIterator,
    Awaitable,
    Callable,
    Iterator,
    Mapping,
    Sequence,
)
from contextlib import asynccontextmanager, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from itertools import count
from typing import cast

import trio

from atoll.errors import OperatorError
from atoll.failures import NotFoundError
from atoll.object_store import (
    BINARY,
    Account,
    Condition,
    ConditionError,
    OpenObject,
    StoredObject,
    once,
)
from storage.simulation.checker import ViolationError
from storage.simulation.volumes.guests import Server, Stage
from storage.simulation.volumes.machine import SECRET, Fleet, Process
from storage.volume.backups import CHUNK_BYTES, Backups, Source
from storage.volume.errors import ERRORS, UnreachableError
from storage.volume.export import Export, Extent
from storage.volume.keys import DataKeys
from storage.volume.model import SCRATCH_POOL

REST_S_MAX = 0.2
LATE_S_MAX = 2.0
STALL_CHANGES_MAX = 6


class _Container:
    """What backups use of an `Account`. A change may take effect although it fails.

    Attributes:
        stall: how many changes pass before one stalls, and what happens in the meantime.
    """

    def __init__(self, fleet: Fleet) -> None:
        self.objects: dict[str, tuple[StoredObject, bytes]] = {}
        self.stall: tuple[int, Callable[[], Awaitable[None]]] | None = None
        self._fleet = fleet
        self._write_ids = count()

    async def _travel(self) -> None:
        await trio.sleep(self._fleet.delay_s())
        if self._fleet.is_lost():
            raise UnreachableError("the store does not answer")

    async def _maybe_stall(self) -> None:
        if self.stall:
            changes, meanwhile = self.stall
            self.stall = (changes - 1, meanwhile) if changes else None
            if not changes:
                self._fleet.counts["stall"] += 1
                await meanwhile()

    def _current(self, name: str) -> StoredObject | None:
        return self.objects[name][0] if name in self.objects else None

    def _check(self, name: str, condition: Condition | None) -> None:
        if condition and not condition(self._current(name)):
            raise ConditionError(f"{name} does not meet the condition")

    @asynccontextmanager
    async def read(self, _: str, name: str) -> AsyncIterator[OpenObject]:
        await self._travel()
        if name not in self.objects:
            raise NotFoundError("object", name)
        yield OpenObject(self.objects[name][0], once(self.objects[name][1]))

    async def stat(self, _: str, name: str) -> StoredObject | None:
        await self._travel()
        return self._current(name)

    async def write(
        self,
        _: str,
        name: str,
        chunks: AsyncIterable[bytes],
        metadata: object = None,
        condition: Condition | None = None,
    ) -> StoredObject:
        data = b"".join([chunk async for chunk in chunks])
        await self._maybe_stall()
        self._check(name, condition)
        about = StoredObject(
            name=name,
            size_bytes=len(data),
            etag="",
            content_type=BINARY,
            modified_s=trio.current_time(),
            write_id=str(next(self._write_ids)),
        )
        self.objects[name] = about, data
        await self._travel()
        return about

    async def delete(self, _: str, name: str, condition: Condition | None = None) -> None:
        await self._maybe_stall()
        if self._fleet.is_lost():
            self._fleet.nursery.start_soon(self._delete_late, name, condition)
            raise UnreachableError("the store does not answer")
        self._check(name, condition)
        self.objects.pop(name, None)
        await self._travel()

    async def _delete_late(self, name: str, condition: Condition | None) -> None:
        await trio.sleep(self._fleet.world.random.random() * LATE_S_MAX)
        with suppress(ConditionError):
            self._check(name, condition)
            self.objects.pop(name, None)

    async def list(self, _: str, *, prefix: str, after: str) -> Sequence[StoredObject]:
        await self._travel()
        names = sorted(name for name in self.objects if name.startswith(prefix) and name > after)
        return [replace(self.objects[name][0], write_id="") for name in names]


@dataclass(frozen=True, slots=True)
class _Source:
    export: Export

    async def read(self, offset: int, size_bytes: int) -> memoryview:
        return await self.export.read(offset, size_bytes)

    async def extents(self, offset: int, size_bytes: int) -> Sequence[Extent]:
        return await self.export.extents(offset, size_bytes, 1)


class _Disk(bytearray):
    async def read(self, offset: int, size_bytes: int) -> bytes:
        return bytes(self[offset : offset + size_bytes])

    async def extents(self, _: int, size_bytes: int) -> Sequence[Extent]:
        return [Extent(size_bytes, False)]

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
        self._is_encrypted = False
        self._removals = 0
        self._contents: dict[str, bytes] = {}  # also of interrupted backups, which may exist
        self._acknowledged: set[str] = set()

    @property
    def _backups(self) -> Backups:
        account, world = cast("Account", self._container), self._stage.fleet.world
        keys = DataKeys(world.random, lambda: [SECRET])
        return Backups(
            account,
            world,
            is_alone=True,
            uses_patches=self._uses_patches,
            uses_fencing=True,
            keys=keys,
        )

    async def run(self, steps: int) -> None:
        """Create this many backups, and forget some."""
        stage = self._stage
        for _ in range(steps):
            await trio.sleep(stage.fleet.world.random.random() * REST_S_MAX)
            self._uses_patches |= stage.pick((True, True, False))
            with suppress(*ERRORS):
                await stage.do("back up", stage.pick(stage.fleet.alive), self._back_up)
                if len(self._acknowledged) > 0 and stage.pick((True, False)):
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
            self._is_encrypted = bool(register.encryption)
            may_forget = len(self._acknowledged) > 0 and self._stage.pick((True, False, False))
            with self._stalling(self._remove_any if may_forget else None):
                await self._make(name, _Source(export), stamps)
        await volumes.detach(clone, "backup")
        await volumes.delete(clone)

    async def _make(self, name: str, source: Source, stamps: Mapping[int, str]) -> None:
        removals, size_bytes = self._removals, len(self._contents[name])
        try:
            await self._backups.make(
                name, source, size_bytes, volume="v", stamps=stamps, is_encrypted=self._is_encrypted
            )
        except OperatorError:
            if self._removals == removals:  # only a removal may abort it
                raise
        else:
            self._acknowledged.add(name)

    async def _forget(self, _: Process) -> None:
        name = self._stage.pick(sorted(self._acknowledged))
        with self._stalling(partial(self._back_up_again, name)):
            await self._remove(name)

    async def _back_up_again(self, forgotten: str) -> None:
        """Back up the content of a forgotten backup, so that its garbage is worth reusing."""
        name = f"b{next(self._stage.numbers)}"
        self._contents[name] = self._contents[forgotten]
        await self._make(name, _Disk(self._contents[name]), {})

    async def _remove_any(self) -> None:
        await self._remove(self._stage.pick(sorted(self._acknowledged)))

    async def _remove(self, name: str) -> None:
        self._acknowledged.remove(name)
        self._removals += 1
        await self._backups.remove(name)

    @contextmanager
    def _stalling(self, meanwhile: Callable[[], Awaitable[None]] | None) -> Iterator[None]:
        """Stall one of the first changes of a command until `meanwhile` has run, if it is given."""
        if meanwhile:
            self._container.stall = self._stage.pick(range(STALL_CHANGES_MAX + 1)), meanwhile
        try:
            yield
        finally:
            self._container.stall = None

    async def verify(self) -> None:
        """After the faults: restore and forget each backup, parents first."""
        backups = self._backups
        for name, content in self._contents.items():
            if name in self._acknowledged or await backups.exists(name):
                try:
                    await backups.restore(await backups.get(name), sink := _Disk(len(content)))
                except OperatorError as error:
                    raise ViolationError(f"backup {name} cannot be restored: {error}") from error
                if bytes(sink) != content:
                    raise ViolationError(f"backup {name} restores wrong data")
            await backups.remove(name)
        if left := sorted(self._container.objects):
            raise ViolationError(f"all backups are forgotten, but {left[0]} is left")
