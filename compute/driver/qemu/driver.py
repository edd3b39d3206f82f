"""The QEMU driver. All its state comes from the guests' folders and their monitors."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import AsyncIterator, Collection, Iterator, Mapping
from contextlib import aclosing, asynccontextmanager, contextmanager, suppress
from dataclasses import replace
from pathlib import Path

import trio
from pydantic import ValidationError

from atoll.errors import OperatorError
from atoll.qmp import LostError, RefusedError
from atoll.world import DiskError, Stream, World
from compute.driver.interface import (
    NO_AGENT,
    Console,
    Diagnostics,
    DriverError,
    Feature,
    Found,
    Host,
    Phase,
    Tap,
    room_to_grow,
)
from compute.driver.qemu import cpus, hotplug, mirror, slots, transfer
from compute.driver.qemu.cgroups import OVERHEAD_MIB_MAX, Cgroup, delegated
from compute.driver.qemu.command_line import command_line
from compute.driver.qemu.devices import MIB, socket_of
from compute.driver.qemu.diagnostics import diagnose, guest_memory_used_mib, resident_mib
from compute.driver.qemu.folder import (
    CONSOLE_SIZE_BYTES_MAX,
    SAVED,
    SPEC,
    TPM_PID,
    AlreadyRunningError,
    GuestFolder,
    Spec,
    open_folders,
)
from compute.driver.qemu.guest_agent import set_password
from compute.driver.qemu.machine import OBSERVE_DEADLINE_S, QUIT_DEADLINE_S, Machine
from compute.driver.qemu.netdev import open_netdevs
from compute.driver.qemu.nvram import Nvram
from compute.driver.qemu.process import POLL_S, UnkillableError, ended, kill, launch
from compute.driver.qemu.program import Program, probe_qemu
from compute.driver.qemu.saved import SavedState
from compute.driver.qemu.users import GuestUsers
from compute.driver.streams import Buffered, SocketEnd, pour
from compute.driver.this_host import this_host
from compute.protocol.desired_state import Disk, Guest
from compute.protocol.hardware import QUEUES_MAX, Hardware
from compute.settings import ComputeSettings
from storage.volume.nbd.grants import Grants

START_DEADLINE_S = 30.0
DISK_RESERVED_MIB = 1024
"""Suspending a guest must leave this much of the host's disk free."""
FROZEN = "it is frozen until the store confirms that its root disk is attached to this host"
_ID = re.compile(r"[0-9a-f-]{36}")


@asynccontextmanager
async def open_qemu(
    folder: Path, settings: ComputeSettings, world: World
) -> AsyncIterator[QemuDriver]:
    """Open the QEMU driver. It adopts running guests, and they outlive it.

    Args:
        folder: contains one subfolder per guest.

    Raises:
        OperatorError: QEMU is not installed, or there are no uids or cgroups for guests.
    """
    users, cgroups = GuestUsers.own(), delegated(settings.cgroup)
    program = await probe_qemu(settings, users)
    async with trio.open_nursery() as nursery:
        driver = QemuDriver(folder, program, users, cgroups, world, nursery)
        driver.grant_first_disks()
        yield driver
        nursery.cancel_scope.cancel()


