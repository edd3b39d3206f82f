"""Runs guests by libvirtd. A guest has a folder, and a domain until its power is cut."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any, TypeVar

import libvirt
import trio
from pydantic import ValidationError

from atoll.errors import OperatorError
from atoll.qmp import RefusedError
from atoll.world import DiskError, Stream, World
from compute.driver.base import Stationary
from compute.driver.interface import (
    NO_AGENT,
    Console,
    Diagnostics,
    DriverError,
    Found,
    Host,
    Phase,
    Tap,
)
from compute.driver.libvirt import domain as domains
from compute.driver.libvirt.description import (
    ALIAS,
    domain_xml,
    qemu_uid,
    serial_socket,
    targets_of,
)
from compute.driver.qemu.diagnostics import diagnose
from compute.driver.qemu.folder import DRIVE, GuestFolder, Spec
from compute.driver.qemu.machine import LOOK_DEADLINE_S
from compute.driver.qemu.program import Program, examine
from compute.driver.qemu.users import GuestUsers
from compute.driver.streams import SocketEnd
from compute.driver.this_host import this_host
from compute.protocol.desired_state import Disk, Guest
from compute.settings import ComputeSettings

URI = "qemu:///system"
CALL_DEADLINE_S = 60.0
LOOK_INTERVAL_S = 0.5

T = TypeVar("T")


@asynccontextmanager
async def open_libvirt(
    folder: Path, settings: ComputeSettings, world: World
) -> AsyncIterator[LibvirtDriver]:
    """Have a driver; see `compute.driver.qemu.open_qemu`. libvirtd may come and go meanwhile.

    Raises:
        OperatorError: QEMU is not installed, or we are not root.
    """
    users = GuestUsers.own()
    if not users.is_root:
        raise OperatorError("compute.driver: libvirt keeps consoles for root; `qemu` needs no root")
    libvirt.registerErrorHandler(lambda _context, _error: None, None)  # else it prints them, too
    yield LibvirtDriver(folder, await examine(settings, users), world)


class LibvirtDriver(Stationary):
    """See `compute.driver.interface.Driver`. libvirt would move no interface with a guest."""

    def __init__(self, folder: Path, program: Program, world: World) -> None:
        super().__init__()
        self._folder = folder
        self._program = program
        self._world = world
        self._connection: Any = None
        self._uid = 0
        self._seen: object = None

    async def describe(self) -> Host:
        """Return what the host has."""
        program = self._program
        return this_host("QEMU", program.version, program.accelerator, program.cpu, ())

    async def find(self) -> Mapping[str, Found]:
        """Return all guests that there is a trace of."""
        self._seen = await self._states()
        found: dict[str, Found] = {}

        async def note(guest_id: str) -> None:
            found[guest_id] = await self._look(guest_id)

        async with trio.open_nursery() as nursery:
            for id_ in self._world.disk.entries(self._folder):
                nursery.start_soon(note, id_)
        if any(one.phase is Phase.SILENT for one in found.values()):
            self._seen = None  # it may answer again without any change of its state
        return found

    async def changed(self) -> None:
        """Return when a guest may have changed by itself."""
        while True:
            await trio.sleep(LOOK_INTERVAL_S)
            if await self._states() != self._seen:
                return

    async def start(
        self, cloud: str, guest: Guest, taps: Mapping[str, Tap], drive: bytes = b""
    ) -> None:
        """Have a guest ready to run, unless it is there."""
        if (await self._look(guest.id)).phase is not Phase.DEAD:
            return
        program, folder = self._program, self._of(guest.id)
        spec = Spec(
            cloud=cloud,
            guest=guest,
            machine=program.machine,
            cpu=program.cpu,
            accelerator=program.accelerator,
            user=0,
            folders={},
        )

        def create(connection: Any) -> None:
            folder.make()
            folder.write(spec)
            self._allow(guest.id, guest.disks)
            if drive:
                self._world.disk.replace(folder.path / DRIVE, drive)
                folder.path.chmod(0o711)  # libvirt gives the file itself to QEMU's user
            domain = connection.defineXML(domain_xml(spec, folder.path, has_drive=bool(drive)))
            domain.createWithFlags(libvirt.VIR_DOMAIN_START_PAUSED)
            pid = Path(f"/run/libvirt/qemu/{domain.name()}.pid").read_bytes()
            self._world.disk.replace(folder.path / "pid", pid)  # for the watchdog
            for port_id in reversed(guest.ports):
                domains.plug_port(domain, port_id, taps[port_id])

        async with self._start_of(guest.id):
            await self._call(guest.id, create)

    async def resume(self, guest_id: str) -> None:
        """Let a guest run."""
        await self._do(guest_id, domains.resume)

    async def pause(self, guest_id: str) -> None:
        """Stop a guest's processors."""
        await self._do(guest_id, lambda domain: domain.suspend())

    async def press_power(self, guest_id: str) -> None:
        """Ask a guest to switch itself off."""
        button = libvirt.VIR_DOMAIN_SHUTDOWN_ACPI_POWER_BTN
        await self._do(guest_id, lambda domain: domain.shutdownFlags(button))

    async def cut_power(self, guest_id: str) -> None:
        """End a guest at once, and have libvirt forget it."""

        def end(connection: Any) -> None:
            if (domain := domains.find(connection, guest_id)) is not None:
                if domain.isActive():
                    domain.destroy()
                domain.undefine()
            self._of(guest_id).grants.revoke()

        await self._call(guest_id, end)

    async def forget(self, guest_id: str) -> None:
        """End a guest and remove its folder."""
        await self.cut_power(guest_id)
        self._of(guest_id).remove()

    async def plug_disk(self, guest_id: str, disk: Disk) -> None:
        """Give a guest a disk."""

        def plug(domain: Any) -> None:
            self._allow(guest_id, [disk])
            domains.plug_disk(domain, disk)

        await self._do(guest_id, plug)

    def grant_disks(self, guest: Guest) -> None:
        """See `compute.driver.interface.Granting`."""
        try:
            if self._connection is not None and self._of(guest.id).processes():
                self._allow(guest.id, guest.disks)
        except (OSError, DiskError, ValidationError) as error:
            raise DriverError(guest.id, str(error)) from error

    def _allow(self, guest_id: str, disks: Iterable[Disk]) -> None:
        self._of(guest_id).grants.allow(self._uid, disks)

    async def plug_port(self, guest_id: str, port_id: str, tap: Tap) -> None:
        """Give a guest an interface."""
        await self._do(guest_id, lambda domain: domains.plug_port(domain, port_id, tap))

    async def unplug(self, guest_id: str, device_id: str) -> None:
        """Ask a guest to let go of a disk or port."""

        def unplug(domain: Any) -> None:
            domains.unplug(domain, device_id)
            if device_id not in targets_of(domain.XMLDesc()):
                self._of(guest_id).grants.revoke(device_id)

        await self._do(guest_id, unplug)

    async def grow_disk(self, guest_id: str, disk: Disk) -> None:
        """Tell a guest the new size of a disk."""
        await self._do(guest_id, lambda domain: domains.grow_disk(domain, disk))

    async def read_console(self, guest_id: str, size_bytes_max: int) -> bytes:
        """Return the end of what a guest wrote since virtlogd last began a new file."""
        await trio.lowlevel.checkpoint()
        return self._of(guest_id).tail("console.log", size_bytes_max)

    async def open_console(self, guest_id: str, console: Console) -> Stream:
        """Return a connection to a console of a guest."""
        if console is Console.VNC:
            fd = await self._do(guest_id, lambda domain: domain.openGraphicsFD(0))
            return SocketEnd(trio.socket.socket(fileno=fd))
        try:
            return await self._world.network.connect(serial_socket(guest_id))
        except ConnectionError as error:
            raise DriverError(guest_id, "it is switched off") from error

    async def diagnose(self, guest_id: str) -> Diagnostics:
        """Return what a guest has used."""

        async def ask(command: str) -> Any:
            return await self._do(guest_id, lambda domain: domains.ask(domain, command))

        try:
            return await diagnose(ask, lambda name: name.partition(ALIAS)[2])
        except OSError as error:
            raise DriverError(guest_id, "it has ended") from error

    async def set_password(self, guest_id: str, user: str, password: str) -> None:
        """Have the agent in a guest set a user's password."""
        spec = self._of(guest_id).read()
        if spec and not spec.guest.has_agent:
            raise DriverError(guest_id, NO_AGENT)
        await self._do(guest_id, lambda domain: domain.setUserPassword(user, password))

    async def interrupt(self, guest_id: str) -> None:
        """Send a guest a non-maskable interrupt."""
        await self._do(guest_id, lambda domain: domain.injectNMI())

    async def _look(self, guest_id: str) -> Found:
        if guest_id in self._starting:
            return Found(phase=Phase.STARTING)
        if (spec := self._of(guest_id).read()) is None:
            return Found(phase=Phase.DEAD)

        def look(connection: Any) -> Found:
            domain = domains.find(connection, guest_id)
            return spec.found(Phase.DEAD) if domain is None else domains.look(domain, spec)

        try:
            return await self._call(guest_id, look, LOOK_DEADLINE_S)
        except DriverError as error:
            return spec.found(Phase.SILENT, str(error))

    async def _states(self) -> object:
        """Return what differs whenever the state of a domain does, or that of libvirtd."""

        def states(connection: Any) -> object:
            stats = connection.getAllDomainStats(libvirt.VIR_DOMAIN_STATS_STATE)
            return {domain.name(): state for domain, state in stats}

        with suppress(DriverError):
            return await self._call("", states, LOOK_DEADLINE_S)
        return None

    async def _do(self, guest_id: str, work: Callable[[Any], T]) -> T:
        """Return what blocking work makes of a guest's running domain."""

        def run(connection: Any) -> T:
            domain = domains.find(connection, guest_id)
            if domain is None or not domain.isActive():
                raise RefusedError("it is switched off")
            return work(domain)

        return await self._call(guest_id, run)

    async def _call(
        self, guest_id: str, work: Callable[[Any], T], deadline_s: float = CALL_DEADLINE_S
    ) -> T:
        """Return what blocking work makes of the connection. On cancel: the work goes on."""

        def run() -> T:
            if self._connection is None or not self._connection.isAlive():
                connection = libvirt.open(URI)
                self._uid, self._connection = qemu_uid(connection.getCapabilities()), connection
            return work(self._connection)

        try:
            with trio.move_on_after(deadline_s):
                return await self._world.threads.run_apart(run)
        except (libvirt.libvirtError, RefusedError, DiskError, OSError, ValidationError) as error:
            raise DriverError(guest_id, str(error)) from error
        raise DriverError(guest_id, "libvirtd does not answer")

    def _of(self, guest_id: str) -> GuestFolder:
        return GuestFolder(self._world.disk, self._folder / guest_id)
