"""Operators: one moves servers between machines, one makes copies and checks that they stay."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import TypeVar

import trio

from storage.simulation.checker import ViolationError
from storage.simulation.volumes.faults import PAUSE_S_MAX
from storage.simulation.volumes.guests import SECTORS_OF_A_BLOCK, Server, Session, Stage
from storage.simulation.volumes.history import SECTOR_BYTES, filled, values_in
from storage.simulation.volumes.machine import Process
from storage.volume.errors import ERRORS, EndedError, MissingError
from storage.volume.model import Mode
from storage.volume.segments.layout import number_of

REST_S_MAX = 0.3
T = TypeVar("T")


class Mover:
    """Migrates servers, and takes their volumes from machines that stand still."""

    def __init__(self, stage: Stage, servers: Sequence[Server]) -> None:
        self._stage = stage
        self._servers = servers
        self._random = stage.fleet.world.random

    async def run(self, steps: int) -> None:
        """Do so many things."""
        for _ in range(steps):
            await trio.sleep(self._random.random() * REST_S_MAX * 3)
            server = self._stage.pick(self._servers)
            with suppress(*ERRORS):
                move = self._migrate if self._random.random() < 0.6 else self._evacuate
                await move(server, await server.running())

    async def _migrate(self, server: Server, old: Session) -> None:
        stage, target = self._stage, self._stage.pick(self._stage.fleet.alive)
        async with server.lock:
            server.hosts.append(target)
            new = await server.attach(target, Mode.BESIDE)
            await stage.do("flush", old.machine, lambda on: self._flush(on, old))
            if server.session is not old:
                return
            server.session = new
        await trio.sleep(self._random.random() * REST_S_MAX * 3)
        await stage.fleet.changed.until(lambda: not old.requests)
        await stage.do("detach", target, lambda on: on.volumes.detach(server.key, old.name))

    async def _flush(self, process: Process, session: Session) -> None:
        async with process.exports.open(session.export) as export:
            await export.flush()

    async def _evacuate(self, server: Server, old: Session) -> None:
        """Start a server elsewhere, while its former self stays connected and goes on."""
        is_connected, is_replaced = trio.Event(), trio.Event()

        async def linger(process: Process) -> None:
            async with process.exports.open(old.export) as export:
                await export.read(0, SECTOR_BYTES)
                is_connected.set()
                await is_replaced.wait()
                with suppress(EndedError):
                    await export.read(0, SECTOR_BYTES)
                    raise ViolationError("a server reads a volume that was taken from it")
                await export.write([(0, filled(1, 0, SECTORS_OF_A_BLOCK))])
                raise ViolationError("a server writes to a volume that was taken from it")

        async def former_self() -> None:
            with suppress(*ERRORS):
                await self._stage.do("linger", old.machine, linger)
            is_connected.set()

        self._stage.fleet.nursery.start_soon(former_self)
        await is_connected.wait()
        if self._stage.faults.troubles.pause:
            self._stage.faults.pause(old.machine, PAUSE_S_MAX)
        server.stop()
        await server.running()
        is_replaced.set()


class Copier:
    """Makes snapshots and clones through any machine, and checks that they stay what they are."""

    def __init__(self, stage: Stage, servers: Sequence[Server]) -> None:
        self._stage = stage
        self._servers = servers
        self._kept: dict[str, list[set[int]]] = {}  # "KEY@SNAPSHOT", or the key of a clone

    async def _do(self, what: str, work: Callable[[Process], Awaitable[T]]) -> T:
        return await self._stage.do(what, self._stage.pick(self._stage.fleet.alive), work)

    async def run(self, steps: int) -> None:
        """Do so many things."""
        stage = self._stage
        of_servers = (self._snapshot, self._snapshot, self._clean, self._clean, self._flatten)
        of_kept = (self._check, self._delete, self._clone, self._clone, self._revert)
        for _ in range(steps):
            await trio.sleep(stage.fleet.world.random.random() * REST_S_MAX)
            with suppress(*ERRORS):
                if self._kept and stage.fleet.world.random.random() < 0.5:
                    await stage.pick(of_kept)(stage.pick(sorted(self._kept)))
                else:
                    await stage.pick(of_servers)(stage.pick(self._servers))

    async def look(self) -> None:
        """Check all copies, once there are no more troubles."""
        for name in sorted(self._kept):
            await self._check(name)

    async def _clean(self, server: Server) -> None:
        async def work(process: Process) -> None:
            register = await process.volumes.catalog.named(server.key)
            await process.volumes.cleaner.close(register)
            if self._stage.pick((True, False)):  # wrong counts must free nothing
                garbage = process.volumes.cleaner.liveness.families[register.family].garbage
                garbage.set_sizes(dict.fromkeys(map(number_of, self._stage.fleet.segments), 1))
            walks = self._stage.pick((True, False, False, False))
            with suppress(*ERRORS):  # other nodes may take pages away meanwhile
                await process.volumes.cleaner.clean(register.family, 1, walks=walks)

        await self._do("clean", work)

    async def _flatten(self, server: Server) -> None:
        await self._do("flatten", lambda on: on.volumes.flatten(server.key))

    async def _snapshot(self, server: Server) -> None:
        """Keep a state, as a snapshot or a clone: each sector has a value that it had meanwhile."""
        name, may_end = f"s{next(self._stage.numbers)}", self._stage.may_end
        oldest = [(one, one.lasting if may_end else one.told) for one in server.sectors]
        kept = server.key + self._stage.pick("@@.") + name
        if "@" in kept:
            await self._do("snapshot", lambda on: on.volumes.snapshot(server.key, name))
        else:
            await self._do("clone", lambda on: on.volumes.clone(server.key, None, kept))
        self._kept[kept] = [set(one.values[index:]) for one, index in oldest]

    async def _check(self, name: str) -> None:
        async def work(process: Process) -> list[int]:
            export = name
            if "@" not in name:
                made = await process.volumes.attach(
                    name, "check", Mode.TAKE_OVER, is_read_only=True
                )
                export = f"{name}:{made.token}"
            async with process.exports.open(export) as found:
                return values_in(await found.read(0, found.size_bytes))

        try:
            values = await self._do("read a copy", work)
        except MissingError as error:
            raise ViolationError(f"{name} is gone: {error}") from error
        for number, (value, allowed) in enumerate(zip(values, self._kept[name], strict=True)):
            if value not in allowed:
                raise ViolationError(f"sector {number} of {name} is {value}, not of {allowed}")
        self._kept[name] = [{value} for value in values]  # it never changes again

    async def _delete(self, name: str) -> None:
        del self._kept[name]
        key, _, snapshot = name.partition("@")
        if snapshot:
            await self._do("delete", lambda on: on.volumes.delete_snapshot(key, snapshot))
        else:
            await self._do("detach", lambda on: on.volumes.detach(key, "check"))
            await self._do("delete", lambda on: on.volumes.delete(key))

    async def _clone(self, name: str) -> None:
        """Clone a copy and change the clone. Often its source goes then."""
        key, _, snapshot = name.partition("@")
        value, part = next(self._stage.numbers), SECTORS_OF_A_BLOCK
        clone = f"{key}.{value}"

        async def work(process: Process) -> None:
            await process.volumes.clone(key, snapshot or None, clone)
            made = await process.volumes.attach(clone, "change")
            async with process.exports.open(f"{clone}:{made.token}") as export:
                await export.clear(0, 2 * part * SECTOR_BYTES)
                await export.write([(0, filled(value, 0, part))])
                await export.flush()
            await process.volumes.detach(clone, "change")

        await self._do("clone", work)
        self._kept[clone] = [{value}] * part + [{0}] * part + self._kept[name][2 * part :]
        if self._stage.pick((True, False)):
            await self._delete(name)

    async def _revert(self, name: str) -> None:
        """Have a clone be as another copy of its family is."""
        key, _, snapshot = name.partition("@")
        family = key.partition(".")[0] + "."
        if clones := [one for one in self._kept if one.startswith(family) and one != name]:
            clone = self._stage.pick(clones)
            del self._kept[clone]
            await self._do("detach", lambda on: on.volumes.detach(clone, "check"))
            await self._do("revert", lambda on: on.volumes.revert(clone, snapshot or None, key))
            self._kept[clone] = self._kept[name]
