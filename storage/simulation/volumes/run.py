"""One run: guests work while machines have troubles; then all is quiet, and they read it all."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field, replace

import trio
from blake3 import blake3

from atoll.world.simulated import simulated_world
from storage.simulation.checker import ViolationError
from storage.simulation.run import explain
from storage.simulation.seeded import run_seeded
from storage.simulation.volumes.backups import BackupOperator
from storage.simulation.volumes.failover import OutsideGuest
from storage.simulation.volumes.faults import OPEN, Faults, draw_troubles
from storage.simulation.volumes.groups import GroupOperator
from storage.simulation.volumes.guests import SECTORS_OF_A_BLOCK, Guest, LostError, Server, Stage
from storage.simulation.volumes.history import SECTOR_BYTES, filled
from storage.simulation.volumes.lines import ModelLines
from storage.simulation.volumes.machine import COPIES, LAYOUT, Fleet, Machine
from storage.simulation.volumes.operators import Copier, Mover
from storage.volume.catalog.register import Copy, Phase
from storage.volume.errors import NoRoomError
from storage.volume.maintenance import ABANDONED_S
from storage.volume.model import Origin
from storage.volume.segments.layout import Layout

VOLUMES = 2
GUESTS_OF_A_VOLUME = 2
SECTORS_OF_A_GUEST = 12 * SECTORS_OF_A_BLOCK
NODES = (1, 3, 3, 4, 5)
SHORT_BLOCKS = 6
"""With odd seeds, logs begin with segments of this capacity."""
ADOPTED_SHARE_MIN = 0.1
"""Guests overwrite so much that hardly any segment would be adopted otherwise."""
LINES_SEED_MIN = 1000
"""From this seed on, half of the runs have native flushes. Planted bugs rely on lower seeds."""
DISK_SEGMENTS = (24, 400, 400)
RUN_S_MAX = 3600.0
SETTLING_S = 10.0
REPAIR_S_MAX = ABANDONED_S + 120


@dataclass(slots=True)
class VolumesReport:
    """The result of a run.

    Attributes:
        outcomes: how often each operation had each outcome.
        faults: how often each fault happened.
        violation: the promise that was broken; empty if there was none.
        events: everything that happened.
    """

    seed: int
    outcomes: Counter[str] = field(default_factory=Counter)
    faults: Counter[str] = field(default_factory=Counter)
    violation: str = ""
    events: list[str] = field(default_factory=list)

    @property
    def trace(self) -> str:
        """A hash of everything that happened, in order."""
        return blake3("\n".join(self.events).encode()).hexdigest()


def simulate_volumes(seed: int, steps: int, nodes: int | None = None) -> VolumesReport:
    """Run guests on volumes.

    Args:
        seed: decides everything else.
        steps: how much all guests do together.
        nodes: how many machines there are; by default the seed decides.
    """
    report = VolumesReport(seed)

    async def main() -> None:
        with trio.fail_after(RUN_S_MAX):
            try:
                async with trio.open_nursery() as nursery:
                    await _run(report, steps, nodes or NODES[seed % len(NODES)], nursery)
                    nursery.cancel_scope.cancel()
            except* LostError:
                pass  # refusing is all that one damaged copy allows

    try:
        run_seeded(seed, main)
    except BaseExceptionGroup as group:
        report.violation = explain(group)
    except Exception as error:
        report.violation = explain(error)
    return report


def _layout(seed: int) -> Layout:
    short_blocks = SHORT_BLOCKS if seed % 2 else LAYOUT.short_blocks
    return replace(LAYOUT, short_blocks=short_blocks, adopted_share_min=ADOPTED_SHARE_MIN)


async def _run(report: VolumesReport, steps: int, nodes: int, nursery: trio.Nursery) -> None:
    world = simulated_world(report.seed)
    segments = DISK_SEGMENTS[world.random.randrange(len(DISK_SEGMENTS))]
    fleet = Fleet(world, nursery, nodes, segments, _layout(report.seed))
    fleet.payloads.is_enabled = report.seed % 4 in (1, 2)  # with both layouts
    fleet.machines[-1].is_leaving = nodes > COPIES and world.random.random() < 0.5
    report.faults = fleet.counts
    if report.seed >= LINES_SEED_MIN and world.random.random() < 0.5:
        nursery.start_soon(ModelLines(fleet).run)

    def on_power_cut(machine: Machine) -> None:
        for server in servers:
            if machine in server.hosts:
                server.reset()

    stage = Stage(fleet, Faults(fleet, on_power_cut), report.outcomes, report.events)
    sectors = GUESTS_OF_A_VOLUME * SECTORS_OF_A_GUEST
    servers = [Server(stage, f"default/v{number}", sectors) for number in range(VOLUMES)]
    guests = [
        Guest(stage, server, range(start, start + SECTORS_OF_A_GUEST))
        for server in servers
        for start in range(0, sectors, SECTORS_OF_A_GUEST)
    ]
    for server in servers:
        await _create(stage, server)
    copier, archivist = Copier(stage, servers), BackupOperator(stage, stage.pick(servers))
    outsider = OutsideGuest(stage)
    await outsider.attach()
    has_group = report.seed % 3 == 2 and segments == max(DISK_SEGMENTS)  # two more logs need space
    if group := GroupOperator(stage) if has_group else None:
        await group.attach()
    stage.faults.troubles = draw_troubles(world.random)
    stage.may_end = stage.faults.troubles.may_end_attachments
    async with trio.open_nursery() as work:
        for guest in guests:
            work.start_soon(guest.run, steps // len(guests))
        work.start_soon(outsider.run, steps // 5)
        if group:
            work.start_soon(group.run, steps // 40)
        work.start_soon(copier.run, steps // 12)
        work.start_soon(archivist.run, steps // 40)
        work.start_soon(Mover(stage, servers).run, steps // 50)
    stage.faults.end()
    await trio.sleep(SETTLING_S)
    if fleet.counts["death"]:
        await _check_copies_return(fleet)
    await _compact_all(fleet)
    for guest in guests:
        await guest.look()
    await outsider.look()
    outsider.search_devices()
    await copier.look()
    await archivist.verify()
    if group:
        await group.verify()
    fleet.payloads.check()
    if not stage.faults.may_lose_data:
        await _check_room_returns(fleet)


async def _create(stage: Stage, server: Server) -> None:
    """Make the volume of a server: of zeroes, or on an image of any length."""
    fleet, origin = stage.fleet, None
    if stage.pick((True, False)):
        sectors = server.sectors[: stage.pick(range(len(server.sectors))) + 1]
        for sector in sectors:
            sector.values = [next(stage.numbers)]
        fleet.images[server.key] = b"".join(
            filled(sector.values[0], number, 1) for number, sector in enumerate(sectors)
        )
        origin = Origin("", "", server.key)
    process = await fleet.alive[0].started()
    size_bytes = len(server.sectors) * SECTOR_BYTES
    await process.volumes.create(
        server.key,
        size_bytes,
        origin,
        reserves=origin is None,
        is_encrypted=stage.pick((True, False)),
    )


async def _compact_all(fleet: Fleet) -> None:
    """Free every block that any node takes for dead, so that reads reveal its mistakes."""
    for machine in fleet.alive:
        compactor = (await machine.started()).volumes.cleaner.compactor
        with suppress(NoRoomError):
            while await compactor.step(1) is not None:
                pass


async def _check_copies_return(fleet: Fleet) -> None:
    """Wait until every open segment has all its copies, though no guest or operator does anything.

    Closed segments are objects, whose repair the simulation of the store checks.
    """
    catalog = (await fleet.alive[0].started()).volumes.catalog
    disks = {machine.site: machine.disk for machine in fleet.alive}

    def count(copies: Iterable[Copy]) -> int:
        alive = (copy for copy in copies if copy.site in disks)
        return len({copy.site for copy in alive if OPEN / copy.name in disks[copy.site].files})

    for _ in range(int(REPAIR_S_MAX / SETTLING_S)):
        registers = await catalog.of_pool("default")
        short = [
            (register.key, listing.copies)
            for register in registers
            for listing in register.log
            if register.phase == Phase.READY and count(listing.copies) < COPIES
        ]
        if not short:
            return
        await trio.sleep(SETTLING_S)
    raise ViolationError(f"an open segment does not get all its copies again: {short[0]}")


async def _check_room_returns(fleet: Fleet) -> None:
    """Delete everything; then nothing may be left."""
    process = await fleet.alive[0].started()
    volumes = process.volumes
    for register in await volumes.catalog.registers.all():
        if register.phase == Phase.READY:
            for attachment in register.attachments:
                await volumes.detach(register.key, attachment.name)
            for snapshot in register.snapshots:
                await volumes.delete_snapshot(register.key, snapshot.name)
            await volumes.delete(register.key)
        volumes.deleted.add(register.ref)
    for _ in range(30):
        await trio.sleep(SETTLING_S)
        files = [name for machine in fleet.machines for name in machine.disk.entries(OPEN)]
        if not (left := [*fleet.registers, *fleet.segments, *fleet.images, *files]):
            return
    raise ViolationError(f"all volumes are deleted, but {left[0]} is left")
