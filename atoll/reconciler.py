"""Background duties: each corrects differences between the wanted and the actual state.

    context.duties.add("expire_trusts", expire_trusts, interval_s=60)
    context.duties.trigger("expire_trusts")  # something has just changed

A duty has no input and may run at any time: the state that it finds determines what it does.
Every control process runs every duty, except that only their leader runs the exclusive ones.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import TypeAlias

import trio

from atoll.invariant import invariant
from atoll.log import get_logger
from atoll.world import World

Report: TypeAlias = Mapping[str, object]
"""What a run found and did, as counts for `atoll status`."""

STANDBY_S = 5.0
"""The least time between two checks whether this process has become the leader."""

log = get_logger()


async def _always() -> bool:
    await trio.lowlevel.checkpoint()
    return True


@dataclass(slots=True, eq=False)
class _Duty:
    """One duty and the outcome of its last run."""

    run_once: Callable[[], Awaitable[Report]]
    interval_s: float
    is_exclusive: bool
    wanted: trio.Event = field(default_factory=trio.Event)
    next_run_ended: trio.Event = field(default_factory=trio.Event)
    report: Report = field(default_factory=dict)
    ended_s: float | None = None
    failures: int = 0


class Duties:
    """Runs each duty at once, and then whenever it is triggered or its interval has passed."""

    def __init__(self, world: World, is_leader: Callable[[], Awaitable[bool]] = _always) -> None:
        """Start without duties. Those that `add` registers run once `run` is called."""
        self._world = world
        self._is_leader = is_leader
        self._nursery: trio.Nursery | None = None
        self._duties: dict[str, _Duty] = {}

    def add(
        self,
        name: str,
        run_once: Callable[[], Awaitable[Report]],
        *,
        interval_s: float,
        is_exclusive: bool = False,
    ) -> None:
        """Register a duty under a unique name."""
        invariant(name not in self._duties, "a duty has a name of its own", name=name)
        duty = self._duties[name] = _Duty(run_once, interval_s, is_exclusive)
        if self._nursery is not None:
            self._nursery.start_soon(self._run, name, duty)

    async def run(self) -> None:
        """Run all duties for ever. On cancel: the next run corrects what was left half done."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            for name, duty in self._duties.items():
                nursery.start_soon(self._run, name, duty)
            await trio.sleep_forever()

    def trigger(self, name: str) -> None:
        """Have a duty run now, or again after its current run."""
        self._duties[name].wanted.set()

    async def run_all(self) -> Mapping[str, Report] | None:
        """Have each duty run once more, in order; return their reports, or None if one failed."""
        for duty in list(self._duties.values()):
            duty.wanted.set()
            await duty.next_run_ended.wait()
            if duty.failures:
                return None
        return {name: duty.report for name, duty in self._duties.items()}

    def status(self) -> dict[str, object]:
        """Return each duty's last report, how long ago that was, and its failures in a row."""
        now_s = self._world.clock.monotonic_s()
        return {
            name: {
                **duty.report,
                "age_s": None if duty.ended_s is None else round(now_s - duty.ended_s),
                **({"failures": duty.failures} if duty.failures else {}),
            }
            for name, duty in self._duties.items()
        }

    async def _run(self, name: str, duty: _Duty) -> None:
        while True:
            duty.wanted = trio.Event()
            ended, duty.next_run_ended = duty.next_run_ended, trio.Event()
            pause_s = max(duty.interval_s, STANDBY_S) if duty.is_exclusive else duty.interval_s
            try:
                if duty.is_exclusive and not await self._is_leader():
                    duty.report = {"runs_elsewhere": True}
                else:
                    pause_s = duty.interval_s
                    duty.report = await duty.run_once()
                duty.failures = 0
            except Exception as error:
                duty.failures += 1
                if duty.failures.bit_count() == 1:  # ever more rarely, as an outage may last
                    log.error("a duty failed", error, duty=name, failures=duty.failures)
            duty.ended_s = self._world.clock.monotonic_s()
            ended.set()
            with trio.move_on_after(pause_s):
                await duty.wanted.wait()