class QemuDriver:
    """See `compute.driver.interface.Driver`."""

    def __init__(
        self,
        folder: Path,
        program: Program,
        users: GuestUsers,
        cgroups: Path | None,
        world: World,
        nursery: trio.Nursery,
    ) -> None:
        """Create a driver; use `open_qemu` instead."""
        self._folder = folder
        self._program = program
        self._users = users
        self._cgroups = cgroups
        self._world = world
        self._files = world.disk
        self._nursery = nursery
        self._machines: dict[str, Machine] = {}
        self._connecting: defaultdict[str, trio.Lock] = defaultdict(trio.Lock)
        self._starting: set[str] = set()
        self._shared: list[Path] = []
        self._cpu_features: dict[str, tuple[str, ...]] = {}
        self._change = trio.Event()

    async def describe(self) -> Host:
        """Return the host's capacity and features."""
        program = self._program
        host = this_host("QEMU", program.version, program.accelerator, program.cpu, tuple(Feature))
        return replace(host, has_cd_drive=True, capabilities=program.capabilities)

    async def find(self) -> Mapping[str, Found]:
        """Return the observed state of every guest, by id."""
        self._change = trio.Event()
        guests: dict[str, Found] = {}
        async with trio.open_nursery() as nursery:
            for id_ in self._ids():
                nursery.start_soon(self._observe, id_, guests)
        return guests

    async def changed(self) -> None:
        """Wait until a guest may have changed state by itself."""
        await self._change.wait()

    async def start(
        self, cloud: str, guest: Guest, taps: Mapping[str, Tap], drive: bytes = b""
    ) -> None:
        """Start or restore a guest's process, with its vCPUs stopped, unless it is running."""
        folder = self._guest_folder(guest.id)
        if guest.id in self._starting or folder.is_running():
            return
        before = folder.read()
        with _driver_errors(guest.id):
            if folder.is_saved() and before and before.guest.starts == guest.starts:
                file = self._files.open(folder.path / SAVED)
                async with aclosing(SavedState(self._world, file)) as saved:
                    if not await saved.is_intact():
                        raise RefusedError("its saved memory is damaged; a hard reboot drops it")
                    await self.receive(cloud, guest, taps, Buffered(saved))
            else:
                folder.drop_saved()
                await self._launch(cloud, guest, taps, drive)

    async def resume(self, guest_id: str) -> None:
        """Start a guest's vCPUs."""
        with _driver_errors(guest_id):
            machine = await self._connect(guest_id)
            self._guest_folder(guest_id).drop_saved()
            if self._cgroups and (observed := await machine.look()).vcpus:  # if `start` crashed
                self._confine(guest_id, observed.vcpus, observed.memory_mib)
            await machine.resume()

    async def pause(self, guest_id: str) -> None:
        """Stop a guest's vCPUs."""
        with _driver_errors(guest_id):
            await (await self._connect(guest_id)).pause()

    async def press_power(self, guest_id: str) -> None:
        """Press a guest's ACPI power button."""
        with _driver_errors(guest_id):
            await (await self._connect(guest_id)).press_power()

    async def cut_power(self, guest_id: str) -> None:
        """Destroy a guest immediately, and revoke its disk grants."""
        with _driver_errors(guest_id):
            self._guest_folder(guest_id).drop_saved()
            await self._end(guest_id)
            self._revoke_all(self._guest_folder(guest_id))

    async def forget(self, guest_id: str) -> None:
        """Destroy a guest, and delete its folder and cgroup."""
        await self.cut_power(guest_id)
        self._guest_folder(guest_id).remove()
        self._cgroup(guest_id).remove()
        self._connecting.pop(guest_id, None)

    async def plug_disk(self, guest_id: str, disk: Disk) -> None:
        """Hot-plug a disk."""
        with _driver_errors(guest_id):
            machine = await self._connect(guest_id)
            self._guest_folder(guest_id).grants.allow(self._users.uid(machine.spec.user), [disk])
            await machine.plug_disk(disk)

    def grant_disks(self, guest: Guest) -> None:
        """See `compute.driver.interface.Granting`."""
        folder = self._guest_folder(guest.id)
        with _driver_errors(guest.id):
            if folder.is_running() and (spec := folder.read()):
                folder.grants.allow(self._users.uid(spec.user), guest.disks)
                if (swapped := spec.with_swaps(guest)) != spec:
                    folder.write(swapped)  # the watchdog would freeze it for its old root disk

    def revoke_disks(self, guest_id: str, keep: Collection[str]) -> None:
        """See `compute.driver.interface.Granting`."""
        with _driver_errors(guest_id):
            self._guest_folder(guest_id).grants.revoke(keep)

    def grant_first_disks(self) -> None:
        """Grant disk access at once to the guests that an earlier release started."""
        for folder in map(self._guest_folder, self._ids()):
            if (spec := folder.read()) and not folder.grants.exists():
                with suppress(DriverError):  # the agent tries again, and logs the reason
                    self.grant_disks(spec.guest)

    async def plug_port(self, guest_id: str, port_id: str, tap: Tap) -> None:
        """Hot-plug a network interface."""
        with _driver_errors(guest_id):
            machine = await self._connect(guest_id)
            with open_netdevs(machine.spec, {port_id: tap}) as netdevs:
                await machine.plug_port(netdevs[port_id])

    async def read_nvram(self, guest_id: str) -> Mapping[str, bytes]:
        """See `compute.driver.interface.NvramKeeper`."""
        with _driver_errors(guest_id):
            return await self._world.threads.run(self._nvram(guest_id).read)

    async def restore_nvram(self, guest_id: str, parts: Mapping[str, bytes]) -> None:
        """See `compute.driver.interface.NvramKeeper`."""
        with _driver_errors(guest_id):
            await self._world.threads.run(self._nvram(guest_id).restore, parts)

    async def unplug(self, guest_id: str, device_id: str) -> None:
        """Ask a guest to release a disk or port."""
        with _driver_errors(guest_id):
            await (await self._connect(guest_id)).unplug(device_id)

    async def read_console(self, guest_id: str, size_bytes_max: int) -> bytes:
        """Return the tail of a guest's serial console log."""
        await trio.lowlevel.checkpoint()
        return self._guest_folder(guest_id).read_console(size_bytes_max)

    async def open_console(self, guest_id: str, console: Console) -> Stream:
        """Return a connection to a console of a guest."""
        with _driver_errors(guest_id):
            machine = await self._connect(guest_id)
            if console is Console.VNC:
                return SocketEnd(await machine.open_screen())
            return SocketEnd(await self._guest_folder(guest_id).connect("serial"))

    async def suspend(self, guest_id: str) -> None:
        """Save a guest's memory to disk, and stop its process."""
        folder = self._guest_folder(guest_id)
        with _driver_errors(guest_id):
            if not folder.is_saved():  # if it is, the guest has not run since
                machine = await self._connect(guest_id)
                size_mib = (await machine.look()).memory_mib
                if self._files.free_bytes(folder.path) < (size_mib + DISK_RESERVED_MIB) * MIB:
                    raise RefusedError(
                        f"its host lacks the disk space to save {size_mib} MiB of memory"
                    )
                await machine.pause()
                file = self._files.create(folder.path)
                async with aclosing(SavedState(self._world, file)) as saved:
                    await self.send(guest_id, Buffered(saved))
                    await saved.keep(folder.path / SAVED)
            await self._end(guest_id)

    async def grow(self, guest_id: str, vcpus: int, memory_mib: int) -> None:
        """Hot-plug vCPUs or memory."""
        with _driver_errors(guest_id):
            machine = await self._connect(guest_id)
            self._confine(guest_id, vcpus, memory_mib)
            await hotplug.grow(machine.monitor, machine.spec, vcpus, memory_mib)

    async def grow_disk(self, guest_id: str, disk: Disk) -> None:
        """Notify a guest of a disk's new size."""
        with _driver_errors(guest_id):
            await hotplug.grow_disk((await self._connect(guest_id)).monitor, disk)

    def share_folders(self, folders: Collection[Path]) -> None:
        """See `compute.driver.interface.DiskMirrorer`."""
        self._shared = [folder.resolve() for folder in folders]

    async def start_mirror(self, guest_id: str, disk: Disk) -> None:
        """See `compute.driver.interface.DiskMirrorer`."""
        with _driver_errors(guest_id):
            machine, target = await self._connect(guest_id), replace(disk, uri=disk.swap_uri)
            self._guest_folder(guest_id).grants.allow(self._users.uid(machine.spec.user), [target])
            await mirror.start(machine.monitor, disk, machine.spec.folders)

    async def sync_mirror(self, guest_id: str, disk_id: str) -> None:
        """See `compute.driver.interface.DiskMirrorer`."""
        with _driver_errors(guest_id):
            await mirror.sync((await self._connect(guest_id)).monitor, disk_id)

    async def end_mirror(self, guest_id: str, disk: Disk, *, switches: bool) -> None:
        """See `compute.driver.interface.DiskMirrorer`."""
        with _driver_errors(guest_id):
            monitor = (await self._connect(guest_id)).monitor
            await (mirror.switch if switches else mirror.clear)(monitor, disk.id)
            self._guest_folder(guest_id).grants.revoke_other_exports(disk)

    async def send(self, guest_id: str, stream: Buffered) -> None:
        """Write a guest's spec, config drive, console log and memory to a stream."""
        folder = self._guest_folder(guest_id)
        with _driver_errors(guest_id):
            machine = await self._connect(guest_id)
            spec = await transfer.present_spec(machine)
            await stream.send_frame(SPEC.dump_json(spec))
            await stream.send_frame(folder.read_drive())
            await stream.send_frame(folder.read_console(CONSOLE_SIZE_BYTES_MAX))
            await transfer.emit(machine, stream)

    async def receive(
        self, cloud: str, guest: Guest, taps: Mapping[str, Tap], stream: Buffered
    ) -> None:
        """Create a guest from the stream that `send` writes."""
        folder = self._guest_folder(guest.id)
        ours, theirs = trio.socket.socketpair()
        with ours, theirs, _driver_errors(guest.id):
            sent = SPEC.validate_json(await stream.receive_frame())
            drive, console = await stream.receive_frame(), await stream.receive_frame()
            await self._launch(cloud, guest, taps, drive, (sent, theirs.fileno()))
            theirs.close()
            try:
                folder.inherit_console(console)
                await pour(stream, SocketEnd(ours), transfer.SILENCE_S_MAX)
                ours.close()
                await transfer.loaded((await self._connect(guest.id)).monitor)
            except (OSError, DiskError, LostError) as error:
                await kill(folder)
                await kill(folder, TPM_PID)
                raise RefusedError(folder.last_output_line() or str(error)) from error

    async def diagnose(self, guest_id: str) -> Diagnostics:
        """Return a guest's resource usage."""
        with _driver_errors(guest_id):
            machine = await self._connect(guest_id)
            diagnostics = await diagnose(machine.monitor.execute)
            if not machine.spec.hardware.generation:
                return diagnostics
            used_mib = await guest_memory_used_mib(machine.monitor)
            return replace(diagnostics, guest_memory_used_mib=used_mib, macs=await machine.macs())

    async def sample(self, guest_id: str, vcpus: int) -> Diagnostics:
        """Return a guest's counters; see `Sampler`."""
        with _driver_errors(guest_id):
            return await (await self._connect(guest_id)).sample(vcpus)

    async def set_password(self, guest_id: str, user: str, password: str) -> None:
        """Set a user's password through the guest agent."""
        with _driver_errors(guest_id):
            if not (await self._connect(guest_id)).spec.guest.has_agent:
                raise RefusedError(NO_AGENT)
            await set_password(await self._guest_folder(guest_id).connect("agent"), user, password)

    async def interrupt(self, guest_id: str) -> None:
        """Send a guest a non-maskable interrupt."""
        with _driver_errors(guest_id):
            await (await self._connect(guest_id)).monitor.execute("inject-nmi")

    async def _launch(
        self,
        cloud: str,
        guest: Guest,
        taps: Mapping[str, Tap],
        drive: bytes,
        incoming: tuple[Spec, int] | None = None,
    ) -> None:
        """Start QEMU. For an incoming guest, pass the sender's spec and the memory's socket."""
        folder = self._guest_folder(guest.id)
        self._starting.add(guest.id)
        try:
            folder.make()
            self._cgroup(guest.id).remove()  # resets its counters
            async with folder.open_for_start(drive) as fds:
                own = (socket_of(disk).parent for disk in guest.disks)
                with open_folders((*own, *filter(Path.is_dir, self._shared))) as folders:
                    spec = self._specify(cloud, guest, folder, folders)
                    if incoming:
                        spec, fds["state"] = transfer.adopt(incoming[0], spec), incoming[1]
                    self._revoke_all(folder)  # left by a process that crashed
                    folder.write(spec)
                    folder.grants.allow(self._users.uid(spec.user), guest.disks)
                    await self._spawn(spec, fds, taps)
            await (await self._connect(guest.id)).begin()
            self._confine(guest.id, spec.guest.vcpus, spec.guest.memory_mib + sum(spec.dimms_mib))
        except AlreadyRunningError:
            return
        except (OSError, OperatorError, LostError) as error:
            await self._end(guest.id)
            raise DriverError(guest.id, folder.last_output_line() or str(error)) from error
        finally:
            self._starting.discard(guest.id)

    async def _spawn(self, spec: Spec, fds: Mapping[str, int], taps: Mapping[str, Tap]) -> None:
        """Start the processes of a guest whose folder is ready: its TPM, if any, and QEMU."""
        guest, nvram = spec.guest, self._nvram(spec.guest.id)
        firmware = nvram.prepare_uefi(spec, self._program.firmware)
        async with nvram.open_for_start(spec, self._users, fds["log"]) as parts:
            with open_netdevs(spec, {port: taps[port] for port in guest.ports}) as netdevs:
                fds = {**fds, **parts}
                command = command_line(spec, self._users, fds, netdevs, firmware)
                ports = (fd for netdev in netdevs.values() for fd in netdev.fds)
                inherited = (*fds.values(), *spec.folders.values(), *ports)
                await launch(self._folder / guest.id, command, inherited, fds["log"])

    async def _end(self, guest_id: str) -> None:
        """Stop a guest's process: through its monitor if possible, otherwise by SIGKILL."""
        folder, machine = self._guest_folder(guest_id), self._machines.pop(guest_id, None)
        async with self._connecting[guest_id]:
            if machine is not None and not machine.is_closed and not folder.is_frozen():
                await machine.quit()
                if await ended(folder, QUIT_DEADLINE_S):
                    await ended(folder, QUIT_DEADLINE_S, TPM_PID)
            await kill(folder)
            await kill(folder, TPM_PID)

    async def _observe(self, guest_id: str, guests: dict[str, Found]) -> None:
        """Observe a guest, and store the result in `guests`."""
        folder = self._guest_folder(guest_id)
        if guest_id in self._starting:
            guests[guest_id] = Found(phase=Phase.STARTING)
            return
        folder.trim_console()
        try:
            if folder.is_frozen():
                raise LostError(FROZEN)
            machine = await self._connect(guest_id, OBSERVE_DEADLINE_S)
            observed = await self._with_cpu_features(await machine.look(), machine)
            guests[guest_id] = _check_tpm(_within_limits(observed, folder), folder)
        except LostError as error:
            if folder.is_running():
                phase, reason = Phase.SILENT, str(error)
            elif folder.is_saved():
                phase, reason = Phase.SAVED, ""
            else:
                phase = Phase.DEAD
                reason = self._cgroup(guest_id).cause_of_death() or folder.last_output_line()
            hardware = _started_with(folder) if phase is not Phase.SILENT else None
            guests[guest_id] = replace(folder.found(phase, reason), hardware=hardware)

    async def _with_cpu_features(self, observed: Found, machine: Machine) -> Found:
        """Add the features of a guest's CPU model, without those that this host cannot give."""
        if observed.hardware is None:
            return observed
        model = observed.hardware.cpu
        if model not in self._cpu_features:
            request = cpus.expansion_request(model)
            with suppress(LostError, RefusedError):  # unknown features are compared by name
                expansion = await machine.monitor.execute(
                    "query-cpu-model-expansion", request, deadline_s=OBSERVE_DEADLINE_S
                )
                offered = self._program.capabilities.cpu_features
                features = (name for name in cpus.features_in(expansion) if name in offered)
                self._cpu_features[model] = tuple(features)
        hardware = replace(observed.hardware, cpu_features=self._cpu_features.get(model, ()))
        return replace(observed, hardware=hardware)

    async def _connect(self, guest_id: str, deadline_s: float = START_DEADLINE_S) -> Machine:
        """Return a guest's running process, connecting to its monitor if necessary.

        Raises:
            LostError: the guest has no process, or its monitor accepts no connection.
        """
        async with self._connecting[guest_id]:  # a monitor serves one client at a time
            machine = self._machines.get(guest_id)
            if machine is not None and not machine.is_closed:
                return machine
            folder = self._guest_folder(guest_id)
            with trio.move_on_after(deadline_s):
                while folder.is_running():
                    try:
                        connection = await folder.connect("qmp")
                    except OSError:  # QEMU is still starting, or is exiting
                        await trio.sleep(POLL_S)
                        continue
                    machine = Machine(connection, folder.read(), self._change_seen)
                    self._machines[guest_id] = machine
                    self._nursery.start_soon(machine.listen)
                    return machine
                raise LostError("it is switched off")
            raise LostError("its monitor is closed")

    def _specify(
        self, cloud: str, guest: Guest, folder: GuestFolder, folders: dict[str, int]
    ) -> Spec:
        """Return the spec for a new process. The guest keeps its previous uid if that is free."""
        taken = {user for id_ in self._ids() if id_ != guest.id for user in self._users_of(id_)}
        before = folder.read()
        is_free = before is not None and before.user not in taken
        vcpus_max, memory_mib_max = room_to_grow(guest) if guest.grows else (0, 0)
        program, hardware = self._program, guest.hardware or Hardware()
        return Spec(
            cloud=cloud,
            guest=guest,
            machine=program.machine_for(hardware.machine),
            cpu=hardware.cpu or (program.cpu if hardware.generation else program.first_cpu),
            accelerator=program.accelerator,
            slots=slots.assign(guest, hardware.slots),
            queues=min(guest.vcpus, QUEUES_MAX) if hardware.generation else 1,
            user=before.user if before and is_free else self._users.free_number(taken),
            folders=folders,
            vcpus_max=vcpus_max,
            memory_mib_max=memory_mib_max,
        )

    def _users_of(self, guest_id: str) -> set[int]:
        """Return the host user numbers that a guest holds, from its spec or else its grants."""
        folder = self._guest_folder(guest_id)
        if spec := folder.read():
            return {spec.user}
        return {uid - self._users.first_user for uid in folder.grants.uids()}

    def _revoke_all(self, folder: GuestFolder) -> None:
        """Revoke a guest's grants. If their record is damaged, find them by the guest's uid."""
        if folder.grants.is_damaged() and (spec := folder.read()):
            for sockets in spec.folders:
                Grants(Path(sockets)).revoke_user(self._users.uid(spec.user))
        folder.grants.revoke()

    def _change_seen(self) -> None:
        self._change.set()

    def _ids(self) -> list[str]:
        return [name for name in self._files.entries(self._folder) if _ID.fullmatch(name)]

    def _confine(self, guest_id: str, vcpus: int, memory_mib: int) -> None:
        self._cgroups = self._cgroups or delegated("")  # that unit starts after ours
        folder = self._guest_folder(guest_id)
        for name in (TPM_PID, "pid") if folder.is_running(TPM_PID) else ("pid",):
            self._cgroup(guest_id).confine(folder.pid(name), vcpus, memory_mib)

    def _nvram(self, guest_id: str) -> Nvram:
        return Nvram(self._files, self._guest_folder(guest_id))

    def _cgroup(self, guest_id: str) -> Cgroup:
        return Cgroup(self._cgroups, guest_id)

    def _guest_folder(self, guest_id: str) -> GuestFolder:
        return GuestFolder(self._files, self._folder / guest_id)


