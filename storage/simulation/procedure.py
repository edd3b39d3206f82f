"""The base of activities in which an operator follows a how-to page, step by step.

A procedure starts under faults, and the end of the day interrupts whichever step is running. It
continues when the cluster has healed, and then it must finish. It pauses in between, because nights
skip time, which no running request could survive.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import trio

from atoll.errors import OperatorError
from atoll.world import DiskError
from atoll.world.interface import T
from storage.duties.failures import EXPECTED
from storage.node.running import Running
from storage.simulation.activity import Activity, RunContext
from storage.simulation.checker import ViolationError
from storage.simulation.cluster import Cluster
from storage.simulation.process import OperationCutError

DAY_S_MAX = 15.0
"""How long an unfinished procedure prolongs a day."""
FINISH_S_MAX = 200.0
RETRY_S = 1.0
FAILURES = (*EXPECTED, DiskError, OperatorError, OperationCutError)
"""The errors after which an operator repeats a step."""


class PendingError(OperatorError):
    """What the operator waits for has not happened yet."""


def day_of_procedures(run: RunContext) -> int:
    """Return the day on which all procedures of a run start, so that they overlap."""
    return int(run.draws("procedures are on the second day", 0.5))


class Procedure(Activity):
    """A procedure on one day of a run. Subclasses send all requests through `attempt`."""

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        self._day = day_of_procedures(run)
        self._day_s_max = DAY_S_MAX
        self._started = trio.Event()
        self._finished = trio.Event()
        self._resumed = trio.Event()
        self._resumed.set()
        self._steps: list[trio.CancelScope] = []
        self._last_note = ""

    async def set_up(self) -> None:
        """Create what the procedure starts from, without faults."""

    async def perform(self) -> None:
        """Carry out the procedure, and check its result."""

    async def prepare(self, day: int) -> None:
        """Call `set_up` before the day."""
        if day == self._day:
            await self._in_time(self.set_up)

    async def background(self) -> None:
        """Own the task of the procedure, which outlasts its day."""
        await self._started.wait()
        await self.perform()
        self._finished.set()

    async def work(self, day: int) -> None:
        """Start the procedure, and interrupt it if it takes too long."""
        if day != self._day:
            return
        self._started.set()
        with trio.move_on_after(self._day_s_max):
            await self._finished.wait()
        self._resumed = trio.Event()
        for step in self._steps:
            step.cancel()

    async def check_at_rest(self) -> None:
        """Let the procedure finish."""
        self._resumed.set()
        if self._started.is_set():
            await self._in_time(self._finished.wait)

    async def _in_time(self, step: Callable[[], Awaitable[object]]) -> None:
        with trio.move_on_after(FINISH_S_MAX):
            await step()
            return
        raise ViolationError(f"{type(self).__name__} cannot finish: {self._last_note}")

    async def attempt(self, step: Callable[[], Awaitable[T]]) -> T:
        """Run a step once; raises one of `FAILURES`."""
        while not self._resumed.is_set():
            await self._resumed.wait()
        with trio.CancelScope() as scope:
            self._steps.append(scope)
            try:
                return await step()
            finally:
                self._steps.remove(scope)
        raise OperationCutError("the operator interrupted it")

    async def insist(self, name: str, step: Callable[[], Awaitable[T]]) -> T:
        """Repeat a step until it succeeds."""
        self.note(name)
        while True:
            try:
                return await self.attempt(step)
            except FAILURES as error:
                self.note(f"{name}: {error!r}")
            await trio.sleep(RETRY_S)

    async def command(
        self, name: str, cluster: Cluster, command: Callable[[Running], Awaitable[T]]
    ) -> T:
        """Repeat a command, each time on any node, until it succeeds."""
        return await self.insist(name, lambda: cluster.any_worker().command(command))

    def note(self, event: str) -> None:
        """Write to the trace."""
        self._last_note = event
        self._run.note(type(self).__name__, event)
