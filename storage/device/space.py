"""The free space of a device: one account for objects and volumes.

Deleting writes before it frees anything. So each kind of write stops at its own limit:

==================================  =============================================================
write                               leaves free
==================================  =============================================================
new data of objects and volumes     the *floor*: the reserve, and headroom for closing segments
index entries of repairs            the reserve
objects that a deletion moves       the reserve
trims and maps of volumes           three quarters of the reserve
changes of containers and accounts  half of the reserve
closed segments, rings, commit log  an eighth of the reserve
deletions                           nothing
==================================  =============================================================

If other programs fill the disk, deletions and trims delete `RESERVE_FILE` and use its space.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from atoll.world import Disk, DiskError, DiskFullError, World
from atoll.world.moment import moment
from storage.model.reserved import (
    BACKUP_FENCE,
    CINDER_ACCOUNTS,
    CONTROL_ACCOUNT,
    IMPORT_DELETIONS,
    RINGS,
    SYSTEM_ACCOUNT,
    VOLUME_BACKUPS,
    VOLUME_SEGMENTS,
    VOLUMES,
)

_EXEMPT: Final = (VOLUMES, VOLUME_SEGMENTS, RINGS, IMPORT_DELETIONS)
RESERVE_FILE: Final = "reserve"
SEGMENT_BYTES_MAX: Final = 33 * 1024 * 1024
"""No segment of a volume is larger, open or closed."""
HEADROOM_BYTES: Final = 6 * SEGMENT_BYTES_MAX
HEADROOM_RATIO_MAX: Final = 1 / 8
FREE_RATIO_MIN: Final = 0.1
"""A device that can take less than this part of its size is nearly full."""


class DeviceSpace(NamedTuple):
    """The file system of a device.

    Attributes:
        file_system: equal for devices that share their space; empty if unknown.
        floor_bytes: new data leaves this much free.
    """

    file_system: str
    total_bytes: int
    free_bytes: int
    floor_bytes: int = 0

    @property
    def available_bytes(self) -> int:
        """How much new data the file system takes."""
        return max(0, self.free_bytes - self.floor_bytes)

    @property
    def is_full(self) -> bool:
        """Whether new data is refused."""
        return self.free_bytes < self.floor_bytes

    @property
    def is_nearly_full(self) -> bool:
        """Whether little or no space is available."""
        return self.available_bytes < FREE_RATIO_MIN * self.total_bytes


def floor_bytes(total_bytes: int, reserve_bytes: int) -> int:
    """Return how much space new data leaves free in a file system."""
    return reserve_bytes + min(HEADROOM_BYTES, int(total_bytes * HEADROOM_RATIO_MAX))


def measure_space(world: World, path: Path, reserve_bytes: int = 0) -> DeviceSpace:
    """Measure the file system of a folder. Blocks."""
    disk = world.disk
    name = f"{moment(world.clock).boot}/{disk.file_system(path)}"
    size_bytes = disk.total_bytes(path)
    return DeviceSpace(
        name, size_bytes, disk.free_bytes(path), floor_bytes(size_bytes, reserve_bytes)
    )


def measure_new_folder(world: World, path: Path) -> DeviceSpace:
    """Measure the file system that a folder is in, or will be created in. Blocks."""
    for folder in (path, *path.parents[:-1]):
        with suppress(DiskError):
            return measure_space(world, folder)
    return measure_space(world, path.parents[-1])


def may_use_reserve(account: str, container: str, name: str) -> bool:
    """Tell whether a full device stores an object.

    Volumes have to write in order to free space, and new rings are how a disk is added. Deleting
    a volume or an image needs a commit of its service, and an import records each deletion, as
    does the removal of a backup.
    """
    if account == CONTROL_ACCOUNT:
        return True
    if account.startswith(CINDER_ACCOUNTS):
        return (container, name) == (VOLUME_BACKUPS, BACKUP_FENCE)
    return account == SYSTEM_ACCOUNT and container in _EXEMPT


def is_new_data(description: dict[str, str]) -> bool:
    """Return whether a payload with this description stops at the floor."""
    path = (description.get(key, "") for key in ("account", "container", "name"))
    return "moved" not in description and not may_use_reserve(*path)


def check_upload(disk: Disk, path: Path, reserve_bytes: int, *, is_data: bool) -> None:
    """Refuse to continue an upload that takes space which deletions need. Blocks.

    Args:
        path: the folder that receives it.
        is_data: whether it is known that it may not use the reserve.

    Raises:
        DiskFullError: too little space is free.
    """
    free_bytes = disk.free_bytes(path)
    if free_bytes >= reserve_bytes + HEADROOM_BYTES:  # above the floor of a disk of any size
        return
    limit = floor_bytes(disk.total_bytes(path), reserve_bytes) if is_data else reserve_bytes // 8
    if free_bytes < limit:
        raise DiskFullError("write in", path, "the device is full")
