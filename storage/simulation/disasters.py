"""Faults of whole machines and of the links between them, as far as the policies must survive them.

Any number of machines may crash, pause or be cut off. The store may then refuse to work for a
while, but it must not forget or lie. Faults that destroy data hit only one device per day, the
*unlucky* one, and only its machine's clock may be far off. The next day may have another
unlucky device, because everything has healed by then.
"""

from __future__ import annotations

from functools import partial

import trio

from atoll.world import Random
from storage.placement.rollback import CommitHistory
from storage.simulation.cluster import DAY_S, HOUR_S, Cluster
from storage.simulation.deaths import Deaths
from storage.simulation.faults import CLOCK_OFF, CLOCKS_SKEWED, DATA
from storage.simulation.index_disks import IndexDisks
from storage.simulation.machine import DARK_S_MAX, DeviceCopy, Machine
from storage.simulation.network import Host
from storage.simulation.old_disks import OldDisks
from storage.simulation.rot import flip_a_bit
from storage.simulation.seeded import current_scheduler

PACES_S = (0.2, 1.0, 5.0)
REPAIR_PACES_S = (1.0, 5.0, 15.0)
"""Slower, because a keeper that is killed every few seconds never starts a repair."""
CUT_S_MAX = 8.0
PAUSE_S_MAX = 12.0
SKEW_S_MAX = 4.0
CLOCK_ERRORS_S = (HOUR_S, 3 * DAY_S, 40 * DAY_S, -HOUR_S, -3 * DAY_S)
CLOCK_OFF_S_MAX = 30.0
CLOCK_RIGHT_S_MAX = 4.0
"""A clock goes wrong early in the day, while the first stalled writes still wait."""
SET_BACK_LOOK_S = 1.0
FREE_BYTES = (0, 5000, 60_000, 150_000, 400_000)
DUSK = 0.2
"""The share of days that end with the loss of a device whose vote was part of a bare majority."""


