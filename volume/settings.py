"""What an operator can set about volumes."""

from __future__ import annotations

from dataclasses import dataclass

from atoll.config import setting

DRIVERS = ("store", "files")
ZONE = "nova"


def _drivers_complaint(names: tuple[str, ...]) -> str | None:
    return None if names and set(names) <= set(DRIVERS) else 'must name "store", "files" or both'


@dataclass(frozen=True, slots=True, kw_only=True)
class VolumeSettings:
    """Volumes (Cinder v3), and the back ends on this host that keep them."""

    drivers: tuple[str, ...] = setting(
        DRIVERS,
        "The back ends of this host. The first one takes volumes whose type names none.",
        check=_drivers_complaint,
    )
    zone: str = setting(ZONE, "The availability zone of this host's back ends.")
    folder: str = setting(
        "",
        "Where the driver `files` keeps disks, for this host alone; by default below the data "
        "folder.",
    )
    file_format: str = setting(
        "raw", "The format of the disks that the driver `files` makes.", choices=("raw", "qcow2")
    )
    bases_bytes_max: int = setting(
        256 * 2**30,
        "The sum of the disk sizes of the images that one pool keeps ready to be cloned.",
        low=0,
    )
    client_deadline_s: int = setting(
        24,
        "A client has so long for each step of attaching a volume. Then the volume is available "
        "again, or in use if something is connected to its export.",
        low=1,
        high=3650 * 24 * 3600,
    )
    rehearsal_interval_s: int = setting(
        7 * 24 * 3600,
        "Each backup is restored to a scratch volume and verified soon after it is made, and again "
        "after so long. 0 leaves that to users.",
        low=0,
        high=3650 * 24 * 3600,
    )
