"""A guest that moves runs on one host at most, however its migration ends."""

import math
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager
from dataclasses import replace
from pathlib import Path

import pytest
import trio

from atoll.world import real_world
from compute.agent.agent import Agent
from compute.agent.listener import HostListener
from compute.driver.interface import Phase
from compute.protocol.desired_state import Disk, Guest, Migration
from tests.compute.controls import Control, agent
from tests.compute.rigs import guest, new_id
from tests.compute.simulated_driver import SimulatedDriver

pytestmark = pytest.mark.slow
DISK = Disk(id=new_id(), uri="nbd+unix:///root?socket=/none")
GUEST = guest(DISK)


class Host(Control):
    """A simulated host, and what control tells it."""

    def __init__(self, path: Path) -> None:
        super().__init__(real_world())
        self.driver, self.path = SimulatedDriver(), path

    def agent(self) -> AbstractAsyncContextManager[Agent]:
        listener = HostListener(real_world(), str(self.path))
        return agent(
            self, self.driver, listener.world, self.path.with_suffix(".epoch"), listener=listener
        )

    async def failure(self) -> str:
        report = await self.told(lambda report: bool(report.failed_migrations))
        return " ".join(report.failed_migrations.values())


@pytest.fixture
async def source(tmp_path: Path, nursery: trio.Nursery) -> AsyncIterator[Host]:
    host = Host(tmp_path / "source")
    await nursery.start(host.serve)
    async with host.agent():
        await host.want(GUEST)
        await host.phase(GUEST, Phase.RUNNING)
        yield host


@pytest.fixture
async def destination(tmp_path: Path, nursery: trio.Nursery) -> Host:
    host = Host(tmp_path / "destination")
    await nursery.start(host.serve)
    return host


async def begin(source: Host, destination: Host) -> Guest:
    """Tell both hosts of a new migration, the source first; return what that was told."""
    if not destination.reports:
        await destination.told(bool)
    migration = Migration(id=new_id(), key=real_world().random.randbytes(32).hex())
    leaving = replace(GUEST, migration=replace(migration, destination=str(destination.path)))
    await source.want(leaving)
    await destination.want(replace(GUEST, migration=migration))
    return leaving


async def test_it_runs_again_only_when_control_says_where(source: Host, destination: Host) -> None:
    async with destination.agent():
        await begin(source, destination)
        await destination.phase(GUEST, Phase.ARRIVED)
    async with destination.agent():
        await destination.phase(GUEST, Phase.ARRIVED)
        assert (await source.driver.find())[GUEST.id].phase is Phase.SENT
        await destination.want(GUEST)
        await destination.phase(GUEST, Phase.RUNNING)


async def test_what_an_earlier_migration_left_is_not_taken(source: Host, destination: Host) -> None:
    async with destination.agent():
        await begin(source, destination)
        await destination.phase(GUEST, Phase.ARRIVED)
        await source.want(GUEST)
        await source.phase(GUEST, Phase.RUNNING)
        source.driver.send_s = math.inf
        leaving = await begin(source, destination)
        await destination.phase(GUEST, Phase.ARRIVING)
        await source.want(replace(leaving, migration=replace(leaving.migration, is_forced=True)))
        report = await destination.phase(GUEST, Phase.ARRIVED)
        assert report.guests[GUEST.id].migration_id == leaving.migration.id


async def test_a_destination_says_why_it_cannot(source: Host, destination: Host) -> None:
    destination.driver.lost_disks.add(DISK.uri)
    async with destination.agent():
        await begin(source, destination)
        assert DISK.uri in await destination.failure()
        await destination.end(GUEST.id)
        await destination.told(lambda report: not (report.guests or report.failed_migrations))


async def test_a_guest_that_dies_on_its_way_waits(source: Host, destination: Host) -> None:
    source.driver.send_s = math.inf
    async with destination.agent():
        await begin(source, destination)
        await source.told(lambda report: report.guests[GUEST.id].progress is not None)
        source.driver.crash(GUEST.id)
        assert await source.failure() == "it is switched off"
        await source.phase(GUEST, Phase.DEAD)
        await source.want(GUEST)
        await source.phase(GUEST, Phase.RUNNING)