class Disasters:
    """Causes the faults of machines.

    Args:
        cluster: the cluster that suffers them.
        deaths: may kill the unlucky device.
    """

    def __init__(self, cluster: Cluster, deaths: Deaths, random: Random) -> None:
        self._deaths = deaths
        self._cluster = cluster
        self._faults = cluster.faults
        self._random = random
        paces_s = REPAIR_PACES_S if deaths.are_possible else PACES_S
        self._pace_s = paces_s[random.randrange(len(paces_s))]
        self._index_disks = IndexDisks(cluster, random)
        self._old_disks = OldDisks(cluster)
        self._unlucky = 0
        self._paused: list[Machine] = []
        self._cuts: dict[str, set[tuple[Host, Host]]] = {}
        self._missing: Machine | None = None
        self._copy: DeviceCopy | None = None
        self._is_older = False
        cluster.faults.cut_power = self._cut_power_of

    def _cut_power_of(self, process: object) -> None:
        for machine in self._cluster.machines:
            if process in machine.processes.values():
                machine.cut_power()

    async def run(self) -> None:
        """Cause faults for one day, until cancelled; then end all of them."""
        devices = self._cluster.devices
        self._unlucky = devices[self._random.randrange(len(devices))]
        if (returning := self._old_disks.draw()) is not None:
            self._unlucky = returning
        self._faults.note("unlucky", f"device {self._unlucky}")
        kill = self._deaths.draw(self._unlucky)
        self._missing = None if kill else self._choose_missing()
        self._copy, self._is_older = None, False
        may_be_set_back = not kill and len(self._cluster.machines) > 1
        if may_be_set_back and self._faults.happens("a device is set back", 0.3):
            self._copy = self._cluster.machine_of(self._unlucky).copy(self._unlucky)
        try:
            if self._missing is not None:
                await trio.sleep_forever()  # more faults could stop all writes
            async with trio.open_nursery() as nursery:
                for work in (
                    self._kill,
                    self._cut_ways,
                    self._pause,
                    self._darken,
                    self._fill_disks,
                    self._rot,
                    partial(self._deaths.strike, self._unlucky, kill) if kill else self._replace,
                    self._deaths.bring_back,
                    self._turn_clocks,
                ):
                    nursery.start_soon(work)
        finally:
            self._heal()

    def _heal(self) -> None:
        self._cuts.clear()
        if self._missing is not None:
            if not self._set_back(dark_s_max=0):
                self._empty(dark_s_max=0)
            self._cut("has all", set().union(*map(self._ways_of, self._holders(self._missing))))
        else:
            self._cluster.internet.change(set())
        self._cluster.let_pass(0)
        for machine in self._cluster.machines:
            machine.free_disk()
        for machine in self._paused:
            self._go_on(machine)

    def open_ways(self) -> None:
        """Connect all nodes again; some may still be cut off after the day.

        If a device was set back, the operator has noticed it by now, and replaces it with an empty
        one.
        """
        if self._index_disks.end() or self._is_older:
            self._empty(dark_s_max=0)
        self._cuts.clear()
        self._cluster.internet.change(set())

    def _holders(self, missing: Machine) -> list[Machine]:
        own = self._cluster.machine_of(self._unlucky)
        return [one for one in self._cluster.machines if one not in (own, missing)]

    def _any(self) -> Machine:
        machines = self._cluster.machines
        return machines[self._random.randrange(len(machines))]

    async def _sleep(self, seconds_max: float) -> None:
        await trio.sleep(self._random.random() * seconds_max)

    def _cut(self, why: str, ways: set[tuple[Host, Host]]) -> None:
        """Cut links for a reason; open the links that were cut before for the same reason."""
        self._cuts[why] = ways
        self._cluster.internet.change(set().union(*self._cuts.values()))

    def _ways_of(self, machine: Machine) -> set[tuple[Host, Host]]:
        """Return all links to and from a machine."""
        one = machine.host
        others = [other.host for other in self._cluster.machines if other is not machine]
        return {way for other in others for way in ((one, other), (other, one))}

    # Processes and connections

    async def _kill(self) -> None:
        while True:
            await self._sleep(self._pace_s)
            for process in list(self._cluster.processes()):
                if process.device < 0:
                    if self._faults.happens("worker is killed", 0.1):
                        process.die()
                elif self._faults.strikes(process.device, "disk process is killed", 0.3):
                    process.die()
            if self._faults.happens("a connection breaks", 0.5):
                pipes = self._cluster.internet.connections()
                if pipes:
                    pipe = pipes[self._random.randrange(len(pipes))]
                    pipe.break_off()
                    pipe.other.break_off()

    async def _cut_ways(self) -> None:
        while True:
            await self._sleep(4 * self._pace_s)
            machine = self._any()
            ways = sorted(self._ways_of(machine), key=lambda way: (way[0].address, way[1].address))
            if self._faults.happens("a node is cut off", 0.5):
                self._cut("cut off", set(ways))
            elif ways and self._faults.happens("a node is cut off one way", 0.5):
                self._cut("cut off", {ways[self._random.randrange(len(ways))]})
            await self._sleep(CUT_S_MAX)
            self._cut("cut off", set())

    async def _pause(self) -> None:
        while True:
            await self._sleep(8 * self._pace_s)
            if self._faults.happens("a node pauses", 0.5):
                machine = self._any()
                self._paused.append(machine)
                for process in machine.processes.values():
                    if not process.is_dead:
                        current_scheduler().stop(process)
                await self._sleep(PAUSE_S_MAX)
                self._go_on(machine)

    def _go_on(self, machine: Machine) -> None:
        for process in machine.processes.values():
            current_scheduler().resume(process)
        self._paused.clear()

    async def _darken(self) -> None:
        while True:
            await self._sleep(8 * self._pace_s)
            if self._faults.happens("a node loses power", 0.5):
                self._any().cut_power()
            elif self._faults.happens("all nodes lose power", 0.2):
                for machine in self._cluster.machines:
                    machine.cut_power()

    async def _fill_disks(self) -> None:
        """Leave disks so little space that the next writes fill them, and free it again later."""
        while True:
            await self._sleep(4 * self._pace_s)
            if self._faults.happens("a disk fills up", 0.7):
                self._any().fill_disk(FREE_BYTES[self._random.randrange(len(FREE_BYTES))])
            if self._random.random() < 0.3:
                self._any().free_disk()

    # The unlucky device

    async def _rot(self) -> None:
        while True:
            await self._sleep(self._pace_s)
            if self._faults.happens("bits rot", 0.7):
                flip_a_bit(self._cluster, self._unlucky, self._random)

    async def _replace(self) -> None:
        """Replace the unlucky device with an empty one, once; perhaps restore an old copy first."""
        has_copy = self._copy is not None or self._old_disks.is_due
        if self._index_disks.serves(self._unlucky) and not has_copy:
            await self._index_disks.strike(self._unlucky)
            if self._index_disks.end():
                self._empty()
            return
        if self._cluster.shape.replicas == 1:
            return
        if has_copy:
            while not self._set_back():
                await trio.sleep(SET_BACK_LOOK_S)
            while self._cluster.machine_of(self._unlucky).folder(self._unlucky).failure() is None:
                await trio.sleep(SET_BACK_LOOK_S)
            self._empty()
        else:
            await self._sleep(8 * self._pace_s)
            if self._faults.happens("a device is emptied", 0.3):
                self._empty()

    def _set_back(self, dark_s_max: float = DARK_S_MAX) -> bool:
        """Restore the unlucky device from an old disk or a copy, if nodes can tell its age."""
        if self._old_disks.mount(dark_s_max):
            self._is_older = True
            return True
        machine, number = self._cluster.machine_of(self._unlucky), self._unlucky
        known = CommitHistory(machine.disk, DATA.past).of([number]).get(number)
        if self._copy is None or known is None or known[1] <= self._copy.index.transactions + 1:
            return False  # the copy's journal may have one commit more than its index
        machine.cut_power(dark_s_max)
        machine.set_back(number, self._copy)
        self._faults.note("restored", f"device {number}")
        self._copy, self._is_older = None, True
        return True

    def _choose_missing(self) -> Machine | None:
        """On some days, cut a node off for the whole day; then a device of another node is emptied.

        Everything written on such a day is on a bare majority, which includes the emptied device.
        If that device voted before it was filled, it and the node that missed the day could outvote
        the device that has everything, which is cut off for a moment.
        """
        own = self._cluster.machine_of(self._unlucky)
        others = [machine for machine in self._cluster.alive if machine is not own]
        if len(others) < 2 or not self._faults.happens("a device is emptied", DUSK):
            return None
        missing = others[self._random.randrange(len(others))]
        self._cut("misses all", self._ways_of(missing))
        return missing

    def _empty(self, dark_s_max: float = DARK_S_MAX) -> None:
        machine = self._cluster.machine_of(self._unlucky)
        machine.cut_power(dark_s_max)
        self._old_disks.keep(self._unlucky)
        machine.empty(self._unlucky)
        self._is_older = False
        self._cluster.format(machine, self._unlucky, is_filled=False)

    async def _turn_clocks(self) -> None:
        """Let all clocks differ a little, and at times the unlucky machine's by far more."""
        if self._faults.happens(CLOCKS_SKEWED, 1.0):
            for machine in self._cluster.machines:
                self._cluster.skew(machine, (2 * self._random.random() - 1) * SKEW_S_MAX)
        await self._sleep(min(2 * self._pace_s, CLOCK_RIGHT_S_MAX))
        is_survived = len(self._cluster.alive) >= 3
        if is_survived and self._faults.happens(CLOCK_OFF, 0.7):
            machine = self._cluster.machine_of(self._unlucky)
            self._cluster.skew(machine, CLOCK_ERRORS_S[self._random.randrange(len(CLOCK_ERRORS_S))])
            keeper = machine.processes.get(f"keeper-{machine.number}")
            if keeper is not None and self._random.random() < 0.5:
                keeper.die()  # the next one starts with the wrong time, and sweeps at once
            await self._sleep(CLOCK_OFF_S_MAX)
            self._cluster.skew(machine, 0)
