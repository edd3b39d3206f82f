"""Guests that read and write, and repeat a request whose server died, as QEMU does."""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from typing import TypeVar

import trio

from native.volume import BLOCK_BYTES
from storage.simulation.checker import ViolationError
from storage.simulation.volumes.faults import Faults
from storage.simulation.volumes.history import SECTOR_BYTES, Sector, filled, values_in
from storage.simulation.volumes.machine import Fleet, Machine, Process
from storage.volume.errors import (
    ERRORS,
    DamagedError,
    EndedError,
    InUseError,
    NoRoomError,
    UnreachableError,
)
from storage.volume.export import Export
from storage.volume.model import Mode

SECTORS_OF_A_BLOCK = BLOCK_BYTES // SECTOR_BYTES
WRITE_SECTORS_MAX = 5 * SECTORS_OF_A_BLOCK
PAUSE_S_MAX = 0.05
RETRY_S = 0.3
T = TypeVar("T")


class LostError(Exception):
    """The only disk lost something, and the volume says so."""


@dataclass(slots=True)
class Stage:
    """What all users of a run share.

    Attributes:
        outcomes: how often each operation had each outcome.
        events: everything that happened.
        numbers: for values and names that are never the same.
        may_end: whether troubles may end attachments.
    """

    fleet: Fleet
    faults: Faults
    outcomes: Counter[str]
    events: list[str]
    numbers: Iterator[int] = field(default_factory=lambda: count(2))
    may_end: bool = False

    def pick(self, some: Sequence[T]) -> T:
        """Return any."""
        return some[self.fleet.world.random.randrange(len(some))]

    async def do(self, what: str, machine: Machine, work: Callable[[Process], Awaitable[T]]) -> T:
        """Have a machine do something, and count how it ends."""
        outcome = "done"
        try:
            return await machine.call(work)
        except ERRORS as error:
            outcome = type(error).__name__
            if isinstance(error, DamagedError):
                if self.faults.may_lose_data:
                    raise LostError from error
                raise ViolationError(f"{what}: good data is said to be lost: {error}") from error
            raise
        finally:
            self.outcomes[f"{what}: {outcome}"] += 1
            self.events.append(f"{trio.current_time():.6f} {machine.site.node} {what}: {outcome}")


@dataclass(slots=True, eq=False)
class Session:
    """An attachment, and how many requests are under way on it."""

    machine: Machine
    name: str
    export: str
    requests: int = 0


class Server:
    """A virtual machine with one volume, which its guests share.

    Attributes:
        sectors: what each may hold.
        session: by which it has the volume; None while it is off.
        hosts: the machines that it runs on.
        life: how often it was started anew, and may have lost what was not flushed.
        lock: held by who changes the session.
    """

    def __init__(self, stage: Stage, key: str, sectors: int) -> None:
        self.key = key
        self.sectors = [Sector() for _ in range(sectors)]
        self.session: Session | None = None
        self.hosts: list[Machine] = []
        self.life = 0
        self.lock = trio.Lock()
        self._stage = stage

    def reset(self) -> None:
        """Allow again what was there at the last flush, or any time later."""
        self.life += 1
        for sector in self.sectors:
            sector.told = sector.lasting

    def stop(self) -> None:
        """Be off."""
        self.session = None
        self.reset()

    async def attach(self, machine: Machine, mode: Mode) -> Session:
        """Return a new attachment."""
        name = f"a{next(self._stage.numbers)}"
        made = await self._stage.do(
            mode, machine, lambda on: on.volumes.attach(self.key, name, mode)
        )
        return Session(machine, name, f"{self.key}:{made.token}")

    async def running(self) -> Session:
        """Return the session; if there is none, take the volume over on any machine."""
        while self.session is None:
            async with self.lock:
                if self.session is None:
                    machines = self._stage.fleet.alive
                    self.hosts = [
                        self._stage.pick([one for one in machines if one.is_up] or machines)
                    ]
                    try:
                        self.session = await self.attach(self.hosts[0], Mode.TAKE_OVER)
                    except (UnreachableError, InUseError, NoRoomError):  # a recovery needs space
                        await trio.sleep(RETRY_S)
        return self.session


class Guest:
    """A program that has a part of a server's volume to itself."""

    def __init__(self, stage: Stage, server: Server, sectors: range) -> None:
        self._stage = stage
        self._server = server
        self._sectors = sectors
        self._random = stage.fleet.world.random

    async def run(self, steps: int) -> None:
        """Do so many things, whatever happens."""
        for _ in range(steps):
            await trio.sleep(self._random.random() * PAUSE_S_MAX)
            draw, sectors = self._random.random(), self._some_sectors()
            if draw < 0.45:
                await self._do("write", partial(self._write, sectors, next(self._stage.numbers)))
            elif draw < 0.55:
                await self._do("clear", partial(self._write, sectors, 0))
            if 0.35 < draw < 0.5 or 0.55 < draw < 0.7:
                await self._do("flush", self._flush)
            elif draw >= 0.7:
                await self._do("read", partial(self._read, sectors))

    async def look(self) -> None:
        """Read everything that it may have written."""
        while not await self._do("read", partial(self._read, self._sectors)):
            pass

    def _some_sectors(self) -> range:
        """Return some of its sectors, often whole blocks."""
        start = self._random.randrange(len(self._sectors))
        length = 1 + self._random.randrange(WRITE_SECTORS_MAX)
        if self._random.random() < 0.7:
            start -= start % SECTORS_OF_A_BLOCK
            length += -length % SECTORS_OF_A_BLOCK
        return self._sectors[start : start + length]

    async def _do(self, what: str, work: Callable[[Export, int], Awaitable[None]]) -> bool:
        """Make a request until it is answered; return whether it succeeded."""
        server, session = self._server, await self._server.running()
        life = server.life

        async def request(process: Process) -> None:
            async with process.exports.open(session.export) as export:
                await work(export, server.life if server.session is session else life)

        session.requests += 1
        try:
            while True:
                with suppress(UnreachableError):
                    await self._stage.do(what, session.machine, request)
                    return True
                await trio.sleep(RETRY_S)
        except NoRoomError:
            await trio.sleep(RETRY_S)
        except EndedError as error:
            if server.session is session:
                if not self._stage.may_end:
                    raise ViolationError("an attachment ended, though nothing was lost") from error
                server.stop()
        finally:
            session.requests -= 1
            self._stage.fleet.changed.notify()
        return False

    async def _write(self, numbers: range, value: int, export: Export, life: int) -> None:
        sectors, offset = (
            [self._server.sectors[one] for one in numbers],
            numbers.start * SECTOR_BYTES,
        )
        for sector in sectors:
            sector.values.append(value)
        if value:
            await export.write([(offset, filled(value, numbers.start, len(sectors)))])
        else:
            await export.clear(offset, len(sectors) * SECTOR_BYTES)
        for sector in sectors if life == self._server.life else ():
            sector.told = len(sector.values) - 1

    async def _flush(self, export: Export, life: int) -> None:
        """Flush, which covers what other guests were told, too, however late the answer comes."""
        told = [(one, one.told) for one in self._server.sectors if life == self._server.life]
        await export.flush()
        for sector, index in told:
            sector.lasting = max(sector.lasting, index)
            sector.told = max(sector.told, index)

    async def _read(self, numbers: range, export: Export, life: int) -> None:
        data = await export.read(numbers.start * SECTOR_BYTES, len(numbers) * SECTOR_BYTES)
        if life == self._server.life:
            for number, value in zip(numbers, values_in(data, numbers.start), strict=True):
                self._server.sectors[number].read(value)
