"""Remembers how many commits each device made, to detect devices that lost some of them.

A device, or a whole machine, that is restored from an older copy has forgotten writes that it had
accepted. With its vote, an acknowledged write could be outvoted. So nodes remember how many commits
each device has made, and exchange this before they work together. A device that has fewer commits
than before is marked as failed, until it has been emptied and filled again. So is a disk that
returns after its replacement got the vote; see `storage.placement.disk_history`.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any

from atoll.log import get_logger
from atoll.world import Disk, DiskError, FileTooLargeError, read_file
from storage.placement.disk_history import DiskHistory

SET_BACK = "it was set back"
SUPERSEDED = "it was superseded"
_FILE_SIZE_BYTES_MAX = 16 * 1024 * 1024
log = get_logger()


def parse_history(found: Mapping[Any, Any]) -> dict[int, tuple[str, int]]:
    """Return the ids and commits of devices, as read from a file or received from another node.

    Raises:
        AttributeError, TypeError, ValueError: the data is malformed.
    """
    return {int(one): (str(device_id), int(commits)) for one, (device_id, commits) in found.items()}


class CommitHistory:
    """What a node knows about the past of all devices.

    Args:
        path: the file that keeps this while none of the node's processes runs. The history of
            disks is in a second file, because 0.4.0 accepts no further fields. That one is ignored
            without the first, so an operator who restores a cluster deletes only one.
    """

    def __init__(self, disk: Disk, path: Path) -> None:
        self._disk = disk
        self._path = path
        self._disks_path = path.with_suffix(".disks")
        self._known: dict[int, tuple[str, int]] = {}
        self.disks = DiskHistory()
        self._load()
        self._saved = dict(self._known)
        self._saved_disks: bytes | None = None

    def learn(self, number: int, device_id: str, commits: int) -> str | None:
        """Record a device's commits; return why it must not be used, if it is outdated.

        Args:
            device_id: an emptied device has a new id, and so no earlier commits.
            commits: how many it has made; the last one may still be running, and may fail.
        """
        if self.disks.is_superseded(number, device_id):
            return (
                f"{SUPERSEDED}: another disk has since been filled as device {number}, so this one "
                "is outdated (mount the newer disk if you still have it, and keep this one until "
                "atoll durability succeeds)"
            )
        known_id, known_commits = self._known.get(number, ("", 0))
        if device_id != known_id:
            self.disks.add(number, {device_id: False})
        if device_id == known_id and commits < known_commits:
            return f"{SET_BACK}: it had {known_commits} commits, now it has {commits}"
        if device_id != known_id or commits - 1 > known_commits:
            self._known[number] = device_id, commits - 1
        return None

    def hear(self, told: Mapping[int, tuple[str, int]]) -> None:
        """Add what another node remembers."""
        for number, (device_id, commits) in told.items():
            self.disks.add(number, {device_id: False})
            known_id, known_commits = self._known.get(number, (device_id, 0))
            if device_id == known_id and commits > known_commits:
                self._known[number] = device_id, commits

    def of(self, numbers: Collection[int]) -> dict[int, tuple[str, int]]:
        """Return what is remembered about some devices: their ids and commits."""
        return {number: self._known[number] for number in numbers if number in self._known}

    def save(self, devices: Collection[int]) -> None:
        """Store what is known about the current devices. Blocks.

        Raises:
            DiskError: it cannot be stored.
        """
        known, disks = self.of(devices), self.disks.dump(devices)
        if disks != self._saved_disks:  # first, so that an ignored file never becomes valid again
            if disks:
                self._disk.replace(self._disks_path, disks)
            else:
                self._disk.unlink(self._disks_path)
            self._saved_disks = disks
        if known != self._saved:
            self._disk.replace(self._path, json.dumps(known).encode())
            self._saved = known

    def _load(self) -> None:
        path = self._path
        try:
            text = read_file(self._disk, path, _FILE_SIZE_BYTES_MAX)
            self._known = parse_history(json.loads(text))
            path = self._disks_path
            self.disks.merge(read_file(self._disk, path, _FILE_SIZE_BYTES_MAX))
        except FileNotFoundError:
            pass
        except (DiskError, FileTooLargeError, AttributeError, TypeError, ValueError) as error:
            log.warning(
                "cannot read the devices' commit history", path=str(path), reason=str(error)
            )
        for number, (device_id, _) in self._known.items():
            self.disks.add(number, {device_id: False})
