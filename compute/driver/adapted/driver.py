"""Builds a `Driver` from a `Hypervisor`.

Each guest has a folder, and a virtual machine that exists until the guest's power is cut.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TypeVar

import trio

from atoll.disk_file.proof import prove
from atoll.errors import OperatorError
from atoll.json_types import Json
from atoll.world import DiskError, Stream, World
from compute.driver.adapted.adapters import Adapters
from compute.driver.adapted.hypervisor import Hypervisor
from compute.driver.base import BasicDriver
from compute.driver.interface import Console, Diagnostics, DriverError, Found, Host, Phase, Tap
from compute.driver.qemu.folder import DRIVE, GuestFolder, Spec
from compute.protocol.desired_state import Disk, Guest

CALL_DEADLINE_S, OBSERVE_DEADLINE_S = 120.0, 10.0
POLL_INTERVAL_S = 2.0
_READY, _UNFINISHED = "ready", "unfinished"
"""Marker files for a machine that is off: it has not run yet, or its start was interrupted."""

T = TypeVar("T")


async def adapt(hypervisor: Hypervisor, folder: Path, world: World) -> AdaptedDriver:
    """Return a driver for a hypervisor, after checking that it responds. On cancel: no effect.

    Raises:
        OperatorError: the process is not root, the hypervisor does not respond, or the disks'
            adapters do not store data correctly.
    """
    if os.geteuid() != 0:
        raise OperatorError("compute.driver: this driver needs root; `qemu` does not")
    driver = AdaptedDriver(hypervisor, folder.absolute(), world)
    try:
        await driver.describe()
        await prove(partial(_scratch_file, world))
    except (DriverError, OperatorError) as error:
        raise OperatorError(f"compute.driver: {error}") from error
    return driver


@asynccontextmanager
async def _scratch_file(world: World, node: Json, folder: Path) -> AsyncIterator[Path]:
    """Yield the file of an adapter for a block node. On cancel: the adapter is stopped."""
    adapters = Adapters(world.disk, folder)
    try:
        with trio.fail_after(CALL_DEADLINE_S, shield=True):  # or it could start after `remove`
            file = await world.threads.run_apart(adapters.serve_node, "scratch", node)
        yield file
    finally:
        with trio.move_on_after(CALL_DEADLINE_S, shield=True):
            await world.threads.run_apart(adapters.remove, "scratch")


class AdaptedDriver(BasicDriver):
    """See `compute.driver.interface.Driver`."""

    def __init__(self, hypervisor: Hypervisor, folder: Path, world: World) -> None:
        super().__init__()
        self._hypervisor = hypervisor
        self._folder = folder
        self._threads = world.threads
        self._files = world.disk
        self._host: Host | None = None
        self._found: Mapping[str, Found] = {}

    async def describe(self) -> Host:
        """Return the host's capacity and features."""
        if self._host is None:
            host = await self._call("", lambda _id: self._hypervisor.describe())
            self._host = host
        return self._host

    async def find(self) -> Mapping[str, Found]:
        """Return the observed state of every guest, by id."""
        self._found = await self._observe_all()
        return self._found

    async def changed(self) -> None:
        """Poll until the state of a guest has changed."""
        await trio.sleep(POLL_INTERVAL_S)
        while await self._observe_all() == self._found:
            await trio.sleep(POLL_INTERVAL_S)

    async def start(
        self, cloud: str, guest: Guest, taps: Mapping[str, Tap], drive: bytes = b""
    ) -> None:
        """Define a guest's machine, powered off, unless it exists."""
        if (await self._call(guest.id, self._observe)).phase is not Phase.DEAD:
            return
        async with self._start_of(guest.id):
            await self._call(guest.id, lambda _id: self._define(cloud, guest, taps, drive))

    async def resume(self, guest_id: str) -> None:
        """Power on or unpause a guest."""
        if (await self._present(guest_id)).phase in (Phase.READY, Phase.PAUSED):
            await self._call(guest_id, self._hypervisor.resume)
            self._files.unlink(self._folder / guest_id / _READY)

    async def pause(self, guest_id: str) -> None:
        """Stop a guest's vCPUs."""
        if (await self._present(guest_id)).phase is Phase.RUNNING:
            await self._call(guest_id, self._hypervisor.pause)

    async def press_power(self, guest_id: str) -> None:
        """Ask a guest to shut down."""
        if (await self._present(guest_id)).phase is Phase.RUNNING:
            await self._call(guest_id, self._hypervisor.press_power)

    async def cut_power(self, guest_id: str) -> None:
        """Destroy a guest and its adapters immediately."""
        await self._call(guest_id, self._end)

    async def forget(self, guest_id: str) -> None:
        """Destroy a guest and delete its folder."""
        await self.cut_power(guest_id)
        self._guest_folder(guest_id).remove()

    async def plug_disk(self, guest_id: str, disk: Disk) -> None:
        """Hot-plug a disk."""
        await self._plug(guest_id, disk.id, lambda id_: self._plug_disk(id_, disk))

    async def plug_port(self, guest_id: str, port_id: str, tap: Tap) -> None:
        """Hot-plug a network interface."""
        await self._plug(guest_id, port_id, lambda id_: self._plug_port(id_, port_id, tap))

    async def unplug(self, guest_id: str, device_id: str) -> None:
        """Ask a guest to release a device, and stop the device's adapter once it has."""
        await self._call(guest_id, lambda id_: self._hypervisor.unplug(id_, device_id))
        if device_id not in (await self._present(guest_id)).devices:
            await self._call(guest_id, lambda id_: self._adapters(id_).remove(device_id))

    async def read_console(self, guest_id: str, size_bytes_max: int) -> bytes:
        """Return the tail of a guest's serial console log."""
        await trio.lowlevel.checkpoint()
        return self._guest_folder(guest_id).read_console(size_bytes_max)

    async def open_console(self, guest_id: str, console: Console) -> Stream:
        """Raise `DriverError`: interactive consoles are not supported."""
        raise DriverError(guest_id, "its host has no interactive console, only a console log")

    async def grow_disk(self, guest_id: str, disk: Disk) -> None:
        """Raise `DriverError`. `find` reports no disk sizes, so the agent never calls this."""
        raise DriverError(guest_id, "its host applies a new disk size only at the next start")

    async def diagnose(self, guest_id: str) -> Diagnostics:
        """Raise `DriverError`: diagnostics are not supported."""
        raise DriverError(guest_id, "its host has no diagnostics")

    async def set_password(self, guest_id: str, user: str, password: str) -> None:
        """Raise `DriverError`: setting passwords is not supported."""
        raise DriverError(guest_id, "its host does not set passwords")

    async def interrupt(self, guest_id: str) -> None:
        """Raise `DriverError`: non-maskable interrupts are not supported."""
        raise DriverError(guest_id, "its host does not interrupt guests")

    def _define(self, cloud: str, guest: Guest, taps: Mapping[str, Tap], drive: bytes) -> None:
        folder = self._guest_folder(guest.id)
        self._end(guest.id)
        folder.make()
        self._files.replace(folder.path / _UNFINISHED, b"")
        spec = Spec(
            cloud=cloud, guest=guest, machine="none", cpu="", accelerator="kvm", user=0, folders={}
        )
        folder.write(spec)
        self._files.replace(folder.path / DRIVE, drive)
        cd = folder.path / DRIVE if drive else None
        self._hypervisor.define(guest, folder.path / "console.log", cd)
        for disk in guest.disks:
            self._plug_disk(guest.id, disk)
        for port_id in guest.ports:
            self._plug_port(guest.id, port_id, taps[port_id])
        self._files.rename(folder.path / _UNFINISHED, folder.path / _READY)

    async def _plug(self, guest_id: str, device_id: str, plug: Callable[[str], None]) -> None:
        if device_id in (await self._present(guest_id)).devices:
            return
        await self.unplug(guest_id, device_id)  # an earlier attempt may have left it half attached
        try:
            await self._call(guest_id, plug)
        except DriverError:
            await self.unplug(guest_id, device_id)
            raise

    def _plug_disk(self, guest_id: str, disk: Disk) -> None:
        self._hypervisor.plug_disk(guest_id, disk, self._adapters(guest_id).serve(disk))

    def _plug_port(self, guest_id: str, port_id: str, tap: Tap) -> None:
        self._hypervisor.plug_port(guest_id, self._adapters(guest_id).bridge(port_id, tap))

    def _end(self, guest_id: str) -> None:
        """Destroy a guest, adapters first: a machine that is blocked on a disk may not stop."""
        adapters = self._adapters(guest_id)
        for device_id in adapters.ids():
            adapters.remove(device_id)
        self._hypervisor.undefine(guest_id)

    async def _present(self, guest_id: str) -> Found:
        observed = await self._call(guest_id, self._observe)
        if observed.phase is Phase.DEAD:
            raise DriverError(guest_id, "it is switched off")
        return observed

    async def _observe_all(self) -> Mapping[str, Found]:
        guests: dict[str, Found] = {}

        async def observe(guest_id: str) -> None:
            try:
                guests[guest_id] = await self._call(guest_id, self._observe, OBSERVE_DEADLINE_S)
            except DriverError as error:
                guests[guest_id] = self._guest_folder(guest_id).found(Phase.SILENT, str(error))

        async with trio.open_nursery() as nursery:
            for id_ in self._files.entries(self._folder):
                self._guest_folder(id_).trim_console()
                nursery.start_soon(observe, id_)
        return guests

    def _observe(self, guest_id: str) -> Found:
        if guest_id in self._starting:
            return Found(phase=Phase.STARTING)
        folder, adapters = self._guest_folder(guest_id), self._adapters(guest_id)
        spec, marks = folder.read(), self._files.entries(folder.path)
        if _UNFINISHED in marks or (state := self._hypervisor.look(guest_id)) is None:
            return folder.found(Phase.DEAD)
        phase, devices = state
        if phase in (Phase.HALTED, Phase.DEAD):
            if _READY not in marks:
                return folder.found(phase)
            phase = Phase.READY
        if lost := sorted(one for one in devices if not adapters.is_running(one)):
            return folder.found(Phase.BROKEN, f"the adapter of {lost[0]} has ended")
        observed = replace(folder.found(phase), devices=devices, halves=adapters.ids() - devices)
        if spec is None:
            return observed
        return replace(observed, vcpus=spec.guest.vcpus, memory_mib=spec.guest.memory_mib)

    async def _call(
        self, guest_id: str, function: Callable[[str], T], deadline_s: float = CALL_DEADLINE_S
    ) -> T:
        """Run `function(guest_id)` in a thread. On cancel: the thread keeps running."""
        errors: tuple[type[Exception], ...] = (OSError, DiskError, *self._hypervisor.errors)
        try:
            with trio.move_on_after(deadline_s):
                return await self._threads.run_apart(function, guest_id)
        except errors as error:
            raise DriverError(guest_id, str(error)) from error
        raise DriverError(guest_id, "the hypervisor does not answer")

    def _guest_folder(self, guest_id: str) -> GuestFolder:
        return GuestFolder(self._files, self._folder / guest_id)

    def _adapters(self, guest_id: str) -> Adapters:
        return Adapters(self._files, self._folder / guest_id)