def _started_with(folder: GuestFolder) -> Hardware | None:
    """Return the hardware of a guest's last process, even if an earlier release started it."""
    spec = folder.read()
    if spec is None:
        return None
    return replace(spec.hardware, slots=slots.assign(spec.guest, spec.slots))


def _check_tpm(observed: Found, folder: GuestFolder) -> Found:
    """Mark a running guest as broken if the process of its TPM has exited."""
    has_tpm = observed.hardware and observed.hardware.tpm_model
    if has_tpm and observed.phase is Phase.RUNNING and not folder.is_running(TPM_PID):
        return replace(observed, phase=Phase.BROKEN, reason="the process of its TPM exited")
    return observed


def _within_limits(observed: Found, folder: GuestFolder) -> Found:
    """Mark a guest as broken if its process uses more memory than allowed."""
    memory_mib = observed.memory_mib
    if not memory_mib and (spec := folder.read()):  # its monitor did not respond
        memory_mib = spec.memory_mib_max or spec.guest.memory_mib
    taken_mib = resident_mib(folder.pid() or 0)
    if memory_mib and taken_mib > memory_mib + OVERHEAD_MIB_MAX:
        reason = f"its process took {taken_mib} MiB for a guest of {memory_mib} MiB"
        return replace(observed, phase=Phase.BROKEN, reason=reason)
    return observed


@contextmanager
def _driver_errors(guest_id: str) -> Iterator[None]:
    """Convert the block's expected errors to a `DriverError` for this guest."""
    try:
        yield
    except (LostError, RefusedError, UnkillableError, OSError, DiskError, ValidationError) as error:
        raise DriverError(guest_id, str(error)) from error
