"""Removes payload files that a crash left behind, and that no record and no fragment names.

A file is removed once its write id is older than any request can be. Only the disk process does
this, in the same thread that stores records. So no record for the file can appear in between.
"""

from __future__ import annotations

from collections.abc import Callable

from atoll.branch import Branch
from atoll.world import DiskError, World, wall_ms
from storage.device.payload import PayloadDamagedError, PayloadFolder, read_description
from storage.model.fragments import FILE_NAME_SIZE_BYTES, read_fragment
from storage.model.index import Index
from storage.model.seal import DamagedError
from storage.model.timestamp import TIMESTAMP_SIZE_BYTES, milliseconds
from storage.model.versions import find_write

FOLDERS_A_ROUND = 8
_SWEPT = Branch("payload: a file that no record names was removed")


class Leftovers:
    """Checks the payload folders of one device, a few in each round.

    Args:
        world: clock.
        age_s_min: younger files may belong to a request under way.
        remove: disposes of a file, given its name; by default it is deleted.

    Attributes:
        removed: number of files removed so far.
    """

    def __init__(
        self,
        index: Index,
        payloads: PayloadFolder,
        world: World,
        age_s_min: float,
        remove: Callable[[bytes], None] | None = None,
    ) -> None:
        self._index = index
        self._payloads = payloads
        self._world = world
        self._remove = remove or payloads.remove
        self._age_ms_min = age_s_min * 1000
        self._folder = 0
        self.removed = 0

    def run_once(self, folders: int = FOLDERS_A_ROUND) -> int:
        """Check the next folders; return how many files were removed. Blocks."""
        removed = 0
        for _ in range(folders):
            folder = self._payloads.root / f"{self._folder:02x}"
            self._folder = (self._folder + 1) % 256
            for name in self._payloads.disk.entries(folder):
                removed += self._settle(name)
        self.removed += removed
        return removed

    def _settle(self, name: str) -> bool:
        try:
            file_name = bytes.fromhex(name)
        except ValueError:
            return False  # not one of our files: an operator may have put it there
        now_ms = wall_ms(self._world.clock)
        if len(file_name) not in (TIMESTAMP_SIZE_BYTES, FILE_NAME_SIZE_BYTES):
            return False
        if now_ms - milliseconds(file_name) < self._age_ms_min:
            return False
        try:
            about = read_description(self._payloads.disk, self._payloads.path(file_name))
            prefix = bytes.fromhex(about["place"])
            is_named = self._is_named(prefix, file_name, bytes.fromhex(about.get("write", name)))
        except (PayloadDamagedError, KeyError):
            self._payloads.set_aside(file_name)  # a read marks its record, if any
            return False
        except (DamagedError, DiskError, FileNotFoundError):
            return False  # it is unknown whether a record names it, so it stays
        if is_named:
            return False
        self._remove(file_name)
        _SWEPT.reached()
        return True

    def _is_named(self, prefix: bytes, file_name: bytes, write_id: bytes) -> bool:
        """Tell whether a record or the table of fragments names the file."""
        with self._index.snapshot() as snapshot:
            if len(file_name) == FILE_NAME_SIZE_BYTES:
                fragment = read_fragment(snapshot, prefix + file_name)
                return fragment is not None and not fragment.is_damaged
            record = find_write(snapshot, prefix, write_id)
            return record is not None and record.is_visible and record.payload_id == file_name
