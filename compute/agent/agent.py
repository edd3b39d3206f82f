"""Makes the guests of a host as control wants them, and tells how they are.

Each look finds how the guests are, tells control, hears what is wanted, and begins what follows
from the two. Nothing is begun that control did not want at that moment: a guest that waits for its
first `Resume` may have been given to another host meanwhile.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace

import trio

from atoll.agent import liveness
from atoll.agent.loop import SyncLoop
from atoll.bus import Bus
from atoll.failures import Failure
from atoll.log import get_logger
from compute.agent.listener import Door
from compute.agent.live_migration import Moves
from compute.agent.plan import CutPower, Forget, PressPower, Step, Suspend, Unplug, plan
from compute.agent.rpc import Answers
from compute.agent.steps import Steps, TakeTap
from compute.agent.sync import Following, Wish
from compute.driver.interface import Driver, DriverError, Found, Phase
from compute.protocol.desired_state import CHANGED
from compute.protocol.reports import Report

REPEAT_S = 1.0
"""After which a guest is asked again for what it has not done yet."""
STABLE_S = 60.0
"""A guest that ran so long is started again at once when it ends."""
REST_S_MAX = 60.0
RETRY_S_MAX = 8.0
"""After a step that failed: the disk or port that it lacked may be back at any moment."""

log = get_logger()


@dataclass(slots=True, eq=False)
class _Case:
    """What the agent remembers of a guest.

    Attributes:
        revision: of the document that all this is about.
        is_busy: whether steps are being carried out.
        there_since: when it was started, or first seen; None where it is not there, or need not be.
        failures: in a row.
        rests_until: when it is tried again.
        problem: what went wrong last.
    """

    revision: int
    is_busy: bool = False
    there_since: float | None = None
    failures: int = 0
    rests_until: float = 0.0
    problem: str = ""

    def note(self, found: Found | None) -> None:
        """Take in how the guest is: one that ended by itself has failed."""
        now = trio.current_time()
        if found is not None and found.phase not in (Phase.DEAD, Phase.SAVED):
            self.there_since = self.there_since or now
        elif self.there_since is not None:
            if now - self.there_since >= STABLE_S:
                self.failures = 0
            self.there_since = None
            self.fail(found.reason if found and found.reason else "its process ended")

    def fail(self, reason: str, rest_s_max: float = REST_S_MAX) -> None:
        """Try again later: at once the first time, then after a pause that doubles."""
        rest_s = min(2**self.failures, rest_s_max) if self.failures else 0
        self.rests_until = trio.current_time() + rest_s
        self.failures += 1
        self.problem = reason


class Agent:
    """Looks after the guests of one host."""

    def __init__(
        self,
        cloud: str,
        name: str,
        driver: Driver,
        take_tap: TakeTap,
        following: Following,
        bus: Bus,
        door: Door | None = None,
    ) -> None:
        """Know nothing yet.

        Args:
            cloud: that the host belongs to.
            driver: runs its guests.
            take_tap: has the taps of their ports.
            following: knows what is wanted.
            bus: leads to control.
            door: for consoles and live migrations; without it there are none.
        """
        self._cloud = cloud
        self._name = name
        self._driver = driver
        self._door = door
        self._steps = Steps(cloud, driver, take_tap, bus)
        self._loop = SyncLoop(bus, name, group=f"compute.{name}", topic=CHANGED)
        self._moves = Moves(driver, self._steps, door, self._loop.wake)
        self._following = following
        self._bus = bus
        self._cases: dict[str, _Case] = {}
        self._found: Mapping[str, Found] = {}
        self._looking = trio.Lock()

    async def run(self) -> None:
        """Look after guests for ever. On cancel: they go on as they are."""
        async with trio.open_nursery() as nursery:
            if self._door:
                await nursery.start(self._door.serve)
            answers = Answers(self._driver, self._door, lambda id_: id_ in self._found, nursery)
            await nursery.start(self._bus.serve, f"compute.{self._name}", answers.answer)
            await nursery.start(self._loop.listen)

            async def sync(_was_woken: bool) -> float:
                async with self._looking:
                    return await self._look(nursery)

            await self._loop.run(sync, local_change=self._driver.changed)

    @asynccontextmanager
    async def resting(self) -> AsyncIterator[None]:
        """Begin nothing until the end of the block. Reports go on: a silent host is evacuated."""
        async with self._looking, trio.open_nursery() as nursery:
            self._loop.wake()
            nursery.start_soon(self._report_stopping)
            yield
            nursery.cancel_scope.cancel()

    async def _report_stopping(self) -> None:
        """Report for ever. Control would take a guest that has halted for one that wants to."""
        while True:
            self._found = {
                id_: replace(found, phase=Phase.DEAD) if found.phase is Phase.HALTED else found
                for id_, found in (await self._driver.find()).items()
            }
            await self._following.ask(await self._report(is_stopping=True))
            await trio.sleep(REPEAT_S)

    def status(self) -> Mapping[str, object]:
        """Return how things stand, for `atoll status`."""
        running = sum(found.phase is Phase.RUNNING for found in self._found.values())
        unknown = len(self._found.keys() - self._following.wishes.keys())
        problems = {id_: case.problem for id_, case in self._cases.items() if case.problem}
        return {
            "guests": len(self._found),
            "running": running,
            **({"unknown": unknown} if unknown else {}),
            **({"problems": problems} if problems else {}),
        }

    async def _look(self, nursery: trio.Nursery) -> float:
        """Begin what is to be done; return after how long to look again, whatever happens."""
        # What is found of these may be out of date by the time that control has answered.
        busy = self._moves.busy() | {id_ for id_, case in self._cases.items() if case.is_busy}
        self._found = await self._driver.find()
        if not await self._following.ask(await self._report()):
            return REPEAT_S
        delay_s = liveness.COMPUTE.report_s
        for id_, wish in list(self._following.wishes.items()):
            self._moves.steer(id_, wish.guest, nursery)
            delay_s = min(delay_s, REPEAT_S if id_ in busy else self._tend(id_, wish, nursery))
        return delay_s

    def _tend(self, guest_id: str, wish: Wish, nursery: trio.Nursery) -> float:
        """Begin what is to be done for one guest; return after how long to look at it again."""
        found, case = self._found.get(guest_id), self._cases.get(guest_id)
        if wish.guest is None and found is None:
            self._following.wishes.pop(guest_id)
            self._cases.pop(guest_id, None)
            return liveness.COMPUTE.report_s
        if case is None or case.revision != wish.revision:
            case = self._cases[guest_id] = _Case(wish.revision)
        if found is not None and not self._is_ours(found):
            case.problem = "what runs in its place was not started by this cloud"
            return liveness.COMPUTE.report_s
        if wish.guest and found:
            self._steps.grant_disks(wish.guest)
        if wish.guest and wish.guest.migration:
            self._moves.follow(wish.guest, wish.guest.migration, found, nursery)
            return REPEAT_S
        case.note(found)
        now = trio.current_time()
        if not (steps := plan(wish.guest, found, now - wish.since)):
            return liveness.COMPUTE.report_s
        if now < case.rests_until:
            return case.rests_until - now
        if found and found.phase is Phase.STALLED:  # it stalls again at once while its disk is away
            case.rests_until = now + REPEAT_S
        case.is_busy = True
        nursery.start_soon(self._carry_out, guest_id, case, steps)
        return REPEAT_S

    def _is_ours(self, found: Found) -> bool:
        """Return whether a guest may be changed. One whose start was broken off tells nothing."""
        is_unmarked = found.phase in (Phase.DEAD, Phase.STARTING) and not found.cloud
        return is_unmarked or found.cloud == self._cloud

    async def _report(self, *, is_stopping: bool = False) -> Report:
        host = replace(await self._driver.describe(), is_stopping=is_stopping)
        return Report(
            cloud=self._cloud,
            name=self._name,
            epoch=self._following.epoch.number,
            revision=self._following.revision,
            host=replace(host, address=self._door.address if self._door else ""),
            guests={id_: self._moves.told(id_, found) for id_, found in self._found.items()},
            failed_migrations=self._moves.failures(),
            problems={id_: case.problem for id_, case in self._cases.items() if case.problem},
        )

    async def _carry_out(self, guest_id: str, case: _Case, steps: list[Step]) -> None:
        """Do what was planned for a guest, and have the result looked at."""
        try:
            for step in steps:
                await self._steps.do(guest_id, step)
                if isinstance(step, CutPower | Forget | Suspend):
                    case.there_since = None
            case.problem = ""
        except (DriverError, Failure) as error:
            case.fail(str(error), RETRY_S_MAX)
            log.warning("a guest is not as it should be", guest=guest_id, reason=str(error))
        finally:
            case.is_busy = False
        if not all(isinstance(step, PressPower | Unplug) for step in steps):
            self._loop.wake()  # else the guest takes its time, and the driver says when it is done
