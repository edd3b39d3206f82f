"""Chooses the disk for the index of a new device, and moves the index of an existing one."""

from __future__ import annotations

import os
from contextlib import closing, suppress
from pathlib import Path

import lmdb

from atoll.cluster import read_cluster
from atoll.config import DeviceSettings
from atoll.errors import OperatorError, RefusedError
from atoll.feature_record import read_record
from atoll.privileges.users import owner_of
from atoll.world import Disk, DiskError, World
from storage.data_folder import StorageFolder
from storage.device.file_system import check_file_system
from storage.device.folder import DeviceDescription, DeviceFolder
from storage.device.index_compaction import Compaction, CompactionError
from storage.device.index_environment import delete_index, spare_folder
from storage.device.index_home import (
    INDEX,
    LINK_SUFFIX,
    choose_parent,
    create_home,
    delete_home,
    link_home,
    read_label,
)
from storage.device.lmdb_index import LmdbIndex
from storage.device.space import measure_space
from storage.model.index import IndexFailedError, IndexFullError
from storage.node.running import Running

_FAILURES = (CompactionError, DiskError, IndexFailedError, IndexFullError, OSError, lmdb.Error)


def former_home(running: Running, number: int) -> Path | None:
    """Return the home of the index of a device's previous disk, if it is still readable."""
    disk = running.world.disk
    link = DeviceFolder(disk, StorageFolder(running.data).device(number)).index_link
    if link.name in disk.entries(link.parent) and _is_trusted(link):
        with suppress(RefusedError):
            label = read_label(disk, link)
            if label is not None and label[:2] == (running.node.cluster.cluster_id, number):
                return link.resolve()
    return None


def parent_for(running: Running, number: int, option: Path | None) -> Path | None:
    """Return the folder for the index of a new disk; None for the disk itself.

    The operator's option comes first, then the folder of the previous index, then the setting.

    Raises:
        OperatorError: that folder cannot be used.
    """
    disk, former = running.world.disk, former_home(running, number)
    preferred = option or (former and former.parent)
    folders = [preferred] if preferred else running.config[DeviceSettings].index_folders
    parent = choose_parent(disk, folders, read_record(disk, running.data)) if folders else None
    link = DeviceFolder(disk, StorageFolder(running.data).device(number)).index_link
    if parent is None and link.name in disk.entries(link.parent):
        raise OperatorError(
            f"the index of device {number} was in {link.resolve().parent}; give --index-folder, "
            f"or delete {link} to keep the new index on the device"
        )
    if parent is not None and not os.geteuid():
        user = owner_of(running.data)
        if user.uid and (barrier := user.barrier(parent.resolve() / INDEX)):
            raise OperatorError(f"the cloud's user cannot enter {barrier}; allow it with chmod o+x")
    return parent


def check_option(device: DeviceFolder, option: Path | None) -> None:
    """Refuse another index folder for a device that an earlier attempt has formatted."""
    if option is not None and device.index_link.resolve().parent != option.resolve():
        raise OperatorError(
            f"{device.root} has its index elsewhere already; omit --index-folder, and later run: "
            "atoll device move-index"
        )


def move_index(
    world: World, data: Path, number: int, parent: Path | None, reserve_bytes: int
) -> Path:
    """Move the index of a stopped device into a folder, or with None onto the device; return it.

    One atomic step, on the link or on the description, makes the synced copy the index. After a
    crash, repeat the call.

    Raises:
        OperatorError: the index cannot be moved.
    """
    disk = world.disk
    device, cluster = (
        DeviceFolder(disk, StorageFolder(data).device(number)),
        read_cluster(disk, data),
    )
    if cluster is None:
        raise OperatorError(f"{data}: there is no cluster")
    description = device.check(cluster.cluster_id, number)
    source, target = device.index_folder(description).parent.resolve(), device.root.resolve()
    label = description.label._replace(index_id=description.index_id or description.device_id)
    if parent is not None:
        choose_parent(disk, [parent], read_record(disk, data))
        target = (parent / label.home_name).resolve()
    previous = device.index_link.with_suffix(f".old{LINK_SUFFIX}")  # until that home is deleted
    try:
        _delete_previous(disk, device, previous, source)
        if source != target:
            check_file_system(disk, parent or target)
            with closing(_open(device, description)) as index:
                _check_space(world, index, parent or target, reserve_bytes)
                if parent is not None:
                    create_home(disk, parent, label, device.root)
                _copy(world, index, target / INDEX)
            if description.index_id:
                link_home(disk, previous, source)
            if parent is not None:
                link_home(disk, device.index_link, parent.absolute() / label.home_name)
            device.set_index_id("" if parent is None else label.index_id)
            _delete_previous(disk, device, previous, target)
        if parent is None:
            disk.unlink(device.index_link)
        else:
            delete_index(disk, device.root / INDEX)
            delete_index(disk, spare_folder(device.root / INDEX))
    except _FAILURES as error:
        raise OperatorError(f"cannot move the index of device {number}: {error}") from error
    return target / INDEX


def _delete_previous(disk: Disk, device: DeviceFolder, link: Path, current: Path) -> None:
    # The step that made another index current may not be durable yet.
    disk.sync_folder(link.parent)
    disk.sync_folder(device.root)
    if link.exists() and _is_trusted(link) and link.resolve() != current:
        delete_home(disk, link.resolve())
    disk.unlink(link)


def _is_trusted(link: Path) -> bool:
    """Return whether to follow a link; root does not follow those of the cloud's user."""
    return link.lstat().st_uid in (0, os.geteuid())


def _open(device: DeviceFolder, description: DeviceDescription) -> LmdbIndex:
    device.open_index(description, writable=True).close()  # creates it if the node never ran
    return LmdbIndex(device.index_folder(description), map_size_bytes=description.map_size_bytes)


def _check_space(world: World, index: LmdbIndex, folder: Path, reserve_bytes: int) -> None:
    needed_mib = index.usage().used_bytes / 2**20
    available_mib = measure_space(world, folder, reserve_bytes).available_bytes / 2**20
    if needed_mib >= available_mib:
        raise OperatorError(
            f"the index needs {needed_mib:.1f} MiB, but {folder} has {available_mib:.1f} MiB "
            "beyond its reserved space"
        )


def _copy(world: World, index: LmdbIndex, target: Path) -> None:
    with closing(Compaction(world, index, target)) as compaction:
        while not compaction.step():
            pass
        compaction.complete()
