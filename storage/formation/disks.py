"""Finds a node's devices on the listed disks, and creates the missing ones on empty disks.

A disk holds its device in a folder dN, to which the data folder has a link. So the order of the
disks does not matter. Nothing here deletes or overwrites a device.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from atoll.errors import RefusedError
from atoll.world import Disk, DiskError
from storage.data_folder import StorageFolder
from storage.device.folder import DeviceDescription, DeviceFolder
from storage.device.index_home import INDEX, link_home

_DEVICE: Final = re.compile(r"d(0|[1-9][0-9]*)")


def devices_on(disk: Disk, parent: Path) -> list[Path]:
    """Return the folders of devices in a folder, without links to other disks."""
    paths = (parent / name for name in disk.entries(parent) if _DEVICE.fullmatch(name))
    return [path for path in paths if not path.is_symlink()]


def is_blank(disk: Disk, path: Path) -> bool:
    """Return whether a device's folder holds no data, as after an interrupted format."""
    device = DeviceFolder(disk, path)
    try:
        return not (device.read() or disk.entries(path / INDEX) or disk.entries(device.index_link))
    except (RefusedError, DiskError):
        return False


class Disks:
    """The disks of a node, whose devices are linked into the data folder on construction.

    Raises:
        RefusedError: two disks hold the same device.
    """

    def __init__(
        self, disk: Disk, folder: StorageFolder, listed: Sequence[Path], tell: Callable[[str], None]
    ) -> None:
        self._disk = disk
        self._folder = folder
        self._listed = listed
        self._empty: list[Path] = []
        self._unreadable: list[Path] = []
        found: dict[str, Path] = {}
        for parent in dict.fromkeys((folder.devices, *listed)):
            try:
                paths = devices_on(disk, parent)
            except (DiskError, OSError) as error:
                tell(f"cannot read the disk at {parent}: {error}")
                self._unreadable.append(parent)
                continue
            if not paths and parent in listed:
                self._empty.append(parent)
            for path in paths:
                found[path.name] = self._choose(found.get(path.name, path), path)
        for path in found.values():
            self._link(path)

    def read_devices(self) -> list[DeviceDescription]:
        """Return the descriptions of all devices.

        Raises:
            RefusedError: a disk may hold data, but does not say whose.
        """
        if self._unreadable:
            raise RefusedError(f"replace the disk at {self._unreadable[0]}, or do not list it")
        descriptions = []
        for name in filter(_DEVICE.fullmatch, self._disk.entries(self._folder.devices)):
            if not is_blank(self._disk, path := self._folder.devices / name):
                if (description := DeviceFolder(self._disk, path).read()) is None:
                    raise RefusedError(f"{path.resolve()}: this device has lost its device.json")
                descriptions.append(description)
        return descriptions

    def place(self, number: int) -> bool:
        """Give a missing device a folder on an empty disk; return whether it can be formatted."""
        path = self._folder.device(number)
        target = path.readlink() if path.is_symlink() else path
        if not self._listed or (target.parent in self._listed and target.is_dir()):
            return is_blank(self._disk, path)
        if not self._empty or target.is_dir():
            return False
        home = self._empty.pop(0) / path.name
        created = [folder for folder in home.parents if not folder.exists()]
        self._disk.unlink(path)  # a link to the lost disk
        self._disk.make_folder(home)
        for folder in created:  # processes that drop root's privileges get only the device
            folder.chmod(0o711)
        self._link(home)
        return True

    def _choose(self, first: Path, second: Path) -> Path:
        """Return the one of two folders of the same name that holds the device."""
        if first.resolve() == second.resolve():
            return first
        for empty, other in ((first, second), (second, first)):
            if not self._disk.entries(empty):  # it was prepared while the other was not mounted
                with suppress(OSError):
                    empty.rmdir()
                return other
        raise RefusedError(
            f"{first} and {second} are the same device, so one disk has replaced the other; take "
            "the older one out, and keep it until atoll durability succeeds"
        )

    def _link(self, home: Path) -> None:
        link = self._folder.devices / home.name
        if link.resolve() != home.resolve():
            link_home(self._disk, link, home)
