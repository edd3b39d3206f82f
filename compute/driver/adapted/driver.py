"""Makes a driver of a `Hypervisor`. A guest has a folder, and a machine until its power is cut."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import TypeVar

import trio

from atoll.errors import OperatorError
from atoll.world import DiskError, Stream, World
from compute.driver.adapted.adapters import Adapters
from compute.driver.adapted.hypervisor import Hypervisor
from compute.driver.base import Stationary
from compute.driver.interface import Console, Diagnostics, DriverError, Found, Host, Phase, Tap
from compute.driver.qemu.folder import DRIVE, GuestFolder, Spec
from compute.protocol.desired_state import Disk, Guest

CALL_DEADLINE_S, LOOK_DEADLINE_S = 120.0, 10.0
LOOK_INTERVAL_S = 2.0
_READY, _UNFINISHED = "ready", "unfinished"
"""Files that tell why a machine is off: it has not run yet, or its start was broken off."""

T = TypeVar("T")


async def adapt(hypervisor: Hypervisor, folder: Path, world: World) -> AdaptedDriver:
    """Return a driver. On cancel: nothing happens.

    Raises:
        OperatorError: we are not root, or the hypervisor does not answer.
    """
    if os.geteuid() != 0:
        raise OperatorError("compute.driver: this one needs root; `qemu` does not")
    driver = AdaptedDriver(hypervisor, folder.absolute(), world)
    try:
        await driver.describe()
    except DriverError as error:
        raise OperatorError(f"compute.driver: {error}") from error
    return driver


class AdaptedDriver(Stationary):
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
        """Return what the host has."""
        if self._host is None:
            host = await self._call("", lambda _id: self._hypervisor.describe())
            self._host = host
        return self._host

    async def find(self) -> Mapping[str, Found]:
        """Return all guests that there is a trace of."""
        self._found = await self._look_at_all()
        return self._found

    async def changed(self) -> None:
        """Return when a guest has changed."""
        await trio.sleep(LOOK_INTERVAL_S)
        while await self._look_at_all() == self._found:
            await trio.sleep(LOOK_INTERVAL_S)

    async def start(
        self, cloud: str, guest: Guest, taps: Mapping[str, Tap], drive: bytes = b""
    ) -> None:
        """Have a guest ready to run, unless it is there."""
        if (await self._call(guest.id, self._look)).phase is not Phase.DEAD:
            return
        async with self._start_of(guest.id):
            await self._call(guest.id, lambda _id: self._define(cloud, guest, taps, drive))

    async def resume(self, guest_id: str) -> None:
        """Let a guest run."""
        if (await self._present(guest_id)).phase in (Phase.READY, Phase.PAUSED):
            await self._call(guest_id, self._hypervisor.resume)
            self._files.unlink(self._folder / guest_id / _READY)

    async def pause(self, guest_id: str) -> None:
        """Stop a guest's processors."""
        if (await self._present(guest_id)).phase is Phase.RUNNING:
            await self._call(guest_id, self._hypervisor.pause)

    async def press_power(self, guest_id: str) -> None:
        """Ask a guest to switch itself off."""
        if (await self._present(guest_id)).phase is Phase.RUNNING:
            await self._call(guest_id, self._hypervisor.press_power)

    async def cut_power(self, guest_id: str) -> None:
        """End a guest at once, and its adapters."""
        await self._call(guest_id, self._end)

    async def forget(self, guest_id: str) -> None:
        """End a guest and remove its folder."""
        await self.cut_power(guest_id)
        self._of(guest_id).remove()

    async def plug_disk(self, guest_id: str, disk: Disk) -> None:
        """Give a guest a disk."""
        await self._plug(guest_id, disk.id, lambda id_: self._plug_disk(id_, disk))

    async def plug_port(self, guest_id: str, port_id: str, tap: Tap) -> None:
        """Give a guest an interface."""
        await self._plug(guest_id, port_id, lambda id_: self._plug_port(id_, port_id, tap))

    async def unplug(self, guest_id: str, device_id: str) -> None:
        """Ask a guest to let go of a device; its adapter ends once it has."""
        await self._call(guest_id, lambda id_: self._hypervisor.unplug(id_, device_id))
        if device_id not in (await self._present(guest_id)).devices:
            await self._call(guest_id, lambda id_: self._adapters(id_).remove(device_id))

    async def read_console(self, guest_id: str, size_bytes_max: int) -> bytes:
        """Return the end of what a guest wrote to its serial console."""
        await trio.lowlevel.checkpoint()
        return self._of(guest_id).read_console(size_bytes_max)

    async def open_console(self, guest_id: str, console: Console) -> Stream:
        """Refuse."""
        raise DriverError(guest_id, "its host has only the log of its console")

    async def grow_disk(self, guest_id: str, disk: Disk) -> None:
        """Refuse; `find` tells no sizes, so no agent asks."""
        raise DriverError(guest_id, "its host shows a larger disk at the next start")

    async def diagnose(self, guest_id: str) -> Diagnostics:
        """Refuse."""
        raise DriverError(guest_id, "its host has no diagnostics")

    async def set_password(self, guest_id: str, user: str, password: str) -> None:
        """Refuse."""
        raise DriverError(guest_id, "its host does not set passwords")

    async def interrupt(self, guest_id: str) -> None:
        """Refuse."""
        raise DriverError(guest_id, "its host does not interrupt guests")

    def _define(self, cloud: str, guest: Guest, taps: Mapping[str, Tap], drive: bytes) -> None:
        folder = self._of(guest.id)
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
        await self.unplug(guest_id, device_id)  # which may be half there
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
        """End the adapters first: a machine that waits for its disk may not end before."""
        adapters = self._adapters(guest_id)
        for device_id in adapters.ids():
            adapters.remove(device_id)
        self._hypervisor.undefine(guest_id)

    async def _present(self, guest_id: str) -> Found:
        found = await self._call(guest_id, self._look)
        if found.phase is Phase.DEAD:
            raise DriverError(guest_id, "it is switched off")
        return found

    async def _look_at_all(self) -> Mapping[str, Found]:
        found: dict[str, Found] = {}

        async def note(guest_id: str) -> None:
            try:
                found[guest_id] = await self._call(guest_id, self._look, LOOK_DEADLINE_S)
            except DriverError as error:
                found[guest_id] = self._of(guest_id).found(Phase.SILENT, str(error))

        async with trio.open_nursery() as nursery:
            for id_ in self._files.entries(self._folder):
                self._of(id_).trim_console()
                nursery.start_soon(note, id_)
        return found

    def _look(self, guest_id: str) -> Found:
        if guest_id in self._starting:
            return Found(phase=Phase.STARTING)
        folder, adapters = self._of(guest_id), self._adapters(guest_id)
        spec, marks = folder.read(), self._files.entries(folder.path)
        if _UNFINISHED in marks or (seen := self._hypervisor.look(guest_id)) is None:
            return folder.found(Phase.DEAD)
        phase, devices = seen
        if phase in (Phase.HALTED, Phase.DEAD):
            if _READY not in marks:
                return folder.found(phase)
            phase = Phase.READY
        if lost := sorted(one for one in devices if not adapters.process(one)):
            return folder.found(Phase.BROKEN, f"the adapter of {lost[0]} has ended")
        found = replace(folder.found(phase), devices=devices, halves=adapters.ids() - devices)
        if spec is None:
            return found
        return replace(found, vcpus=spec.guest.vcpus, memory_mib=spec.guest.memory_mib)

    async def _call(
        self, guest_id: str, work: Callable[[str], T], deadline_s: float = CALL_DEADLINE_S
    ) -> T:
        """Return what blocking work makes of a guest's id. On cancel: the work goes on."""
        errors: tuple[type[Exception], ...] = (OSError, DiskError, *self._hypervisor.errors)
        try:
            with trio.move_on_after(deadline_s):
                return await self._threads.run_apart(work, guest_id)
        except errors as error:
            raise DriverError(guest_id, str(error)) from error
        raise DriverError(guest_id, "the hypervisor does not answer")

    def _of(self, guest_id: str) -> GuestFolder:
        return GuestFolder(self._files, self._folder / guest_id)

    def _adapters(self, guest_id: str) -> Adapters:
        return Adapters(self._files, self._folder / guest_id)
