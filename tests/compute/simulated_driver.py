"""Guests in memory that keep the promises of real ones, for tests and for ten thousand hosts."""

from __future__ import annotations

import json
import math
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

import trio
from typing_extensions import Buffer

from atoll.world import Stream
from compute.driver.interface import (
    NO_AGENT,
    Console,
    Diagnostics,
    DiskCounters,
    DriverError,
    Feature,
    Found,
    Host,
    Mirror,
    MirrorPhase,
    Phase,
    Progress,
    Tap,
    mirror_key,
    room_to_grow,
)
from compute.driver.streams import Buffered
from compute.protocol.desired_state import DEVICES_MAX, Disk, Guest

_WITHOUT_DETAILS = (Phase.DEAD, Phase.SAVED, Phase.STARTING, Phase.SILENT)


@dataclass(slots=True, eq=False)
class _Simulated:
    """A guest, or what is left of it.

    Attributes:
        room: the processors and MiB of memory that it can grow to.
        sizes_bytes: of its disks, by id.
        boots_until: when it minds its power button and its bus.
        due: when a device that it was asked for leaves, by id; "" is the guest itself.
    """

    cloud: str
    guest: Guest
    phase: Phase
    devices: set[str]
    room: tuple[int, int]
    sizes_bytes: dict[str, int]
    drive: bytes = b""
    progress: Progress | None = None
    began: float = field(default_factory=trio.current_time)
    boots_until: float = math.inf
    due: dict[str, float] = field(default_factory=dict)
    reason: str = ""
    mirrors: dict[str, Mirror] = field(default_factory=dict)

    def found(self) -> Found:
        """Return how it is."""
        guest = self.guest
        found = Found(
            phase=self.phase,
            cloud=self.cloud,
            starts=guest.starts,
            reason=self.reason,
            migration_id=guest.migration.id if guest.migration else "",
        )
        if self.phase in _WITHOUT_DETAILS:
            return found
        return replace(
            found,
            devices=frozenset(self.devices),
            sizes_bytes=dict(self.sizes_bytes),
            vcpus=guest.vcpus,
            vcpus_max=self.room[0],
            memory_mib=guest.memory_mib,
            memory_mib_max=self.room[1],
            progress=self.progress,
            mirrors=dict(self.mirrors),
        )


class _Echo:
    """A console that greets, and then repeats what is typed."""

    def __init__(self, greeting: bytes) -> None:
        self._typed, self._shown = trio.open_memory_channel[bytes](1)
        self._typed.send_nowait(greeting)

    async def send(self, data: Buffer, /) -> None:
        await self._typed.send(bytes(data))

    async def receive(self) -> bytes:
        return await self._shown.receive()

    async def aclose(self) -> None:
        await trio.lowlevel.checkpoint()


