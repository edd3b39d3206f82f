"""Control as an agent sees it: documents that a test changes, and the agent's last report."""

import os
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import trio

from atoll.bus import Message
from atoll.bus.memory import MemoryBus
from atoll.failures import UnavailableError
from atoll.world import World
from compute.agent.agent import Agent
from compute.agent.listener import HostListener
from compute.agent.steps import TakeTap
from compute.agent.sync import DesiredState
from compute.driver.interface import Driver, Phase
from compute.protocol.desired_state import CHANGED, CONTROL, Document, Guest, dump
from compute.protocol.reports import Report
from compute.protocol.reports import parse as parse_report
from tests.compute.rigs import CLOUD, Tap

HOST = "host1"


async def no_tap(_port_id: str) -> Tap:
    """Hand out a tap that leads nowhere."""
    return Tap(os.open("/dev/null", os.O_RDWR))


class Control:
    """What an agent follows."""

    def __init__(self, world: World) -> None:
        self.bus = MemoryBus(world, 100, message_life_s=600)
        self.epoch = 1
        self.reports: list[Report] = []
        self.is_there = True
        self._documents: dict[str, Document] = {}
        self._revision = 0
        self._reported = trio.Event()

    async def want(self, *guests: Guest) -> None:
        """Want guests to be so from now on."""
        for guest in guests:
            self._write(guest.id, guest)
        await self.bus.notify(CHANGED, {"hosts": [HOST]})

    async def end(self, guest_id: str) -> None:
        """Want a guest to be gone for good."""
        self._write(guest_id, None)
        await self.bus.notify(CHANGED, {"hosts": [HOST]})

    def restore(self) -> None:
        """Go back to a copy that knows of no guest."""
        self.epoch += 1
        self._documents.clear()

    async def told(self, is_so: Callable[[Report], bool], deadline_s: float = 300) -> Report:
        """Return the first report from now on that says so."""
        seen = len(self.reports)
        with trio.fail_after(deadline_s):
            while True:
                for report in self.reports[seen:]:
                    if is_so(report):
                        return report
                seen = len(self.reports)
                await self._reported.wait()

    async def phase(self, guest: Guest, phase: Phase | None) -> Report:
        """Return the report that says where a guest stands; None is nowhere."""

        def is_so(report: Report) -> bool:
            found = report.guests.get(guest.id)
            return (found and found.phase) is phase

        return await self.told(is_so)

    async def serve(self, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Answer agents."""
        await self.bus.serve(CONTROL, self._answer, task_status=task_status)

    async def _answer(self, message: Message) -> dict[str, object]:
        report = parse_report(message.body)
        if not self.is_there:
            raise UnavailableError("Control is not there.")
        self.reports.append(report)
        self._reported.set()
        self._reported = trio.Event()
        since = report.revision if report.epoch == self.epoch else -1
        found = [one for one in self._documents.values() if one.revision > since]
        return {
            "epoch": self.epoch,
            "until": self._revision,
            "documents": [dump(replace(one, epoch=self.epoch)) for one in found],
            "more": False,
        }

    def _write(self, id_: str, guest: Guest | None) -> None:
        self._revision += 1
        self._documents[id_] = Document(
            cloud=CLOUD, epoch=self.epoch, revision=self._revision, id=id_, guest=guest
        )


@asynccontextmanager
async def agent(
    control: Control,
    driver: Driver,
    world: World,
    memory: Path,
    take_tap: TakeTap = no_tap,
    listener: HostListener | None = None,
) -> AsyncIterator[Agent]:
    """Have an agent look after a host until the end of the block."""
    following = DesiredState(CLOUD, control.bus, world.disk, memory)
    running = Agent(CLOUD, HOST, driver, take_tap, following, control.bus, listener)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(running.run)
        yield running
        nursery.cancel_scope.cancel()
