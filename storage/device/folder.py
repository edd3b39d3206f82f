"""The folder of a device: its description, and whether the device may be used.

`device.json` names the cluster and the device. So a disk is never mistaken for another
one. If there is a file `failed` beside it, the device must not be used any more; the file says
why. A file `cleared` names the epoch in which the device last dropped its former listings.
A file `supersedes` names the disks that were this device before this one got its vote.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from functools import cached_property, lru_cache, partial
from pathlib import Path

from atoll.errors import OperatorError, RefusedError
from atoll.ticking import is_idle
from atoll.world import (
    Disk,
    DiskError,
    DiskFullError,
    ExhaustedError,
    FileTooLargeError,
    World,
    read_file,
)
from storage.data_folder import device_name
from storage.device.file_system import check_file_system
from storage.device.index_home import INDEX, LINK_SUFFIX, Label, check_home, create_home, link_home
from storage.device.lmdb_index import LmdbIndex
from storage.device.payload import PayloadFolder
from storage.model.index import Index, IndexFailedError, OpenIndex

FORMAT_VERSION = 2
"""2 has a journal and tails, which a program of 1 would misread. 1 needs no change to be 2."""
SHARDED_FORMAT_VERSION = 3
"""Is set before a device stores its first shard or shard map, so that older programs refuse it."""
FIRST_MAP_BYTES_MAX = 64 * 2**30
"""Maps grow when needed: a process has too few addresses to map all of its disks."""
_DESCRIPTION = "device.json"
_FAILED = "failed"
_CLEARED = "cleared"
_SUPERSEDES = "supersedes"
_SUPERSEDES_MAGIC = "ATOLLSU1"
DEVICE_ENTRIES = frozenset((_DESCRIPTION, INDEX))
"""A folder with any of these is, or was, a device."""
_NEVER_THERE = "touched"
_REASON_BYTES_MAX = 4096
LOOKS_FAILED_MAX = 6
"""Consecutive failed reads before a disk counts as lost; a single error is ignored."""
LOOKS_GOOD_MIN = 20
"""Consecutive good reads before a lost disk is used again, so that it does not flap."""
_FILE_SIZE_BYTES_MAX = 64 * 1024


@dataclass(frozen=True, slots=True)
class DeviceDescription:
    """The description of a device.

    Attributes:
        cluster_id: the id of the cluster that it belongs to.
        device_id: 32 hex digits; after it is emptied, the device gets a new one.
        number: its id in the rings.
        map_size_bytes: the initial size of the index's map.
        is_filled: false while the device is new in a cluster that has data already, and so has no
            vote.
        has_index: false until the index is created; if the index is missing later, it was lost.
        index_id: set if the index is on another disk; see `storage.device.index_home`.
        index_commits: how many commits such an index had a moment ago. An older copy of it would
            take all newer payloads for garbage, so it is refused.
    """

    cluster_id: str
    device_id: str
    number: int
    map_size_bytes: int
    has_index: bool = False
    is_filled: bool = True
    format_version: int = FORMAT_VERSION
    index_id: str = ""
    index_commits: int = 0

    @property
    def label(self) -> Label:
        """The label that the home of its index must have."""
        return Label(self.cluster_id, self.number, self.index_id)

    @property
    def has_shards(self) -> bool:
        """Whether the device has ever stored a shard or a shard map."""
        return self.format_version >= SHARDED_FORMAT_VERSION


@lru_cache(maxsize=64)
def _parse(text: bytes) -> DeviceDescription:
    """Parse a description; every process reads the same one again and again."""
    return DeviceDescription(**json.loads(text))


def _with_index(description: DeviceDescription) -> DeviceDescription:
    version = max(description.format_version, FORMAT_VERSION)
    return replace(description, has_index=True, format_version=version)


def _with_commits(device_id: str, commits: int, old: DeviceDescription) -> DeviceDescription:
    is_tracked = old.index_id and old.device_id == device_id
    return replace(old, index_commits=commits) if is_tracked else old


def remedy(number: int) -> str:
    """Return the advice that follows the refusal of a damaged device."""
    return f"replace it, or recover what is intact with: atoll device salvage {number}"


class DeviceFolder:
    """The folder of one device.

    Args:
        root: its path.
        open_index: opens the index of a device.
    """

    def __init__(self, disk: Disk, root: Path, open_index: OpenIndex = LmdbIndex) -> None:
        self._disk = disk
        self._open_index = open_index
        self.root = root
        self._description = root / _DESCRIPTION
        self._failed = root / _FAILED
        self.payloads = PayloadFolder(disk, root)

    @cached_property
    def index_link(self) -> Path:
        """The link to its index, if that is on another disk."""
        return self.root.with_name(device_name(self.root) + LINK_SUFFIX)

    def format(
        self,
        world: World,
        cluster_id: str,
        number: int,
        map_size_bytes: int,
        *,
        is_filled: bool = True,
        index_parent: Path | None = None,
    ) -> None:
        """Create an empty device. The description is written last: without it, there is no device.

        Args:
            world: for a new device id.
            number: its id in the rings.
            map_size_bytes: the maximum size of the index.
            is_filled: false if the cluster may already hold data that this device should have.
            index_parent: a folder on another disk for the index.

        Raises:
            RefusedError: a file system lacks something that devices need.
        """
        for folder in filter(None, (self.root, index_parent)):
            check_file_system(self._disk, folder)
        self.payloads.format()
        device_id = world.random.randbytes(16).hex()
        map_size_bytes = min(map_size_bytes, FIRST_MAP_BYTES_MAX)
        description = DeviceDescription(
            cluster_id, device_id, number, map_size_bytes, is_filled=is_filled
        )
        if index_parent is None:
            self._disk.make_folder(self.root / INDEX)
        else:
            description = replace(description, index_id=device_id)
            home = create_home(self._disk, index_parent, description.label, self.root.parent)
            link_home(self._disk, self.index_link, home)
        self._describe(description)

    def _describe(self, description: DeviceDescription) -> None:
        fields = asdict(description)
        if not description.index_id:
            del fields["index_id"], fields["index_commits"]  # 0.3.0 refuses unknown fields
        text = json.dumps(fields, indent=2) + "\n"
        self._disk.replace(self._description, text.encode())

    def _update(self, change: Callable[[DeviceDescription], DeviceDescription]) -> None:
        """Change the description, if there is one. The keeper and the disk process both do."""
        description = self.read()
        if description is None or change(description) == description:
            return
        with self._disk.locked(self.root):
            description = self.read()
            if description is not None:
                self._describe(change(description))

    def read(self) -> DeviceDescription | None:
        """Return the description, or None if there is no device.

        Raises:
            RefusedError: the description is damaged, or its version is unknown to this program.
        """
        text = self._read_file(self._description)
        if text is None:
            return None
        try:
            description = _parse(text)
        except (ValueError, TypeError) as error:
            raise RefusedError(f"{self._description}: damaged: {error}") from error
        if description.format_version not in (1, FORMAT_VERSION, SHARDED_FORMAT_VERSION):
            raise RefusedError(
                f"{self._description}: format version {description.format_version}, "
                f"this program knows {SHARDED_FORMAT_VERSION}"
            )
        return description

    def check(self, cluster_id: str, number: int) -> DeviceDescription:
        """Return the description of a device that may be used here.

        Raises:
            RefusedError: the device is missing, failed, of another cluster, or another device.
        """
        description = self.read()
        if description is None:
            raise RefusedError(f"{self.root}: there is no device")
        for what, found, wanted in (
            ("cluster id", description.cluster_id, cluster_id),
            ("device number", description.number, number),
        ):
            if found != wanted:
                raise RefusedError(f"{self.root}: its {what} is {found}, it should be {wanted}")
        self.check_index(description)
        reason = self.failure()
        if reason is not None:
            raise RefusedError(f"{self.root}: the device was failed: {reason}; {remedy(number)}")
        return description

    def refuse_other_device(self, number: int) -> None:
        """Raise OperatorError if the disk that is meant to become a device holds another one."""
        description = self.read()
        if description is not None and description.number != number:
            raise OperatorError(
                f"{self.root}: this disk holds device {description.number}, not {number}; put it "
                "back, or erase it once that device is drained"
            )

    def index_folder(self, description: DeviceDescription) -> Path:
        """Return the folder of the index and its journal."""
        return (self.index_link if description.index_id else self.root) / INDEX

    def check_index(self, description: DeviceDescription | None) -> None:
        """Raise RefusedError if the index is on another disk, and that is missing or wrong."""
        if description is not None and description.index_id:
            check_home(self._disk, self.index_link, description.label)

    def set_index_id(self, index_id: str) -> None:
        """Record that the index is in the home with this id; without one, on the device."""
        self._update(partial(replace, index_id=index_id))

    def record_commits(self, device_id: str, commits: int) -> None:
        """Store `index_commits`, unless another device has taken this one's place. Blocks."""
        self._update(partial(_with_commits, device_id, commits))

    def open_index(self, description: DeviceDescription, *, writable: bool = False) -> Index:
        """Open the index. The writer creates it if the device is new.

        Raises:
            RefusedError: the index is lost or outdated.
            IndexFailedError: it cannot be opened.
        """
        self.check_index(description)
        path = self.index_folder(description)
        try:
            is_there = "data.mdb" in self._disk.entries(path)
        except DiskError as error:
            raise RefusedError(str(error)) from error
        if description.has_index and not is_there:
            raise RefusedError(f"{path}: the index is lost")
        if not description.has_index and not writable:
            raise IndexFailedError(f"{path}: the index is not made yet")
        index = self._open_index(
            path,
            map_size_bytes=description.map_size_bytes,
            writable=writable,
            create=not description.has_index,
        )
        try:
            expected = description.index_commits
            if expected and (commits := index.commits()) < expected:
                raise RefusedError(
                    f"{path}: the index is outdated: it has {commits} of {expected} "
                    "commits; mount the current one and restart the node, or replace the device"
                )
            if writable and description != _with_index(description):
                self._update(_with_index)
        except BaseException:
            index.close()
            raise
        self.payloads.index = index
        return index

    def touch(self) -> None:
        """Do a harmless disk operation of the kind that writes need. Blocks until it is done.

        Raises:
            DiskError: the disk failed, which shows that it does not hang.
        """
        self._disk.unlink(self.root / _NEVER_THERE)
        self._disk.sync_folder(self.root)
        if self._disk.entries(self.index_link):
            self._disk.unlink(self.index_link / _NEVER_THERE)
            self._disk.sync_folder(self.index_link)

    def is_filled(self) -> bool:
        """Tell whether the device has a vote; false if its disk cannot be read."""
        try:
            description = self.read()
        except RefusedError:
            return False
        return description is not None and description.is_filled

    def set_filled(self, known_ids: Iterable[str] = (), device_id: str = "") -> None:
        """Give the device its vote, because it now holds everything that the others do.

        1. Store which disks it supersedes. That has no effect until the next step.
        2. Mark it as filled.

        Args:
            known_ids: the ids of all disks that are known to have been this device.
            device_id: if given, nothing happens if another disk was mounted meanwhile.
        """
        description = self.read()
        if description is None or description.is_filled:
            return
        if device_id not in ("", description.device_id):
            return
        if others := [other for other in known_ids if other != description.device_id]:
            line = " ".join((_SUPERSEDES_MAGIC, description.device_id, *others))
            self._disk.replace(self.root / _SUPERSEDES, f"{line}\n".encode())
        self._update(partial(replace, is_filled=True))

    def superseded_ids(self) -> list[str]:
        """Return the ids of the disks that this one has superseded; none if it cannot be read."""
        try:
            description, text = self.read(), self._read_file(self.root / _SUPERSEDES)
        except RefusedError:
            return []
        if description is None or not description.is_filled or text is None:
            return []
        words = text.decode(errors="replace").split()
        return words[2:] if words[:2] == [_SUPERSEDES_MAGIC, description.device_id] else []

    def is_cleared(self, epoch: int) -> bool:
        """Return whether `set_cleared` was called with this epoch, and for this very device."""
        try:
            return self._read_file(self.root / _CLEARED) == self._cleared_mark(epoch)
        except RefusedError:
            return False

    def set_cleared(self, epoch: int) -> None:
        """Record that the device has dropped the former listings of the ranges that it joins."""
        with suppress(DiskFullError, RefusedError):  # then a restart only copies them again
            self._disk.replace(self.root / _CLEARED, self._cleared_mark(epoch))

    def _cleared_mark(self, epoch: int) -> bytes:
        description = self.read()
        if description is None:
            raise RefusedError(f"{self.root}: there is no device")
        return f"ATOLLCL1 {description.device_id} {epoch}\n".encode()

    def allow_shards(self) -> None:
        """Raise the device's format version to the one that may have shards; idempotent."""
        self._update(partial(replace, format_version=SHARDED_FORMAT_VERSION))

    def renew(self, world: World, *, is_filled: bool) -> None:
        """Give the device a new id, so that nodes forget how many commits it had made."""
        device_id = world.random.randbytes(16).hex()
        self._update(partial(replace, device_id=device_id, is_filled=is_filled, index_commits=0))

    def clear_failure(self) -> None:
        """Allow the use of a failed device again, after it was salvaged."""
        self._disk.unlink(self._failed)
        self._disk.sync_folder(self.root)

    def fail(self, reason: str) -> None:
        """Take the device out of use until it is replaced or salvaged."""
        self._disk.replace(self._failed, reason.encode()[:_REASON_BYTES_MAX])

    def failure(self) -> str | None:
        """Return why the device was failed or cannot be read; None if it is usable."""
        try:
            self.check_index(self.read())
            return self.read_failure()
        except RefusedError as refusal:
            return str(refusal)

    def read_failure(self) -> str | None:
        """Return why the device was failed, if it was.

        Raises:
            RefusedError: the disk cannot be read.
        """
        text = self._read_file(self._failed)
        return None if text is None else text.decode(errors="replace")

    def _read_file(self, path: Path) -> bytes | None:
        try:
            return read_file(self._disk, path, _FILE_SIZE_BYTES_MAX)
        except FileNotFoundError:
            return None
        except FileTooLargeError as error:
            raise RefusedError(f"{path}: damaged: {error}") from error
        except DiskError as error:
            raise RefusedError(str(error)) from error


