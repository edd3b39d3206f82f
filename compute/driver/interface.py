"""What an agent can do with guests, whatever runs them; one suite of tests holds all drivers to it.

Each verb may be repeated, and none waits for what only the guest can do. Where a guest
takes its time, to switch itself off or to let go of a disk, it is asked again and again until
`find` tells that it has.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Protocol, runtime_checkable

from atoll.world import Stream
from compute.driver.streams import Buffered
from compute.protocol.desired_state import MEMORY_STEP_MIB, Disk, Guest

NO_AGENT = "it has no guest agent; its image needs hw_qemu_guest_agent=yes"
GROWTH_MAX = 8
"""A guest that grows has room for so many times what it was started with."""
_VCPUS_MAX, _MEMORY_MIB_MAX = 255, 512 * 1024  # without x2APIC, and within 40 bits of address


def room_to_grow(guest: Guest) -> tuple[int, int]:
    """Return how many processors and MiB of memory a guest can come to have without a new start."""
    factor = GROWTH_MAX if guest.grows else 1
    memory_mib = max(guest.memory_mib, min(factor * guest.memory_mib, _MEMORY_MIB_MAX))
    return min(factor * guest.vcpus, _VCPUS_MAX), memory_mib


class DriverError(Exception):
    """A guest could not be dealt with; the host, its QEMU or a disk is at fault."""

    def __init__(self, guest_id: str, reason: str) -> None:
        self.guest_id = guest_id
        super().__init__(reason)


class Phase(StrEnum):
    """Where a guest stands."""

    STARTING = "starting"  # the driver is at it
    READY = "ready"  # has its devices, and has not run yet: `resume` lets it
    RUNNING = "running"
    PAUSED = "paused"
    STALLED = "stalled"  # a disk failed it; `resume` has it try again
    HALTED = "halted"  # switched itself off
    BROKEN = "broken"  # can never go on
    SILENT = "silent"  # is there, and does not answer
    SAVED = "saved"  # has no process; `start` has it paused where it was
    ARRIVING = "arriving"  # its memory is on the way here
    ARRIVED = "arrived"  # as agents tell of one that is here whole, until its migration ends
    SENT = "sent"  # its memory went to another host; `resume` has it go on here instead
    DEAD = "dead"  # nothing but its folder is left


class Feature(StrEnum):
    """What not every driver can do."""

    LIVE_MIGRATION = "live-migration"
    LIVE_RESIZE = "live-resize"
    SUSPEND = "suspend"


@dataclass(frozen=True, slots=True, kw_only=True)
class Progress:
    """How much of a guest's memory went to another host.

    Attributes:
        total_bytes: that it has.
        sent_bytes: so far; what it changes meanwhile is sent again.
        remaining_bytes: at this moment.
    """

    total_bytes: int = 0
    sent_bytes: int = 0
    remaining_bytes: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Found:
    """A guest as it is.

    Attributes:
        phase: where it stands.
        cloud: that started it; empty where nobody can tell.
        starts: `Guest.starts` when it was started.
        devices: ids of its disks and ports.
        halves: ids of those that are being plugged in or out, or were when somebody died.
        reason: why it is dead, broken or silent, as far as is known.
        sizes_bytes: of its disks as it knows them, by their ids.
        vcpus: that it has.
        vcpus_max: that it can have without a new start.
        memory_mib: that it has.
        memory_mib_max: that it can have without a new start.
        progress: while it is being sent to another host.
        migration_id: of the live migration by which it came here, if any.
    """

    phase: Phase
    cloud: str = ""
    starts: int = 0
    devices: frozenset[str] = frozenset()
    halves: frozenset[str] = frozenset()
    reason: str = ""
    sizes_bytes: dict[str, int] = field(default_factory=dict)
    vcpus: int = 0
    vcpus_max: int = 0
    memory_mib: int = 0
    memory_mib_max: int = 0
    progress: Progress | None = None
    migration_id: str = ""

    def can_grow_to(self, vcpus: int, memory_mib: int) -> bool:
        """Return whether the guest can have this size without a new start."""
        return (
            self.phase is Phase.RUNNING
            and self.vcpus <= vcpus <= self.vcpus_max
            and self.memory_mib <= memory_mib <= self.memory_mib_max
            and (memory_mib - self.memory_mib) % MEMORY_STEP_MIB == 0
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Host:
    """What a host has for guests.

    Attributes:
        kind: of the driver, as Nova names hypervisors: "QEMU".
        version: of the hypervisor, as 1000000 * major + 1000 * minor + micro.
        accelerator: "kvm", or "tcg" for emulation.
        cpu: the model that guests see.
        vcpus: processors of the host.
        booted_s: when it booted, in seconds since 1970.
        address: "host:port" where its agent takes migrations and serves consoles.
        is_stopping: whether its agent shuts all guests down.
    """

    kind: str
    version: int
    accelerator: str
    cpu: str
    vcpus: int
    memory_mib: int
    booted_s: int = 0
    features: tuple[Feature, ...] = ()
    address: str = ""
    is_stopping: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class DiskCounters:
    """What a guest did with a disk; the names are Nova's."""

    read_bytes: int = 0
    read_requests: int = 0
    write_bytes: int = 0
    write_requests: int = 0
    errors_count: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Diagnostics:
    """What a guest has used since its process began.

    Attributes:
        cpu_times_ns: of each processor.
        memory_mib: that it has.
        memory_used_mib: of the host's.
        disks: by their ids.
    """

    uptime_s: int
    cpu_times_ns: tuple[int, ...]
    memory_mib: int
    memory_used_mib: int
    disks: dict[str, DiskCounters]
    macs: tuple[str, ...]


