"""A simulated process: it runs the real code, and can die between any two steps."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextvars import copy_context
from pathlib import Path
from typing import Protocol

import trio

from atoll.world import Random, World
from atoll.world.interface import T
from atoll.world.simulated import MemoryDisk, SimulatedClock
from storage.simulation.network import Host, Internet, ProcessNetwork
from storage.simulation.scheduler import owner
from storage.simulation.seeded import current_scheduler


class ProcessDiedError(BaseException):
    """The process is dead: all that it does next raises this, and none of its code catches it."""


class OperationCutError(Exception):
    """The process died during an operation, or the client hung up: the outcome is unknown."""


class Faults(Protocol):
    """Decides which faults happen at a step of a process.

    Attributes:
        is_quiet: whether no faults may happen.
    """

    is_quiet: bool

    def step(self, process: Process, operation: str, path: Path) -> None:
        """Return normally, or make a disk operation fail, or kill the process."""

    def pause_s(self, process: Process) -> float:
        """Return how long blocking work takes."""


class Process:
    """A process that runs until it is killed; then another one takes its place.

    Args:
        name: for the trace.
        device: number of the device that it writes; -1 if it writes none.
        internet: the network between the machines.
        host: its machine on the network.
        faults: decides what goes wrong.
        see: returns the machine's disk; its argument is called before each disk operation.

    Attributes:
        world: the process's access to everything outside.
        is_dead: whether it has died.
        died: is set when it dies.
        delay_s: how long slow devices delay the blocking work that is running.
        left_open: how many connections and files it had not closed when it ended normally.
    """

    def __init__(
        self,
        name: str,
        device: int,
        random: Random,
        internet: Internet,
        host: Host,
        faults: Faults,
        clock: SimulatedClock,
        see: Callable[[Callable[[str, Path], None]], MemoryDisk],
    ) -> None:
        self.name = name
        self.device = device
        self.is_dead = False
        self.delay_s = 0.0
        self.died = trio.Event()
        self._faults = faults
        self._scope = trio.CancelScope()
        self._nursery: trio.Nursery | None = None
        self._context = copy_context()
        self._context.run(owner.set, self)
        self._network = ProcessNetwork(internet, host, self.check)
        self._disk = see(self.step)
        self.left_open = (0, 0)
        self.world = World(clock, random, self._disk, self._network, _Threads(self, faults))

    def step(self, operation: str, path: Path) -> None:
        """Mark a point at which the process may die or the disk may fail."""
        self.check()
        self._faults.step(self, operation, path)

    def check(self) -> None:
        """Raise an error if the process is dead."""
        if self.is_dead:
            raise ProcessDiedError(self.name)

    def die(self, *, with_machine: bool = False) -> None:
        """Die at once: everything that runs in the process is cut off where it is."""
        if not self.is_dead:
            self.is_dead = True
            self.died.set()
            self._network.die(with_machine=with_machine)
            self._scope.cancel()
            current_scheduler().resume(self)

    async def run(self, main: Callable[[], Awaitable[object]]) -> None:
        """Run a role until it ends or the process dies."""
        ended = trio.Event()

        async def live() -> None:
            try:
                with self._scope:
                    async with trio.open_nursery() as self._nursery:
                        await main()
                        self.left_open = len(self._network.streams), self._disk.open_files
                        self._nursery.cancel_scope.cancel()
            except (Exception, BaseExceptionGroup, ProcessDiedError):
                if not self.is_dead:
                    raise
            finally:
                self.die()
                ended.set()

        async with trio.open_nursery() as nursery:
            self._context.run(nursery.start_soon, live)

    async def ask(self, work: Callable[[], Awaitable[T]]) -> T:
        """Run a function in the process, for a caller outside of it.

        On cancel: the function is cancelled, too; its outcome is unknown.

        Raises:
            ConnectionRefusedError: the process is not running.
            OperationCutError: it died during the call.
        """
        if self.is_dead or self._nursery is None:
            raise ConnectionRefusedError(f"{self.name} is not there")
        results: list[T] = []
        errors: list[Exception] = []
        scope, ended = trio.CancelScope(), trio.Event()

        async def do() -> None:
            try:
                with scope:
                    results.append(await work())
            except Exception as error:
                errors.append(error)
            finally:
                ended.set()

        self._context.run(self._nursery.start_soon, do)
        try:
            await ended.wait()
        finally:
            scope.cancel()
        if errors and not self.is_dead:
            raise errors[0]
        if not results or self.is_dead:
            raise OperationCutError(f"{self.name} died")
        return results[0]


class _Threads:
    """Runs blocking work: it takes time, and a death comes before or after it, never within."""

    def __init__(self, process: Process, faults: Faults) -> None:
        self._process = process
        self._faults = faults

    async def run(self, work: Callable[..., T], *arguments: object) -> T:
        """Do the work after a delay, and return after another delay."""
        return await self._run(work, arguments, is_shielded=True)

    async def run_apart(self, work: Callable[..., T], *arguments: object) -> T:
        """Like `run`, but the caller may stop waiting for a slow device."""
        return await self._run(work, arguments, is_shielded=False)

    async def _run(
        self, work: Callable[..., T], arguments: tuple[object, ...], *, is_shielded: bool
    ) -> T:
        await trio.lowlevel.checkpoint_if_cancelled()
        await self._pause()
        self._process.delay_s = 0.0
        result = work(*arguments)
        if delay_s := self._process.delay_s:
            with trio.CancelScope(shield=is_shielded, deadline=trio.current_time() + delay_s):
                await self._process.died.wait()
            self._process.check()
        if not self._faults.is_quiet:  # otherwise nobody can die here
            await self._pause()
        return result

    def limited(self, _threads_max: int) -> _Threads:
        """Return this object, because the number of threads is not limited here."""
        return self

    async def _pause(self) -> None:
        pause_s = self._faults.pause_s(self._process)
        if pause_s:
            with trio.CancelScope(shield=True, deadline=trio.current_time() + pause_s):
                await self._process.died.wait()
        else:
            await trio.lowlevel.cancel_shielded_checkpoint()
        self._process.check()
