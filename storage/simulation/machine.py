"""A machine of the simulated cluster: its clock, its disk, and its processes.

The code that runs is real: the disk processes, the workers' service for clients and other nodes,
and the keeper with its duties. Simulated are the disk, LMDB (below the journal), the
network, the clock, and the supervisor, which restarts processes that died.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection
from contextlib import AbstractAsyncContextManager
from copy import deepcopy
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import trio

from atoll import __version__
from atoll.cluster import SECRET_SIZE_BYTES
from atoll.config import Config
from atoll.data_folder import DataFolder
from atoll.errors import RefusedError
from atoll.roles import RoleContext
from atoll.supervisor.answer import Answerer
from atoll.world import DiskError, Random
from atoll.world.interface import T
from atoll.world.simulated import MemoryDisk, SimulatedClock
from storage.device.folder import DeviceFolder
from storage.device.recovery import DATA_FILE, RESTART_NEEDED
from storage.model.index import Index, IndexFailedError, IndexFullError, OpenIndex
from storage.node.node import Intervals, Node, open_node
from storage.node.running import Running
from storage.placement.node_file import rpc_address
from storage.placement.rings import Rings, read_rings
from storage.placement.rings_file import FILE_NAME as RINGS_FILE
from storage.processes.doors import Doors
from storage.processes.worker import CountedDoors, node_server
from storage.rpc.settings import RpcSettings
from storage.simulation.doors.http import serve_http
from storage.simulation.doors.s3 import S3Door
from storage.simulation.doors.swift import SwiftDoor
from storage.simulation.faults import DATA, FaultInjector, device_of
from storage.simulation.index import CachedIndex, create_index, open_index
from storage.simulation.keeper import keep
from storage.simulation.network import Host, Internet
from storage.simulation.process import Process, ProcessDiedError
from storage.writer import process as disk_process

ENGINE, SWIFT, S3 = range(3)
"""The interfaces that a client can use."""
KEEPER_SLOT = 4095
RESTART_DELAY_S_MAX = 2.0
DARK_S_MAX = 5.0
DUTIES: Collection[str] | None = None
"""Tests of single duties name them here, so that keepers leave out the others."""
RPC = RpcSettings(
    heartbeat_s=2.5, silence_s_max=6.0, tick_s=1.0, bulk_connections=1, bulk_idle_s_max=3.0
)
INTERVALS = Intervals(rings_s=1.0, devices_s=1.0, awaited_s=1.0, nodes_s=2.0, step_s=3600.0)
"""Longer intervals than usual, because a quiet cluster does hardly anything but these checks."""
STOP_S_MAX = 15.0
DISK_SIZE_BYTES = 1 << 30
DATA_FOLDER = DataFolder(DATA.root)
RINGS_PATH = DATA.rings / RINGS_FILE


@dataclass(frozen=True, slots=True)
class DeviceCopy:
    """An old copy of a device, from which an operator may wrongly restore it.

    Attributes:
        files: the device's files.
        index: the device's index.
    """

    files: dict[Path, Any]
    index: CachedIndex


class Worker:
    """A process that has an engine, and serves its node's devices to the other nodes.

    Args:
        machine: the machine that it runs on.
        slot: distinguishes it from the machine's other workers.

    Attributes:
        process: the running process, or None.
        store: its engine.
    """

    def __init__(self, machine: Machine, slot: int) -> None:
        self.machine = machine
        self.slot = slot
        self.process: Process | None = None
        self.node: Node | None = None
        self._voices: tuple[Any, ...] = ()

    async def call(self, work: Callable[[Any], Awaitable[T]], voice: int = ENGINE) -> T:
        """Run a function on the engine, or on a front door that is used like an engine.

        Args:
            work: receives the engine, or an object that translates its methods for a front door.
            voice: `ENGINE`, `SWIFT` or `S3`.

        Raises:
            OperationCutError: the process died during the call.
            ConnectionRefusedError: the process is not running.
        """
        process, node = self.process, self.node
        if process is None or node is None or process.is_dead:
            raise ConnectionRefusedError(f"no worker {self.slot} at {self.machine.number}")
        return await process.ask(lambda: work(self._voices[voice]))

    async def command(self, work: Callable[[Running], Awaitable[T]]) -> T:
        """Run a function on the node, as a command of the operator does; raises as `call` does."""
        if self.process is None or self.node is None:
            raise ConnectionRefusedError(f"no worker {self.slot} at {self.machine.number}")
        running = Running(self.process.world, DATA.root, self.machine.config, self.node)
        return await self.process.ask(lambda: work(running))

    async def request(self, work: Callable[[Any], Awaitable[T]], voice: int = ENGINE) -> T:
        """Like `call`, but as one request, for which ring changes and policy moves wait."""
        node = self.node
        if node is None or voice != ENGINE:  # the front doors register their requests
            return await self.call(work, voice)

        async def registered(store: object) -> T:
            with node.epochs.request():
                return await work(store)

        return await self.call(registered)

    @property
    def trusts_clocks(self) -> bool:
        """Whether it considers all clocks correct.

        If physical time was moved forward while it asked another node for the time, one of the two
        clocks seems to be off until it asks again.
        """
        if self.node is None or self.node.clock.drift_ms:
            return False
        peers = self.node.peers.known.values()
        return all(abs(one.clock_ahead_s) < 1 for one in peers if one.peer.is_up)

    async def run(self, process: Process) -> None:
        """Run the worker until cancelled."""
        machine = self.machine
        context = machine.context(process, self.slot)
        async with machine.open_node(process, self.slot) as node:
            context.status = lambda: {"rings": node.epochs.oldest}
            listener = await process.world.network.listen(machine.host.address)
            server = node_server(context, node, RPC)
            async with trio.open_nursery() as nursery:
                await self._open_doors(context, node, nursery)
                self.process, self.node = process, node
                try:
                    await server.serve(listener, context.stopping)
                finally:
                    self.node = None
                nursery.cancel_scope.cancel()

    async def _open_doors(self, context: RoleContext, node: Node, nursery: trio.Nursery) -> None:
        """Assemble both APIs as a real worker does, and start their background work."""
        self.doors = doors = Doors(context, node, user_sources=())  # the roster needs real files
        app = CountedDoors(doors, node.epochs, None)
        self._voices = node.store, SwiftDoor(app, node), S3Door(app, context.world.clock)
        nursery.start_soon(node.store.quotas.run)
        if address := self.machine.front_address:
            nursery.start_soon(doors.follow_site, trio.TASK_STATUS_IGNORED)
            nursery.start_soon(serve_http, app, await context.world.network.listen(address))


class Machine:
    """A simulated machine.

    Args:
        number: distinguishes it from the others.
        devices: numbers of its first devices, in the rings.
        workers: number of processes that serve clients.
        config: settings of its node.
        internet: the network between the machines.
        faults: decides what goes wrong.

    Attributes:
        devices: numbers of its devices that are alive.
        lost: what its dead devices held, by number.
        lost_payload_opens: how often a process tried to open a payload of a dead device. Until the
            process notices the death, it still finds records in the index that it has open.
        is_dead: whether it has lost its power for good.
        relieved: the devices, of any machine, whose weight its keeper lowered for lack of space.
        front_address: where its workers serve HTTP to other clusters; empty for nowhere.
        omitted_jobs: the jobs of its keeper that do not run.
        clock: the clock that all its processes read.
        disk: the disk that holds all its devices.
        indexes: the indexes of its devices.
        processes: the running processes, by name.
    """

    def __init__(
        self,
        number: int,
        devices: range,
        workers: int,
        config: Config,
        random: Random,
        internet: Internet,
        address: str,
        faults: FaultInjector,
    ) -> None:
        self.number = number
        self.devices = list(devices)
        self.lost: dict[int, DeviceCopy] = {}
        self.lost_payload_opens = 0
        self.is_dead = False
        self.relieved = set[int]()
        self.omitted_jobs = set[str]()
        self.front_address = ""
        self.config = config
        self.clock = SimulatedClock()
        self.disk = MemoryDisk(DISK_SIZE_BYTES)
        self.indexes: dict[int, CachedIndex] = {}
        self.workers = [Worker(self, slot) for slot in range(workers)]
        self.host = internet.hosts[address] = Host(address)
        self.processes: dict[str, Process] = {}
        self._contexts: dict[Process, RoleContext] = {}
        self._random = random
        self._internet = internet
        self._faults = faults
        self._power = trio.Event()
        self._power.set()
        self._is_dark = trio.Event()
        self._dark_s_max = DARK_S_MAX
        self._stopping = trio.Event(), trio.Event()
        self._supervised: trio.Nursery  # exists only while the machine runs
        self._read: tuple[object, Rings] | None = None
        self._planned: Rings | None = None

    def context(self, process: Process, index: int) -> RoleContext:
        """Return the context that a role receives."""
        context = self._contexts[process] = RoleContext(
            config=self.config,
            data=DATA.root,
            world=process.world,
            name=process.name,
            index=index,
            stopping=self._stopping[process.device >= 0],
        )
        return context

    def open_node(self, process: Process, slot: int) -> AbstractAsyncContextManager[Node]:
        """Open the node for one of its processes."""
        arguments = process.world, DATA.root, self.config, slot, self._opener(process)
        return open_node(*arguments, RPC, INTERVALS, is_keeper=slot == KEEPER_SLOT)

    async def run(self) -> None:
        """Run all processes, and restart those that die, until cancelled."""
        async with trio.open_nursery() as nursery:
            self._supervised = nursery
            nursery.start_soon(self._restore_power)
            for number in self.devices:
                self._start_device(number)
            for worker in self.workers:
                name = f"worker-{self.number}.{worker.slot}"
                nursery.start_soon(self._supervise, name, -1, worker.run)
            nursery.start_soon(self._supervise, f"keeper-{self.number}", -1, self._keep)
            nursery.start_soon(self._supervise, f"supervisor-{self.number}", -1, self._answer)

    async def _supervise(
        self, name: str, device: int, role: Callable[[Process], Awaitable[None]]
    ) -> None:
        while device < 0 or device in self.devices or device in self.lost:
            await self._power.wait()
            process = self.processes[name] = Process(
                name,
                device,
                self._random,
                self._internet,
                self.host,
                self._faults,
                self.clock,
                self._view_of_disk,
            )
            try:
                await process.run(partial(role, process))
            except* (DiskError, IndexFailedError, IndexFullError, RefusedError) as errors:
                if device < 0 and errors.subgroup(IndexFullError):
                    raise  # one full device must not stop a process that serves the others
                self._faults.note(name, f"gave up: {errors.exceptions[0]!r}")
            self._contexts.pop(process, None)
            if self._stopping[device >= 0].is_set():
                return
            await trio.sleep(self._random.random() * RESTART_DELAY_S_MAX)

    def _view_of_disk(self, step: Callable[[str, Path], None]) -> MemoryDisk:
        def before(operation: str, path: Path) -> None:
            step(operation, path)
            if operation == "open" and "payload" in path.parts and device_of(path) in self.lost:
                self.lost_payload_opens += 1

        view = self.disk.seen_by(before)
        view.is_cached = self._faults.is_cached
        return view

    @property
    def rings(self) -> Rings:
        """The rings on its disk; they are read again if the file was replaced."""
        file = self.disk.files.get(RINGS_PATH)
        if self._read is None or self._read[0] is not file:
            self._read = file, read_rings(self.disk, DATA.rings)
        return self._read[1]

    def plan(self) -> None:
        """Start serving the devices that the rings have given to the node in the meantime."""
        if self.is_dead or self._planned is self.rings:
            return
        self._planned = self.rings
        for number, device in sorted(self.rings.devices.items()):
            is_known = number in self.devices or number in self.lost
            if rpc_address(device) == self.host.address and not is_known:
                self.devices.append(number)
                self._start_device(number)

    def _start_device(self, number: int) -> None:
        serve = partial(self._serve_device, number)
        self._supervised.start_soon(self._supervise, f"disk-{number}", number, serve)

    async def _serve_device(self, number: int, process: Process) -> None:
        await disk_process.main(self.context(process, number), self._opener(process))

    def statuses(self) -> dict[Process, dict[str, object]]:
        """Return what each running process reports about itself."""
        return {one: _status(context) for one, context in self._contexts.items() if not one.is_dead}

    async def _answer(self, process: Process) -> None:
        """Report the state of all processes, as a supervisor does."""

        async def answer(question: str) -> dict[str, object]:
            await trio.lowlevel.checkpoint()
            if question == "config":
                return {"settings": {}}
            if question == "new-secret":
                return {"secret": self._random.randbytes(SECRET_SIZE_BYTES).hex()}
            roles = [
                {
                    "role": one.name.partition("-")[0],
                    "name": one.name,
                    "phase": "running",
                    "status": status,
                }
                for one, status in self.statuses().items()
            ]
            return {"version": __version__, "roles": roles}

        async with trio.open_nursery() as nursery:
            nursery.start_soon(Answerer(process.world.network, DATA_FOLDER.socket).run, answer)
            await self._stopping[False].wait()
            nursery.cancel_scope.cancel()

    async def _keep(self, process: Process) -> None:
        context = self.context(process, 0)
        async with self.open_node(process, KEEPER_SLOT) as node:
            await keep(context, node, DUTIES, self.omitted_jobs, self._faults, self.relieved)

    def _opener(self, process: Process) -> OpenIndex:
        def opener(folder: Path, /, *, map_size_bytes: int, writable: bool, create: bool) -> Index:
            number = device_of(folder)
            if create and DATA_FILE not in self.disk.entries(folder):
                self.indexes[number] = create_index(self.disk, folder)
            try:
                return open_index(
                    self.indexes[number], folder, process, self._faults, writable=writable
                )
            except IndexFailedError as error:
                if str(error) == RESTART_NEEDED:
                    self.restart()
                raise

        return opener

    async def stop(self) -> list[Process]:
        """Stop all processes, the disk processes last; return those that did not stop."""
        for stopping, is_disk in zip(self._stopping, (False, True), strict=True):
            stopping.set()
            with trio.move_on_after(STOP_S_MAX):
                for process in self.processes.values():
                    if (process.device >= 0) == is_disk:
                        await process.died.wait()
        return [process for process in self.processes.values() if not process.is_dead]

    # Faults of machines

    def restart(self) -> None:
        """Kill all processes at once, as an operator does if a device asks for a restart."""
        self._faults.note("operator", f"restarts node {self.number}")
        for process in self.processes.values():
            process.die()

    def fill_disk(self, free_bytes: int) -> None:
        """Let other programs take all of the disk but this much."""
        self.disk.size_bytes = self.disk.files.size_bytes + free_bytes

    def free_disk(self) -> None:
        """Give back the space that other programs took."""
        self.disk.size_bytes = DISK_SIZE_BYTES

    def cut_power(self, dark_s_max: float = DARK_S_MAX) -> None:
        """Kill all processes at once; the disk loses what was not synced."""
        self._dark_s_max = dark_s_max
        if not self.host.is_up:
            return
        self._power = trio.Event()
        self._is_dark.set()
        self.host.is_up = False
        self.host.lose_power()
        for process in self.processes.values():
            process.die(with_machine=True)
        self.disk.crash(self._random)

    async def _restore_power(self) -> None:
        while True:
            await self._is_dark.wait()
            await trio.sleep(self._random.random() * self._dark_s_max)
            while self.is_dead:
                await trio.sleep(1)
            self.host.is_up = True
            self._is_dark = trio.Event()
            self._power.set()

    def die(self) -> None:
        """Lose power until a device is revived."""
        self.is_dead = True
        self.cut_power()

    def lose(self, number: int) -> None:
        """Let a device vanish at once. Its disk process is started again and again, in vain."""
        self.processes[f"disk-{number}"].die()
        self.lost[number] = self.copy(number)
        self.devices.remove(number)
        self.indexes.pop(number, None)
        self._remove_files(number)

    def revive(self, number: int) -> None:
        """Bring a dead device back as it was, and the machine too if that was dead."""
        self.set_back(number, self.lost.pop(number))
        self.devices.append(number)
        self.is_dead = False

    def empty(self, number: int) -> None:
        """Replace a device with an empty one, as an operator does when it is broken."""
        self.free_disk()
        self._remove_files(number)
        self.indexes.pop(number, None)

    def copy(self, number: int) -> DeviceCopy:
        """Copy a device in the state that it would have after a power cut now."""
        durable = self.disk.durable.items()
        files = {
            at: one.after_crash(self._random) for at, one in durable if device_of(at) == number
        }
        return DeviceCopy(deepcopy(files), self.indexes.get(number, CachedIndex()).copy())

    def set_back(self, number: int, copy: DeviceCopy) -> None:
        """Restore a device from a copy; its disk process must not be running."""
        self.empty(number)
        self.disk.files.update(copy.files)
        self.disk.durable.update(copy.files)
        self.indexes[number] = copy.index

    def pull_out(self, number: int) -> None:
        """Remove a device for good."""
        self.devices.remove(number)
        self.processes[f"disk-{number}"].die()
        self.indexes.pop(number, None)
        self._remove_files(number)

    def _remove_files(self, number: int) -> None:
        for files in (self.disk.files, self.disk.durable):
            for path in [path for path in files if device_of(path) == number]:
                del files[path]

    def folder(self, number: int) -> DeviceFolder:
        """Return the folder of a device; access through it never suffers faults."""
        folder = DeviceFolder(self.disk, DATA.device(number))
        folder.payloads.index = self.indexes.get(number)
        return folder


def _status(context: RoleContext) -> dict[str, object]:
    """Return what a process reports about itself; nothing if the request kills it."""
    try:
        return dict(context.status())
    except ProcessDiedError:
        return {}
