"""From a guest as it should be and as it is to what is to be done next; knows nothing else."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import TypeAlias

from compute.driver.interface import Found, Phase
from compute.protocol.desired_state import Disk, Guest, Power


@dataclass(frozen=True, slots=True)
class Start:
    """Have the guest ready to run."""

    guest: Guest


@dataclass(frozen=True, slots=True)
class Resume:
    """Let it run."""


@dataclass(frozen=True, slots=True)
class Pause:
    """Stop its processors."""


@dataclass(frozen=True, slots=True)
class PressPower:
    """Ask it to switch itself off."""


@dataclass(frozen=True, slots=True)
class CutPower:
    """End it at once."""


@dataclass(frozen=True, slots=True)
class Forget:
    """End it, and remove all that is left of it."""


@dataclass(frozen=True, slots=True)
class PlugDisk:
    """Give it a disk."""

    disk: Disk


@dataclass(frozen=True, slots=True)
class PlugPort:
    """Give it an interface."""

    port_id: str


@dataclass(frozen=True, slots=True)
class Unplug:
    """Ask for a disk or port back."""

    device_id: str


@dataclass(frozen=True, slots=True)
class Suspend:
    """Keep its memory on disk, and end its process."""


@dataclass(frozen=True, slots=True)
class Grow:
    """Give it more processors or memory."""

    vcpus: int
    memory_mib: int


@dataclass(frozen=True, slots=True)
class GrowDisk:
    """Tell it that a disk grew."""

    disk: Disk


_OfPower: TypeAlias = Start | Resume | Pause | Suspend | PressPower | CutPower | Forget
Step: TypeAlias = _OfPower | PlugDisk | PlugPort | Unplug | Grow | GrowDisk

STOPPED = frozenset((Phase.READY, Phase.PAUSED, Phase.STALLED, Phase.ARRIVED))
"""Where a guest is whole, and waits for `Resume`."""


def plan(wanted: Guest | None, found: Found | None, wanted_for_s: float) -> list[Step]:
    """Return what is to be done now; what follows from it shows when one looks again.

    Args:
        wanted: how the guest should be; None where it is to be gone for good.
        found: how it is; None where there is no trace of it.
        wanted_for_s: how long it has been wanted so.
    """
    if wanted is None:
        return [] if found is None else [Forget()]
    if wanted.migration is not None:
        return []  # it may be the other host's at any moment
    if found is None or found.phase is Phase.DEAD:
        return _begin(wanted, found)
    if found.phase in (Phase.STARTING, Phase.ARRIVING):
        return []
    if wanted.power is Power.OFF or found.starts < wanted.starts:
        return [_end(wanted, found, wanted_for_s)]
    if found.phase is Phase.BROKEN and wanted.restarts:
        return [CutPower()]
    if found.phase in (Phase.HALTED, Phase.BROKEN, Phase.SILENT):
        return []  # control hears of it
    if found.phase is Phase.SAVED:
        return [] if wanted.power is Power.SUSPENDED else [Start(wanted)]
    if found.phase is Phase.SENT:  # in vain; QEMU takes its disks back only by running
        return [Resume()] if wanted.power is Power.ON else [Resume(), Pause()]
    if wanted.power is Power.SUSPENDED:
        return [Suspend()]
    return list(_adjust(wanted, found))


def _begin(wanted: Guest, found: Found | None) -> list[Step]:
    """Start a guest that is not there, if it is asked for afresh or ended against its will."""
    is_fresh = found is None or found.starts < wanted.starts
    if wanted.power is not Power.OFF and (is_fresh or wanted.restarts):
        return [Start(wanted)]
    return []


def _end(wanted: Guest, found: Found, wanted_for_s: float) -> Step:
    """Switch a guest off: by itself, as long as it may take."""
    if found.phase is Phase.RUNNING and wanted_for_s < wanted.grace_s:
        return PressPower()
    return CutPower()


def _adjust(wanted: Guest, found: Found) -> Iterator[Step]:
    """Change a guest that is there."""
    disks = {disk.id: disk for disk in wanted.disks}
    for device_id in sorted(found.devices | found.halves):
        if device_id not in disks and device_id not in wanted.ports:
            yield Unplug(device_id)
    for disk in wanted.disks:
        if disk.id not in found.devices:
            yield PlugDisk(disk)
    for port_id in wanted.ports:
        if port_id not in found.devices:
            yield PlugPort(port_id)
    if wanted.power is Power.ON and found.phase in STOPPED:
        yield Resume()
    if wanted.power is Power.PAUSED and found.phase is Phase.RUNNING:
        yield Pause()
    size = wanted.vcpus, wanted.memory_mib
    if size != (found.vcpus, found.memory_mib) and found.can_grow_to(*size):
        yield Grow(*size)
    for disk in wanted.disks:
        if found.sizes_bytes.get(disk.id, disk.size_bytes) < disk.size_bytes:
            yield GrowDisk(disk)
