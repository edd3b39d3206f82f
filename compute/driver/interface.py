"""The interface between the compute agent and a hypervisor. One test suite checks all drivers.

Every method is idempotent, and none waits for the guest's operating system. A request that needs
the guest's cooperation, such as a shutdown or releasing a disk, is repeated until `find` shows the
result.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from hashlib import sha256
from pathlib import Path
from typing import Protocol, runtime_checkable

from atoll.world import Stream
from compute.driver.streams import Buffered
from compute.protocol.desired_state import MEMORY_STEP_MIB, Disk, Guest
from compute.protocol.hardware import Capabilities, Hardware

NO_AGENT = "it has no guest agent; its image needs hw_qemu_guest_agent=yes"
GROWTH_MAX = 8
"""A guest that supports live resize can grow to this multiple of its initial size."""
_VCPUS_MAX, _MEMORY_MIB_MAX = 255, 512 * 1024  # without x2APIC, and within 40 bits of address


def room_to_grow(guest: Guest) -> tuple[int, int]:
    """Return the most vCPUs and MiB of memory that a guest can have without a restart."""
    factor = GROWTH_MAX if guest.grows else 1
    memory_mib = max(guest.memory_mib, min(factor * guest.memory_mib, _MEMORY_MIB_MAX))
    return min(factor * guest.vcpus, _VCPUS_MAX), memory_mib


class DriverError(Exception):
    """An operation on a guest failed because of the host, its hypervisor or a disk."""

    def __init__(self, guest_id: str, reason: str) -> None:
        self.guest_id = guest_id
        super().__init__(reason)


class Phase(StrEnum):
    """The observed run state of a guest."""

    STARTING = "starting"  # the driver is creating it
    READY = "ready"  # has its devices and has not run yet; `resume` starts it
    RUNNING = "running"
    PAUSED = "paused"
    STALLED = "stalled"  # stopped by a disk error; `resume` retries the I/O
    HALTED = "halted"  # shut itself down
    BROKEN = "broken"  # cannot continue
    SILENT = "silent"  # exists, but does not respond
    SAVED = "saved"  # suspended, without a process; `start` restores it, paused
    ARRIVING = "arriving"  # its memory is being received
    ARRIVED = "arrived"  # reported for a fully received guest until its migration ends
    SENT = "sent"  # its memory was sent to another host; `resume` continues it here instead
    DEAD = "dead"  # only its folder remains


class Feature(StrEnum):
    """An optional capability of a driver."""

    LIVE_MIGRATION = "live-migration"
    LIVE_RESIZE = "live-resize"
    SUSPEND = "suspend"


@dataclass(frozen=True, slots=True, kw_only=True)
class Progress:
    """The progress of a live migration's memory transfer.

    Attributes:
        total_bytes: the guest's memory size.
        sent_bytes: includes pages that were sent again because the guest changed them.
    """

    total_bytes: int = 0
    sent_bytes: int = 0
    remaining_bytes: int = 0


class MirrorPhase(StrEnum):
    """The progress of the copy of a disk to another export."""

    COPYING = "copying"
    READY = "ready"  # the copy keeps up with the guest's writes
    SYNCED = "synced"  # the guest is paused, and the copy is complete and durable
    FAILED = "failed"


@dataclass(frozen=True, slots=True, kw_only=True)
class Mirror:
    """The copy of a disk to another export.

    Attributes:
        target: the `mirror_key` of that export; empty if it is unknown.
        reason: why it failed.
    """

    target: str
    phase: MirrorPhase
    reason: str = ""


def mirror_key(uri: str) -> str:
    """Return a name for an export that does not reveal the token in its URI."""
    return sha256(uri.encode()).hexdigest()[:32]


@dataclass(frozen=True, slots=True, kw_only=True)
class Found:
    """The observed state of a guest.

    Attributes:
        cloud: the id of the cloud that started it; empty if unknown.
        starts: the value of `Guest.starts` when it was started.
        devices: the ids of its attached disks and ports.
        halves: the ids of half-attached devices, whose plug or unplug is running or was
            interrupted.
        reason: why it is dead, broken or silent, if known.
        sizes_bytes: each disk's size as the guest sees it, by disk id.
        vcpus_max: the most vCPUs that it can have without a restart.
        memory_mib_max: the most memory that it can have without a restart.
        progress: set while it is being sent to another host.
        migration_id: the live migration that brought it to this host, if any.
        hardware: what it was started with, and its devices' present slots.
        mirrors: by disk id, the copies for volume swaps.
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
    hardware: Hardware | None = None
    mirrors: dict[str, Mirror] = field(default_factory=dict)

    def can_grow_to(self, vcpus: int, memory_mib: int) -> bool:
        """Return whether the guest can be resized to this size without a restart."""
        return (
            self.phase is Phase.RUNNING
            and self.vcpus <= vcpus <= self.vcpus_max
            and self.memory_mib <= memory_mib <= self.memory_mib_max
            and (memory_mib - self.memory_mib) % MEMORY_STEP_MIB == 0
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Host:
    """A host's hypervisor, capacity and features.

    Attributes:
        kind: Nova's hypervisor type, such as "QEMU".
        version: the hypervisor's version, as 1000000 * major + 1000 * minor + micro.
        accelerator: "kvm", or "tcg" for emulation.
        cpu: the CPU model that guests see.
        vcpus: the number of logical processors.
        booted_s: the Unix time at which the host booted.
        address: the "host:port" of the agent's listener for migrations and consoles.
        is_stopping: whether the agent is shutting down all guests.
        has_cd_drive: whether the driver attaches a `Disk` with `is_cd` as a bootable CD.
        capabilities: None if the driver ignores `Guest.hardware`.
        can_mirror_disks: set by the agent if the driver is a `DiskMirrorer`.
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
    has_cd_drive: bool = False
    capabilities: Capabilities | None = None
    can_mirror_disks: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class DiskCounters:
    """The I/O counters of one disk, under Nova's names."""

    read_bytes: int = 0
    read_requests: int = 0
    write_bytes: int = 0
    write_requests: int = 0
    errors_count: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Diagnostics:
    """A guest's resource usage since its process started.

    Attributes:
        cpu_times_ns: the CPU time of each vCPU.
        memory_used_mib: the resident memory of its process on the host.
        guest_memory_used_mib: the guest's own figure, without caches; None if it reports none.
        disks: counters by disk id.
    """

    uptime_s: int
    cpu_times_ns: tuple[int, ...]
    memory_mib: int
    memory_used_mib: int
    disks: dict[str, DiskCounters]
    macs: tuple[str, ...]
    guest_memory_used_mib: int | None = None


class Console(StrEnum):
    """The types of console that a guest has."""

    VNC = "vnc"
    SERIAL = "serial"


class Tap(Protocol):
    """The host's end of a port, as provided by the network agent."""

    @property
    def fd(self) -> int:
        """The descriptor, whose frames have a virtio header. The requester must close it."""

    @property
    def mac(self) -> str:
        """The MAC address of the guest's interface."""

    @property
    def mtu(self) -> int:
        """The MTU of the port's network, in bytes."""

    @property
    def more_fds(self) -> tuple[int, ...]:
        """The descriptors of its other queues, if `Hardware.tap_queues` is more than 1."""


class Driver(Protocol):
    """Runs the guests of one host."""

    async def describe(self) -> Host:
        """Return the host's capacity and features."""

    async def find(self) -> Mapping[str, Found]:
        """Return the observed state of every guest on the host, including dead ones, by id."""

    async def changed(self) -> None:
        """Wait until a guest may have changed state by itself since the last `find`."""

    async def start(
        self, cloud: str, guest: Guest, taps: Mapping[str, Tap], drive: bytes = b""
    ) -> None:
        """Create a guest with its vCPUs stopped, unless it exists. On cancel: it may exist.

        A guest that was suspended with the same `Guest.starts` gets its memory back.

        Args:
            cloud: the id of the cloud that owns the guest.
            taps: one for each of the guest's ports, by port id.
            drive: the image of its config drive, if it has one.

        Raises:
            DriverError: the guest cannot be started; no process is left.
        """

    async def resume(self, guest_id: str) -> None:
        """Run a guest that is ready, paused or stalled.

        Raises:
            DriverError: the guest is powered off, or does not respond.
        """

    async def pause(self, guest_id: str) -> None:
        """Stop a guest's vCPUs.

        Raises:
            DriverError: the guest is powered off, or does not respond.
        """

    async def press_power(self, guest_id: str) -> None:
        """Ask a guest to shut down. A guest that is still booting may miss the request.

        Raises:
            DriverError: the guest is powered off, or does not respond.
        """

    async def cut_power(self, guest_id: str) -> None:
        """Destroy a guest and any saved memory, but not its disks. On cancel: it may still exist.

        Raises:
            DriverError: its process cannot be killed.
        """

    async def forget(self, guest_id: str) -> None:
        """Destroy a guest and delete its files on the host. On cancel: some may remain.

        Raises:
            DriverError: its process cannot be killed.
        """

    async def plug_disk(self, guest_id: str, disk: Disk) -> None:
        """Hot-plug a disk, unless it is attached.

        Raises:
            DriverError: the disk cannot be opened, or the guest has no free slot.
        """

    async def plug_port(self, guest_id: str, port_id: str, tap: Tap) -> None:
        """Hot-plug a network interface, unless it is attached.

        Raises:
            DriverError: the guest has no free slot.
        """

    async def unplug(self, guest_id: str, device_id: str) -> None:
        """Ask a guest to release a disk or port. One that is still booting may miss the request.

        Raises:
            DriverError: the guest is powered off, or does not respond.
        """

    async def read_console(self, guest_id: str, size_bytes_max: int) -> bytes:
        """Return the tail of a guest's serial console log; empty for an unknown guest."""

    async def open_console(self, guest_id: str, console: Console) -> Stream:
        """Return a connection to a console: RFB without authentication, or the serial line.

        Raises:
            DriverError: the guest is powered off.
        """

    async def suspend(self, guest_id: str) -> None:
        """Save a guest's memory to disk and stop its process. On cancel: it may still exist.

        Raises:
            DriverError: the memory cannot be saved; `resume` continues the guest.
        """

    async def grow(self, guest_id: str, vcpus: int, memory_mib: int) -> None:
        """Resize a guest live, within `Found.can_grow_to`. On cancel: it may be partly resized.

        Raises:
            DriverError: the host lacks the capacity.
        """

    async def grow_disk(self, guest_id: str, disk: Disk) -> None:
        """Notify a guest of the new size of one of its disks.

        Raises:
            DriverError: the export is smaller than the new size.
        """

    async def send(self, guest_id: str, stream: Buffered) -> None:
        """Send a guest to another host's `receive`. On cancel: it runs, is `PAUSED` or `SENT`.

        Raises:
            DriverError: the transfer is incomplete; `resume` continues the guest here.
        """

    async def receive(
        self, cloud: str, guest: Guest, taps: Mapping[str, Tap], stream: Buffered
    ) -> None:
        """Create a stopped guest from the stream that `send` writes. On cancel: it may exist.

        Raises:
            DriverError: the guest cannot run on this host; no process is left.
        """

    async def diagnose(self, guest_id: str) -> Diagnostics:
        """Return a guest's resource usage.

        Raises:
            DriverError: the guest is powered off, or does not respond.
        """

    async def set_password(self, guest_id: str, user: str, password: str) -> None:
        """Set a user's password through the guest agent. On cancel: it may be set.

        Raises:
            DriverError: the guest has no guest agent, or the guest agent refuses.
        """

    async def interrupt(self, guest_id: str) -> None:
        """Send a guest a non-maskable interrupt.

        Raises:
            DriverError: the guest is powered off, or does not respond.
        """


@runtime_checkable
class Sampler(Protocol):
    """A driver that reads a guest's counters at less cost than its full diagnostics."""

    async def sample(self, guest_id: str, vcpus: int) -> Diagnostics:
        """Like `Driver.diagnose`, but without `memory_mib` and `macs`.

        Args:
            vcpus: the guest's `Found.vcpus`.
        """


@runtime_checkable
class DiskGranter(Protocol):
    """A driver whose guests run as other users, which need a grant for each disk."""

    def grant_disks(self, guest: Guest) -> None:
        """Let a running guest reconnect to its disks, even if an earlier release started it.

        The agent calls this on every pass, also for a guest that does not respond.

        Raises:
            DriverError: a grant cannot be stored.
        """

    def revoke_disks(self, guest_id: str, keep: Collection[str]) -> None:
        """Revoke a guest's grants, except those for the disks whose ids are in `keep`.

        Raises:
            DriverError: a grant cannot be deleted.
        """


@runtime_checkable
class DiskMirrorer(Protocol):
    """A driver that can move a running guest's disk to another export; see `Found.mirrors`.

    The coroutines raise `DriverError`. On cancel: they may be partly done.
    """

    def share_folders(self, folders: Collection[Path]) -> None:
        """Let guests that start from now on reach all back ends' sockets, in these folders."""

    async def start_mirror(self, guest_id: str, disk: Disk) -> None:
        """Start to copy a disk to its `swap_uri`, which may be larger, while the guest runs."""

    async def sync_mirror(self, guest_id: str, disk_id: str) -> None:
        """Pause the guest, and bring a mirror from `READY` to `SYNCED`."""

    async def end_mirror(self, guest_id: str, disk: Disk, *, switches: bool) -> None:
        """Remove a mirror. With `switches`, the guest uses its target from now on."""


@runtime_checkable
class NvramKeeper(Protocol):
    """A driver whose guests have persistent state outside their disks: `Hardware.nvram_parts`."""

    async def read_nvram(self, guest_id: str) -> Mapping[str, bytes]:
        """Return the parts that this host has of a guest, by name. They are durable here.

        Raises:
            DriverError: a part cannot be read.
        """

    async def restore_nvram(self, guest_id: str, parts: Mapping[str, bytes]) -> None:
        """Store those parts that this host lacks, before a guest starts. On cancel: some may be.

        Raises:
            DriverError: a part cannot be stored.
        """
