"""Machines with one disk and one process for volumes, and the network between them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, TypeVar

import trio
from typing_extensions import Buffer

from atoll.world import World
from atoll.world.memory_disk import MemoryDisk
from native.connection import NativeStream
from storage.replica.latencies import Latencies
from storage.rpc.connection import Reply
from storage.simulation.volumes.objects import ModelLender, ModelObjects
from storage.simulation.volumes.payloads import ModelPayloads
from storage.volume import channels
from storage.volume.cluster import NO_DEVICE, Lender, Memory, Method, Objects, Site
from storage.volume.errors import ERRORS, EndedError, UnreachableError
from storage.volume.keys import DataKeys
from storage.volume.maintenance import Upkeep
from storage.volume.nbd.exports import Exports
from storage.volume.segments.layout import Layout
from storage.volume.volumes import Volumes
from storage.volume.waiting import Signal

LAYOUT = Layout(blocks=16, log_segments=4)
COPIES = 3
RESTART_S = 0.5
SECRET = bytes(range(32))
T = TypeVar("T")


class KilledError(BaseException):
    """The process is dead; nothing it does has an effect. Nobody may catch this."""


class GoneError(UnreachableError):
    """The process died before it answered."""


class Fleet:
    """All machines and the store. It has no faults until somebody sets its hooks.

    Attributes:
        on_disk: is called before each operation of a disk, and may raise.
        delay_s: tells how long a message takes.
        is_lost: tells whether a request is given up by its sender, and arrives later.
        counts: what happened how often.
    """

    def __init__(
        self,
        world: World,
        nursery: trio.Nursery,
        nodes: int,
        segments: int,
        layout: Layout = LAYOUT,
    ) -> None:
        """Have so many machines, each with room for so many segments."""
        self.world = world
        self.nursery = nursery
        self.layout = layout
        self.registers: dict[str, bytes] = {}
        self.segments: dict[str, bytes] = {}
        self.images: dict[str, bytes] = {}
        self.counts: Counter[str] = Counter()
        self.changed = Signal()
        self.on_disk: Callable[[Machine, str, Path], None] = lambda *_: None
        self.delay_s: Callable[[], float] = lambda: 0.0
        self.is_lost: Callable[[], bool] = lambda: False
        self.machines = [Machine(self, one, segments * layout.size_bytes) for one in range(nodes)]
        disks = {machine.site: machine.disk for machine in self.machines}
        self.payloads = ModelPayloads(disks, world.random, nursery, self.counts)
        for machine in self.machines:
            nursery.start_soon(machine.run)

    @property
    def alive(self) -> list[Machine]:
        """The machines that have not died for good."""
        return [machine for machine in self.machines if not machine.is_dead]


class ModelMemory:
    """Implements `storage.volume.cluster.Memory`."""

    def __init__(self) -> None:
        self.regions: dict[str, bytearray] = {}

    def create(self, name: str, size_bytes: int) -> memoryview:
        """Return a new region of zeroes."""
        self.regions[name] = bytearray(size_bytes)
        return memoryview(self.regions[name])

    def names(self) -> list[str]:
        """Return the names of the regions."""
        return list(self.regions)

    def read(self, name: str) -> bytes | None:
        """Return the content of a region, or None if it is gone."""
        return bytes(self.regions[name]) if name in self.regions else None

    def remove(self, name: str) -> None:
        """Remove a region if it exists."""
        self.regions.pop(name, None)


class Machine:
    """Runs a process, again and again.

    Attributes:
        is_paused: its messages wait, and others take it for gone. It does not notice.
        is_dead: it has died for good.
        is_leaving: its device is being drained.
        is_hanging: its process finds that the device takes no writes.
        lag_s: how much longer calls of other nodes take to reach it.
        real: a world and a folder to use instead of the simulated disk.
    """

    def __init__(self, fleet: Fleet, number: int, size_bytes: int) -> None:
        self.fleet = fleet
        self.site = Site(str(number), number)
        self.disk = MemoryDisk(size_bytes)
        self.memory = ModelMemory()
        self.boots = 0
        self.lag_s = 0.0
        self.secrets = [SECRET]
        self.is_paused = self.is_leaving = self.is_hanging = self.is_dead = False
        self.real: tuple[World, Path] | None = None
        self.process: Process | None = None

    @property
    def is_up(self) -> bool:
        """Whether others reach it."""
        return self.process is not None and not self.is_paused

    async def run(self) -> None:
        """Run processes, one after the other, until it dies for good."""
        while not self.is_dead:
            try:
                async with trio.open_nursery() as nursery:
                    self.process = Process(self, nursery)
                    self.fleet.changed.notify()
                    await self.process.upkeep.run()
            except* KilledError:
                pass
            await trio.sleep(RESTART_S)

    def kill(self) -> None:
        """End the process at once."""
        if self.process:
            self.process.nursery.cancel_scope.cancel()
        self.process = None

    def cut_power(self) -> None:
        """End it, and lose any of what was not synced."""
        self.kill()
        self.boots += 1
        self.memory = ModelMemory()
        self.disk.crash(self.fleet.world.random)

    def die(self) -> None:
        """End it for good, with its disk."""
        self.is_dead, self.is_paused = True, False
        self.disk.files.clear()
        self.disk.durable.clear()
        self.cut_power()
        self.fleet.changed.notify()

    def resume(self) -> None:
        """End a pause."""
        self.is_paused = False
        self.fleet.changed.notify()

    async def started(self) -> Process:
        """Return the process, once one runs.

        Raises:
            EndedError: the machine has died for good, and all its attachments with it.
        """
        while self.process is None:
            if self.is_dead:
                raise EndedError(f"node {self.site.node} is dead")
            await self.fleet.changed.until(lambda: self.process or self.is_dead)
        return self.process

    async def call(self, work: Callable[[Process], Awaitable[T]]) -> T:
        """Have the process do something, once one runs; raises as `Process.do`."""
        process = await self.started()
        return await process.do(lambda: work(process))


class Process:
    """One life of a machine's process. Implements `storage.volume.cluster.Cluster`."""

    def __init__(self, machine: Machine, nursery: trio.Nursery) -> None:
        self.nursery = nursery
        self.node, self.boot = machine.site.node, str(machine.boots)
        self.memory: Memory = machine.memory
        self.latencies = Latencies({}, {})
        self.methods: dict[str, Method] = {}
        self._machine = machine
        self._fleet = fleet = machine.fleet
        self.copies = min(COPIES, len(fleet.machines))
        self.registers: Objects = ModelObjects(fleet.registers, self._ask_store)
        disks = [one.disk for one in fleet.machines]
        self.segments: Objects = ModelObjects(
            fleet.segments, self._ask_store, disks, fleet.payloads
        )
        self.lender: Lender = ModelLender(ModelObjects(fleet.images, self._ask_store))
        simulated = replace(fleet.world, disk=machine.disk.seen_by(self._use_disk))
        world, self._root = machine.real or (simulated, Path("/"))
        self.volumes = Volumes(world, self, nursery, fleet.layout)
        self.volumes.readers.keys = DataKeys(world.random, lambda: machine.secrets)
        self.exports = Exports(self.volumes)
        self.upkeep = Upkeep(self.volumes, borrow_s=0)

    def _use_disk(self, operation: str, path: Path) -> None:
        if self._machine.process is self:
            self._fleet.on_disk(self._machine, operation, path)
        if self._machine.process is not self:
            raise KilledError

    async def do(self, work: Callable[[], Awaitable[T]]) -> T:
        """Run something as a task of this process. On cancel: it goes on.

        Raises:
            GoneError: the process died before it was done.
        """
        results: list[T] = []
        errors: list[Exception] = []
        done = trio.Event()

        async def run() -> None:
            try:
                results.append(await work())
            except ERRORS as error:
                errors.append(error)
            finally:
                done.set()

        if self._machine.process is self:
            self.nursery.start_soon(run)
            await done.wait()
        if self._machine.process is not self or not (results or errors):
            raise GoneError(f"the process of node {self.node} died")
        if errors:
            raise errors[0]
        return results[0]

    def nodes(self) -> list[str]:
        """Return the nodes that answer."""
        return [one.site.node for one in self._fleet.machines if one.is_up or one is self._machine]

    def folders(self) -> dict[int, Path]:
        """Return the folder of the device, and the node's own."""
        return {self._machine.site.device: self._root, NO_DEVICE: self._root / "volumes"}

    def hanging(self) -> list[int]:
        """Return the device if it can only be read."""
        return [self._machine.site.device] if self._machine.is_hanging else []

    def file_system(self, device: int) -> str:
        """Return the name of a disk."""
        return str(device)

    def trash_bytes(self, device: int) -> int:
        """Return 0: the model of the store has no trash."""
        return 0

    async def locate(self, device: int, name: bytes) -> tuple[str, int] | None:
        """Return None: the model of the store has no files."""
        return None

    def homes(self, preferred: Collection[Site] = ()) -> list[Site]:
        """Return where home copies go."""
        return [Site(self.node, NO_DEVICE) if self._machine.is_leaving else self._machine.site]

    async def connect(self, node: str) -> NativeStream | None:
        """Start a channel (`storage.volume.channels`), if a node accepts them; raises OSError."""
        real = self._fleet.machines[int(node)].real
        return await channels.connect(real[0].network, f"{real[1]}/lines", None) if real else None

    def is_sound(self, site: Site) -> bool:
        """Tell whether a device takes copies."""
        machine = self._fleet.machines[int(site.node)]
        return site == machine.site and site.node in self.nodes() and not machine.is_leaving

    def choose(
        self, held: Collection[Site], shunned: Collection[Site], preferred: Collection[Site] = ()
    ) -> Site | None:
        """Return any device of another node."""
        taken, sites = (
            {one.node for one in (*held, *shunned)},
            (one.site for one in self._fleet.machines),
        )
        free = [one for one in sites if one.node not in taken and self.is_sound(one)]
        free = [site for site in free if site in preferred] or free
        return free[self._fleet.world.random.randrange(len(free))] if free else None

    async def call(
        self, node: str, method: str, arguments: tuple[Any, ...], data: Buffer = b""
    ) -> Reply:
        """Call a method of a node."""
        if node == self.node:
            return await self.methods[method](data, *arguments)
        machine, sent = self._fleet.machines[int(node)], bytes(memoryview(data))
        target = machine.process

        async def arrive() -> Reply:
            if machine.lag_s:
                await trio.sleep(machine.lag_s)
            if target is None or machine.is_paused:
                raise UnreachableError(f"node {node} does not answer")
            return await target.do(lambda: target.methods[method](sent, *arguments))

        return await self._send(arrive)

    async def _ask_store(self, work: Callable[[], T]) -> T:
        async def arrive() -> T:
            return work()

        return await self._send(arrive)

    async def _send(self, arrive: Callable[[], Awaitable[T]]) -> T:
        await self._travel()
        if self._fleet.is_lost():
            self._fleet.nursery.start_soon(self._arrive_late, arrive)
            raise UnreachableError("there is no answer")
        result = await arrive()
        await self._travel()
        return result

    async def _travel(self) -> None:
        await trio.sleep(self._fleet.delay_s())
        await self._fleet.changed.until(lambda: not self._machine.is_paused)
        await trio.lowlevel.checkpoint_if_cancelled()

    async def _arrive_late(self, arrive: Callable[[], Awaitable[object]]) -> None:
        await trio.sleep(self._fleet.world.random.random() ** 4)
        with suppress(*ERRORS):
            await arrive()
