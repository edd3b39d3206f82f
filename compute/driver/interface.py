"""What an agent can do with guests, whatever runs them; one suite of tests holds all drivers to it.

Each verb may be repeated and returns soon: none waits for what only the guest can do. Where a guest
takes its time, to switch itself off or to let go of a disk, it is asked again and again until
`find` tells that it has.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Protocol

from compute.wanted import MEMORY_STEP_MIB, Disk, Guest


class DriverError(Exception):
    """A guest could not be dealt with; the host, its QEMU or a disk is at fault.

    Attributes:
        guest_id: of the guest.
    """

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
    ARRIVED = "arrived"  # is here whole, and has not run here yet: `resume` lets it
    SENT = "sent"  # its memory went to another host; `resume` has it go on here instead
    DEAD = "dead"  # nothing but its folder is left


class Feature(StrEnum):
    """What not every driver can do."""

    LIVE_MIGRATION = "live-migration"
    LIVE_RESIZE = "live-resize"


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
        memory_mib: of the host.
        features: of its driver.
        address: "host:port" where its agent takes migrations and serves consoles.
    """

    kind: str
    version: int
    accelerator: str
    cpu: str
    vcpus: int
    memory_mib: int
    features: tuple[Feature, ...] = ()
    address: str = ""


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
        uptime_s: of the process.
        cpu_times_ns: of each processor.
        memory_mib: that it has.
        memory_used_mib: of the host's.
        disks: by their ids.
        macs: of its interfaces.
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

    async def start(self, cloud: str, guest: Guest, taps: Mapping[str, Tap]) -> None:
        """Have a guest ready to run, unless it is there. On cancel: it is there or it is not.

        Args:
            cloud: whose it is.
            guest: with the disks that it begins with.
            taps: of its ports, by their ids.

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
        """End a guest at once, whatever it does; its disks stay. On cancel: it may be there yet.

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
