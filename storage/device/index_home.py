"""The *home* of an index that is on another disk than its device, usually an SSD.

The link `devices/d3.index` points to it. It contains the folder `index`, and a label with an id
that the device's description repeats. So an empty mount point, or the home of another device, is
refused, and no index is ever created there.
"""

from __future__ import annotations

import json
import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from atoll.errors import RefusedError
from atoll.feature_record import FeatureRecord
from atoll.features import unfinished
from atoll.world import Disk, DiskError, FileTooLargeError, read_file
from storage.device.index_environment import delete_index, spare_folder
from storage.model.features import SEPARATE_INDEXES

INDEX: Final = "index"
LINK_SUFFIX: Final = ".index"
_LABEL: Final = "label.json"
_LABEL_BYTES_MAX: Final = 4096
_PREFIX: Final = "atoll-d"


class Label(NamedTuple):
    """Says whose index a home contains."""

    cluster_id: str
    number: int
    index_id: str
    format_version: int = 1

    @property
    def home_name(self) -> str:
        """The name of the home; a new disk for the same device gets another."""
        return f"{_PREFIX}{self.number}-{self.index_id[:12]}"


def read_label(disk: Disk, home: Path) -> Label | None:
    """Return the label of a home, if it has one; raises RefusedError if it is unreadable."""
    try:
        return Label(**json.loads(read_file(disk, home / _LABEL, _LABEL_BYTES_MAX)))
    except FileNotFoundError:
        return None
    except DiskError as error:
        raise RefusedError(f"its index disk cannot be read: {error}") from error
    except (ValueError, TypeError, RecursionError, FileTooLargeError) as error:
        raise RefusedError(f"{home / _LABEL}: damaged: {error}") from error


def write_label(disk: Disk, home: Path, label: Label) -> None:
    """Store the label of a home, durably."""
    disk.replace(home / _LABEL, json.dumps(label._asdict(), indent=2).encode() + b"\n")


def check_home(disk: Disk, link: Path, expected: Label) -> None:
    """Raise RefusedError unless a link points to the expected home."""
    label = read_label(disk, link)
    if label != expected:
        problem = "its index is missing from" if label is None else "another index is in"
        remedy = f"link it to {expected.home_name}"
        if link.resolve().name == expected.home_name:
            remedy = "mount its disk"
        raise RefusedError(f"{problem} {link.resolve()}; {remedy}, or replace the device")


def create_home(disk: Disk, parent: Path, label: Label, owner: Path) -> Path:
    """Create a home without an index, which belongs to the same user as the folder `owner`."""
    home = parent.absolute() / label.home_name
    disk.make_folder(home, [INDEX])
    write_label(disk, home, label)
    if not os.geteuid():
        status = owner.stat()
        for path in (home / _LABEL, home / INDEX, home):
            os.lchown(path, status.st_uid, status.st_gid)
    return home


def link_home(disk: Disk, link: Path, home: Path) -> None:
    """Create or replace a link, atomically and durably."""
    fresh = link.with_suffix(f".new{LINK_SUFFIX}")
    disk.unlink(fresh)
    fresh.symlink_to(home)
    disk.rename(fresh, link)
    disk.sync_folder(link.parent)


def delete_home(disk: Disk, home: Path) -> None:
    """Delete a home that no device uses, except for the originals that a salvage has kept."""
    disk.unlink(home / _LABEL)
    disk.sync_folder(home)
    delete_index(disk, home / INDEX)
    delete_index(disk, spare_folder(home / INDEX))
    with suppress(OSError):
        home.rmdir()


def choose_parent(
    disk: Disk, folders: Sequence[str | Path], features: FeatureRecord | None = None
) -> Path | None:
    """Return the folder that has the fewest homes; None if no folders are given.

    Args:
        features: those of the cluster, unless it is new.

    Raises:
        RefusedError: a folder does not exist. It is not created, since its disk may be unmounted.
        FeatureUnavailableError: the upgrade is not finished.
    """
    if folders and features is not None and SEPARATE_INDEXES.name not in features.active:
        raise unfinished(SEPARATE_INDEXES)
    counts = {}
    for folder in map(Path, folders):
        if not (os.access(folder, os.W_OK | os.X_OK) and folder.is_dir()):
            raise RefusedError(f"{folder} is no writable folder; mount the disk for indexes first")
        counts[folder] = sum(name.startswith(_PREFIX) for name in disk.entries(folder))
    return min(counts, key=counts.__getitem__, default=None)
