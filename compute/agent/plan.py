"""Computes the next steps for a guest from its desired and observed state. No I/O."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import TypeAlias

from compute.driver.interface import Found, MirrorPhase, Phase, mirror_key
from compute.protocol.desired_state import Disk, Guest, Power


@dataclass(frozen=True, slots=True)
class Start:
    """Create the guest's process, with its vCPUs stopped."""

    guest: Guest


@dataclass(frozen=True, slots=True)
class Resume:
    """Start the guest's vCPUs."""


@dataclass(frozen=True, slots=True)
class Pause:
    """Stop the guest's vCPUs."""


@dataclass(frozen=True, slots=True)
class PressPower:
    """Press the power button, to request a clean shutdown."""


@dataclass(frozen=True, slots=True)
class CutPower:
    """Destroy the guest's process immediately."""


@dataclass(frozen=True, slots=True)
class DeleteGuest:
    """Destroy the guest and delete its folder."""


@dataclass(frozen=True, slots=True)
class PlugDisk:
    """Hot-plug a disk."""

    disk: Disk


@dataclass(frozen=True, slots=True)
class PlugPort:
    """Hot-plug a network interface."""

    port_id: str
    queues: int = 1


@dataclass(frozen=True, slots=True)
class Unplug:
    """Ask the guest to release a disk or port."""

    device_id: str


@dataclass(frozen=True, slots=True)
class Suspend:
    """Save the guest's memory to disk, and stop its process."""


@dataclass(frozen=True, slots=True)
class Grow:
    """Hot-plug vCPUs or memory, up to these totals."""

    vcpus: int
    memory_mib: int


@dataclass(frozen=True, slots=True)
class GrowDisk:
    """Notify the guest that a disk was extended."""

    disk: Disk


@dataclass(frozen=True, slots=True)
class StartMirror:
    """Start to copy a disk to its `swap_uri`."""

    disk: Disk


@dataclass(frozen=True, slots=True)
class SyncMirror:
    """Pause the guest, and complete the copy of a disk."""

    disk: Disk


@dataclass(frozen=True, slots=True)
class EndMirror:
    """End a committed swap by switching to the copy, or an aborted one by dropping it."""

    disk: Disk
    switches: bool


MirrorStep: TypeAlias = StartMirror | SyncMirror | EndMirror
_PowerStep: TypeAlias = Start | Resume | Pause | Suspend | PressPower | CutPower | DeleteGuest
Step: TypeAlias = _PowerStep | PlugDisk | PlugPort | Unplug | Grow | GrowDisk | MirrorStep

STOPPED = frozenset((Phase.READY, Phase.PAUSED, Phase.STALLED, Phase.ARRIVED))
"""The phases in which a guest is intact and only needs `Resume`."""


def plan(desired: Guest | None, observed: Found | None, desired_for_s: float) -> list[Step]:
    """Return the steps to run now. Later steps follow from the next observation.

    Args:
        desired: None if the guest is to be deleted.
        observed: None if the guest does not exist on this host.
        desired_for_s: how long ago the desired state arrived.
    """
    if desired is None:
        return [] if observed is None else [DeleteGuest()]
    if desired.migration is not None:
        return []  # the other host may take over at any moment
    is_swapping = any(disk.swap_uri for disk in desired.disks)
    if observed is None or observed.phase is Phase.DEAD:
        return [] if is_swapping else _start(desired, observed)  # control may yet commit the swap
    if observed.phase in (Phase.STARTING, Phase.ARRIVING):
        return []
    if desired.power is Power.OFF or observed.starts < desired.starts:
        return [_power_off(desired, observed, desired_for_s)]
    if observed.phase is Phase.BROKEN and desired.restarts:
        return [CutPower()]
    if observed.phase in (Phase.HALTED, Phase.BROKEN, Phase.SILENT):
        return []  # the report informs control
    if is_swapping or any(disk.id in observed.mirrors for disk in desired.disks):
        return list(_swap(desired, observed))
    if observed.phase is Phase.SAVED:
        return [] if desired.power is Power.SUSPENDED else [Start(desired)]
    if observed.phase is Phase.SENT:  # the migration failed; QEMU reactivates disks only on resume
        return [Resume()] if desired.power is Power.ON else [Resume(), Pause()]
    if desired.power is Power.SUSPENDED:
        return [Suspend()]
    return list(_adjust(desired, observed))


def _start(desired: Guest, observed: Found | None) -> list[Step]:
    """Return the step that starts a guest without a process, if it was requested or may restart."""
    is_fresh = observed is None or observed.starts < desired.starts
    if desired.power is not Power.OFF and (is_fresh or desired.restarts):
        return [Start(desired)]
    return []


def _power_off(desired: Guest, observed: Found, desired_for_s: float) -> Step:
    """Power off a guest: cleanly during the grace period, and by force afterwards."""
    if observed.phase is Phase.RUNNING and desired_for_s < desired.grace_s:
        return PressPower()
    return CutPower()


def _swap(desired: Guest, observed: Found) -> Iterator[Step]:
    """Yield the next step of a volume swap. The guest is not resumed before the swap has ended."""
    for disk in desired.disks:
        mirror = observed.mirrors.get(disk.id)
        if mirror is None:
            if disk.swap_uri:
                yield StartMirror(disk)
        elif mirror.target != mirror_key(disk.swap_uri):
            yield EndMirror(disk, switches=mirror.target == mirror_key(disk.uri))
        elif mirror.phase is MirrorPhase.READY:
            yield SyncMirror(disk)


def _adjust(desired: Guest, observed: Found) -> Iterator[Step]:
    """Yield the device, pause and size changes that a live guest needs."""
    disks = {disk.id: disk for disk in desired.disks}
    for device_id in sorted(observed.devices | observed.halves):
        if device_id not in disks and device_id not in desired.ports:
            yield Unplug(device_id)
    for disk in desired.disks:
        if disk.id not in observed.devices:
            yield PlugDisk(disk)
    for port_id in desired.ports:
        if port_id not in observed.devices:
            yield PlugPort(port_id, desired.tap_queues)
    if desired.power is Power.ON and observed.phase in STOPPED:
        yield Resume()
    if desired.power is Power.PAUSED and observed.phase is Phase.RUNNING:
        yield Pause()
    size = desired.vcpus, desired.memory_mib
    if size != (observed.vcpus, observed.memory_mib) and observed.can_grow_to(*size):
        yield Grow(*size)
    for disk in desired.disks:
        if observed.sizes_bytes.get(disk.id, disk.size_bytes) < disk.size_bytes:
            yield GrowDisk(disk)