class Console(StrEnum):
    """The consoles of a guest."""

    VNC = "vnc"
    SERIAL = "serial"


class Tap(Protocol):
    """The host's end of a port, as the network's agent hands it out."""

    @property
    def fd(self) -> int:
        """Carries frames behind virtio's header; whoever asked for the tap closes it."""

    @property
    def mac(self) -> str:
        """The address that the guest's frames come from."""

    @property
    def mtu(self) -> int:
        """Of the port's network, in bytes."""


class Driver(Protocol):
    """Runs the guests of one host."""

    async def describe(self) -> Host:
        """Return what the host has."""

    async def find(self) -> Mapping[str, Found]:
        """Return all guests that there is a trace of, by id."""

    async def changed(self) -> None:
        """Return when a guest may have changed by itself since `find` was last called."""

    async def start(
        self, cloud: str, guest: Guest, taps: Mapping[str, Tap], drive: bytes = b""
    ) -> None:
        """Have a guest ready to run, unless it is there. On cancel: it is there or it is not.

        One that was suspended in the same start gets its memory back.

        Args:
            cloud: whose it is.
            guest: with the disks that it begins with.
            taps: of its ports, by their ids.
            drive: the image of its config drive, if it has one.

        Raises:
            DriverError: it cannot be started, with the reason; nothing runs.
        """

    async def resume(self, guest_id: str) -> None:
        """Let a guest that is ready, paused or stalled run.

        Raises:
            DriverError: it is not there, or does not answer.
        """

    async def pause(self, guest_id: str) -> None:
        """Stop a guest's processors.

        Raises:
            DriverError: it is not there, or does not answer.
        """

    async def press_power(self, guest_id: str) -> None:
        """Ask a guest to switch itself off; one that boots may not hear it.

        Raises:
            DriverError: it is not there, or does not answer.
        """

    async def cut_power(self, guest_id: str) -> None:
        """End a guest at once, also a saved one; its disks stay. On cancel: it may be there yet.

        Raises:
            DriverError: the kernel does not let it end.
        """

    async def forget(self, guest_id: str) -> None:
        """End a guest and remove all that the host has of it. On cancel: some may be left.

        Raises:
            DriverError: the kernel does not let it end.
        """

    async def plug_disk(self, guest_id: str, disk: Disk) -> None:
        """Give a guest a disk that it has not.

        Raises:
            DriverError: the disk cannot be opened, or has no place.
        """

    async def plug_port(self, guest_id: str, port_id: str, tap: Tap) -> None:
        """Give a guest an interface that it has not.

        Raises:
            DriverError: it has no place.
        """

    async def unplug(self, guest_id: str, device_id: str) -> None:
        """Ask a guest to let go of a disk or port; one that boots may not hear it.

        Raises:
            DriverError: it is not there, or does not answer.
        """

    async def read_console(self, guest_id: str, size_bytes_max: int) -> bytes:
        """Return the end of what a guest wrote to its serial console; none of an unknown one."""

    async def open_console(self, guest_id: str, console: Console) -> Stream:
        """Return a connection to a console: RFB without authentication, or the serial line.

        Raises:
            DriverError: the guest is not there.
        """

    async def suspend(self, guest_id: str) -> None:
        """Keep a guest's memory on disk, and end its process. On cancel: it may be there yet.

        Raises:
            DriverError: its memory cannot be kept; `resume` has it go on.
        """

    async def grow(self, guest_id: str, vcpus: int, memory_mib: int) -> None:
        """Give a guest a size that it `can_grow_to`. On cancel: it may have a part of it.

        Raises:
            DriverError: the host has not that much.
        """

    async def grow_disk(self, guest_id: str, disk: Disk) -> None:
        """Tell a guest the new size of one of its disks.

        Raises:
            DriverError: what is served is smaller.
        """

    async def send(self, guest_id: str, stream: Buffered) -> None:
        """Send a guest to another host's `receive`. On cancel: it goes on, or is `SENT`.

        Raises:
            DriverError: it could not be sent whole; `resume` has it go on.
        """

    async def receive(
        self, cloud: str, guest: Guest, taps: Mapping[str, Tap], stream: Buffered
    ) -> None:
        """Have a guest, stopped, as a stream has it up to its end. On cancel: it may be there.

        Raises:
            DriverError: it cannot be here, with the reason; nothing runs.
        """

    async def diagnose(self, guest_id: str) -> Diagnostics:
        """Return what a guest has used.

        Raises:
            DriverError: it is not there, or does not answer.
        """

    async def set_password(self, guest_id: str, user: str, password: str) -> None:
        """Have the agent in a guest set a user's password. On cancel: it may be set.

        Raises:
            DriverError: it has no agent, or that does not do so.
        """

    async def interrupt(self, guest_id: str) -> None:
        """Send a guest a non-maskable interrupt.

        Raises:
            DriverError: it is not there, or does not answer.
        """


@runtime_checkable
class Granting(Protocol):
    """A driver whose guests run as other users, which need a grant for each disk."""

    def grant_disks(self, guest: Guest) -> None:
        """Let a running guest reconnect to its disks, even if an earlier release started it.

        Raises:
            DriverError: a grant cannot be stored.
        """