class FolderWatch:
    """Notices when a device in use is failed or removed, and lets its disk sleep when idle.

    Args:
        device_id: the id that the device had when it was opened.
        index: its open index, which reveals a disk that left and returned between two looks.
        has_shards: whether its format allowed shards then; `look` keeps that attribute current.
    """

    def __init__(
        self, folder: DeviceFolder, device_id: str, index: Index, *, has_shards: bool = False
    ) -> None:
        self.has_shards = has_shards
        self._folder = folder
        self._device_id = device_id
        self._index = index
        self._looks_failed = 0
        self._looks_good = 0

    def look(self) -> str | None:
        """Return why the device cannot be used any more; None while it can."""
        reason = self._check_folder()
        self._index.keep_snapshots(wanted=reason is None and is_idle())
        if reason is None and self._index.is_detached():
            return "its index was remounted or replaced"
        return reason

    def _check_folder(self) -> str | None:
        try:
            reason = self._folder.read_failure()
            description = self._folder.read()
            self._folder.check_index(description)
        except RefusedError as refusal:
            if isinstance(refusal.__cause__, ExhaustedError):
                return None  # this process lacks resources; the device may be fine
            self._looks_failed += 1
            return str(refusal) if self._looks_failed >= LOOKS_FAILED_MAX else None
        self._looks_failed = 0
        if reason is not None:
            return f"it was failed: {reason}"
        if description is None or description.device_id != self._device_id:
            return "it was taken away"
        self.has_shards |= description.has_shards
        return None

    def is_back(self) -> bool:
        """Tell whether an unusable device is back and has been readable for a while."""
        self._index.keep_snapshots(wanted=False)
        is_good = self._check_folder() is None and not self._looks_failed
        self._looks_good = self._looks_good + 1 if is_good else 0
        return self._looks_good >= LOOKS_GOOD_MIN