class SimulatedDriver:
    """See `compute.driver.interface.Driver`; its guests last as long as it does.

    Attributes:
        lost_disks: exports that cannot be opened.
        send_s: how long a guest that runs takes to get to another host.
        mirror_s: how long a disk takes to copy: 0, or infinity.
        mirror_failure: why a copy cannot be synced, if so.
        passwords: that were set, by guest and user.
    """

    def __init__(
        self,
        *,
        vcpus: int = 8,
        memory_mib: int = 16_384,
        boot_s: float = 5,
        answer_s: float = 0.5,
        has_cd_drive: bool = True,
    ) -> None:
        """Have no guest.

        Args:
            vcpus: of the host.
            memory_mib: of the host.
            boot_s: how long guests take to boot.
            answer_s: how long they take to do what they are asked then.
            has_cd_drive: whether it takes guests with a CD.
        """
        self.lost_disks: set[str] = set()
        self.send_s = self.mirror_s = 0.0
        self.mirror_failure = ""
        self.passwords: dict[tuple[str, str], str] = {}
        self._host = Host(
            kind="fake",
            version=1_000_000,
            accelerator="tcg",
            cpu="simulated",
            vcpus=vcpus,
            memory_mib=memory_mib,
            features=tuple(Feature),
            has_cd_drive=has_cd_drive,
        )
        self._boot_s = boot_s
        self._answer_s = answer_s
        self._guests: dict[str, _Simulated] = {}
        self._change = trio.Event()

    def halt(self, guest_id: str) -> None:
        """Have a guest shut itself down."""
        self.set_phase(guest_id, Phase.HALTED)

    def set_phase(self, guest_id: str, phase: Phase) -> None:
        """Have a guest enter a phase by itself."""
        self._guests[guest_id].phase = phase
        self._change.set()

    def crash(self, guest_id: str) -> None:
        """End a guest's process from outside."""
        self._end(self._guests[guest_id], "it was killed")
        self._change.set()

    def drive_of(self, guest_id: str) -> bytes:
        """Return the config drive that a guest was started with."""
        return self._guests[guest_id].drive

    def state_of(self, guest_id: str) -> Found:
        """Return a guest's state. Unlike `find`, this does not hide a change from the agent."""
        return self._guests[guest_id].found()

    def uris_of(self, guest_id: str) -> list[str]:
        """Return the exports that a guest's boot-time disks use now."""
        return [disk.uri for disk in self._guests[guest_id].guest.disks]

    def serials_of(self, guest_id: str) -> list[str]:
        """Return the serial numbers of a guest's boot-time disks."""
        return [disk.serial for disk in self._guests[guest_id].guest.disks]

    async def describe(self) -> Host:
        """Return what the host has."""
        await trio.lowlevel.checkpoint()
        return self._host

    async def find(self) -> Mapping[str, Found]:
        """Return all guests that there is a trace of."""
        await trio.lowlevel.checkpoint()
        self._change = trio.Event()
        self._settle()
        return {id_: one.found() for id_, one in self._guests.items()}

    async def changed(self) -> None:
        """Return when a guest may have changed by itself."""
        while not self._change.is_set():
            with trio.move_on_at(self._settle()):
                await self._change.wait()

    async def start(
        self, cloud: str, guest: Guest, taps: Mapping[str, Tap], drive: bytes = b""
    ) -> None:
        """Have a guest ready to run, unless it is there."""
        await trio.lowlevel.checkpoint()
        there = self._guests.get(guest.id)
        if there and there.phase is Phase.SAVED and there.guest.starts == guest.starts:
            there.phase = Phase.PAUSED
        elif there is None or there.phase in (Phase.DEAD, Phase.SAVED):
            self._make(cloud, guest, Phase.READY).drive = drive

    async def resume(self, guest_id: str) -> None:
        """Let a guest run."""
        guest = await self._running(guest_id)
        if guest.phase is Phase.READY:
            guest.boots_until = trio.current_time() + self._boot_s
        guest.phase = Phase.RUNNING

    async def pause(self, guest_id: str) -> None:
        """Stop a guest's processors."""
        guest = await self._running(guest_id)
        if guest.phase is Phase.RUNNING:
            guest.phase = Phase.PAUSED

    async def press_power(self, guest_id: str) -> None:
        """Ask a guest to switch itself off."""
        self._ask(await self._running(guest_id), "")

    async def cut_power(self, guest_id: str) -> None:
        """End a guest at once; its disks stay."""
        await trio.lowlevel.checkpoint()
        if guest_id in self._guests:
            self._end(self._guests[guest_id])

    async def forget(self, guest_id: str) -> None:
        """End a guest and remove what is left of it."""
        await trio.lowlevel.checkpoint()
        self._guests.pop(guest_id, None)

    async def plug_disk(self, guest_id: str, disk: Disk) -> None:
        """Give a guest a disk."""
        guest = await self._running(guest_id)
        if disk.uri in self.lost_disks:
            raise DriverError(guest_id, f"cannot open {disk.uri}")
        self._plug(guest, disk.id)
        guest.sizes_bytes.setdefault(disk.id, disk.size_bytes)

    async def plug_port(self, guest_id: str, port_id: str, tap: Tap) -> None:
        """Give a guest an interface."""
        self._plug(await self._running(guest_id), port_id)

    async def unplug(self, guest_id: str, device_id: str) -> None:
        """Ask a guest to let go of a disk or port."""
        guest = await self._running(guest_id)
        if device_id in guest.devices:
            self._ask(guest, device_id)

    async def read_console(self, guest_id: str, size_bytes_max: int) -> bytes:
        """Return the end of what a guest wrote to its serial console."""
        await trio.lowlevel.checkpoint()
        guest = self._guests.get(guest_id)
        has_booted = guest is not None and guest.boots_until <= trio.current_time()
        return b"ready after 0 s\n"[-size_bytes_max:] if has_booted else b""

    async def open_console(self, guest_id: str, console: Console) -> Stream:
        """Return a connection to a console of a guest."""
        await self._running(guest_id)
        return _Echo(b"RFB 003.008\n" if console is Console.VNC else b"login: ")

    async def suspend(self, guest_id: str) -> None:
        """Keep a guest as it is, without a process."""
        await trio.lowlevel.checkpoint()
        if guest_id not in self._guests or self._guests[guest_id].phase is not Phase.SAVED:
            guest = await self._running(guest_id)
            guest.phase, guest.due = Phase.SAVED, {}

    async def grow(self, guest_id: str, vcpus: int, memory_mib: int) -> None:
        """Give a guest more processors or memory."""
        one = await self._running(guest_id)
        one.guest = replace(one.guest, vcpus=vcpus, memory_mib=memory_mib)

    async def grow_disk(self, guest_id: str, disk: Disk) -> None:
        """Tell a guest the new size of a disk."""
        (await self._running(guest_id)).sizes_bytes[disk.id] = disk.size_bytes

    def share_folders(self, folders: object) -> None:
        """Do nothing: there are no sockets."""

    async def start_mirror(self, guest_id: str, disk: Disk) -> None:
        """Start to copy a disk."""
        phase = MirrorPhase.COPYING if self.mirror_s else MirrorPhase.READY
        mirror = Mirror(target=mirror_key(disk.swap_uri), phase=phase)
        (await self._running(guest_id)).mirrors[disk.id] = mirror

    async def sync_mirror(self, guest_id: str, disk_id: str) -> None:
        """Pause a guest, and complete a copy."""
        await self.pause(guest_id)
        if self.mirror_failure:
            raise DriverError(guest_id, self.mirror_failure)
        mirrors = self._guests[guest_id].mirrors
        mirrors[disk_id] = replace(mirrors[disk_id], phase=MirrorPhase.SYNCED)

    async def end_mirror(self, guest_id: str, disk: Disk, *, switches: bool) -> None:
        """Drop a copy, or switch to it."""
        state = await self._running(guest_id)
        mirror = state.mirrors.pop(disk.id)
        if switches:
            assert mirror.phase is MirrorPhase.SYNCED
            assert state.phase is not Phase.RUNNING
            disks = (disk if old.id == disk.id else old for old in state.guest.disks)
            state.guest = replace(state.guest, disks=tuple(disks))

    async def send(self, guest_id: str, stream: Buffered) -> None:
        """Send a guest to another host."""
        one = await self._running(guest_id)
        size_bytes, began = one.guest.memory_mib * 2**20, trio.current_time()
        one.progress = Progress(total_bytes=size_bytes, remaining_bytes=size_bytes)
        try:
            while one.phase is Phase.RUNNING and trio.current_time() < began + self.send_s:
                await trio.sleep(min(self.send_s, 0.05))
            (await self._running(guest_id)).phase = Phase.SENT
            await stream.send_frame(json.dumps([one.room, one.boots_until]).encode())
            await stream.send_frame(one.drive)
        except OSError as error:
            raise DriverError(guest_id, str(error)) from error
        finally:
            one.progress = None

    async def receive(
        self, cloud: str, guest: Guest, taps: Mapping[str, Tap], stream: Buffered
    ) -> None:
        """Have a guest as another host sends it."""
        one = self._make(cloud, guest, Phase.ARRIVING)
        try:
            room, one.boots_until = json.loads(await stream.receive_frame())
            one.room, one.drive = tuple(room), await stream.receive_frame()
            one.phase = Phase.PAUSED
        except OSError as error:
            raise DriverError(guest.id, str(error)) from error
        finally:
            if one.phase is Phase.ARRIVING:
                self._end(one, "its memory did not come whole")

    async def diagnose(self, guest_id: str) -> Diagnostics:
        """Return what a guest has used, which is nothing but time."""
        one = await self._running(guest_id)
        return Diagnostics(
            uptime_s=int(trio.current_time() - one.began),
            cpu_times_ns=(0,) * one.guest.vcpus,
            memory_mib=one.guest.memory_mib,
            memory_used_mib=0,
            disks=dict.fromkeys(one.sizes_bytes, DiskCounters()),
            macs=(),
        )

    async def set_password(self, guest_id: str, user: str, password: str) -> None:
        """Have the agent in a guest set a user's password."""
        if not (await self._running(guest_id)).guest.has_agent:
            raise DriverError(guest_id, NO_AGENT)
        self.passwords[guest_id, user] = password

    async def interrupt(self, guest_id: str) -> None:
        """Send a guest a non-maskable interrupt, which it bears."""
        await self._running(guest_id)

    def _make(self, cloud: str, guest: Guest, phase: Phase) -> _Simulated:
        sizes_bytes = {disk.id: disk.size_bytes for disk in guest.disks}
        devices = {*sizes_bytes, *guest.ports}
        made = _Simulated(cloud, guest, phase, devices, room_to_grow(guest), sizes_bytes)
        self._guests[guest.id] = made
        for disk in guest.disks:
            if disk.uri in self.lost_disks:
                self._end(made, f"cannot open {disk.uri}")
                raise DriverError(guest.id, made.reason)
        return made

    async def _running(self, guest_id: str) -> _Simulated:
        await trio.lowlevel.checkpoint()
        self._settle()
        guest = self._guests.get(guest_id)
        if guest is None or guest.phase in (Phase.DEAD, Phase.SAVED):
            raise DriverError(guest_id, "it is switched off")
        return guest

    def _plug(self, guest: _Simulated, device_id: str) -> None:
        if len(guest.devices | {device_id}) > DEVICES_MAX:
            raise DriverError(guest.guest.id, "it has no place for more devices")
        guest.devices.add(device_id)

    def _ask(self, guest: _Simulated, what: str) -> None:
        """Have a guest do something soon, if it listens."""
        now = trio.current_time()
        if guest.phase is Phase.RUNNING and guest.boots_until <= now:
            guest.due.setdefault(what, now + self._answer_s)

    def _end(self, guest: _Simulated, reason: str = "") -> None:
        guest.phase, guest.reason = Phase.DEAD, reason
        guest.devices, guest.due, guest.boots_until = set(), {}, math.inf

    def _settle(self) -> float:
        """Have happen what is due by now; return when something will happen next."""
        now, after = trio.current_time(), math.inf
        for guest in self._guests.values():
            for what, at in list(guest.due.items()):
                if at > now:
                    after = min(after, at)
                    continue
                self._change.set()
                del guest.due[what]
                if what:
                    guest.devices.discard(what)
                    guest.sizes_bytes.pop(what, None)
                else:
                    guest.phase = Phase.HALTED
        return after
