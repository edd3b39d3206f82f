"""Removes payload files that a crash left behind, and that no record and no fragment names.

A file goes to the trash if its write id is older than any request can be, and a second check after
a wait still finds no reference. The trash checks again before it destroys the file.

Without a trash, the file is deleted at once. So the disk process commits nothing between the second
check and the deletion, which the collector of `storage.proxy.garbage` could not ensure. It refuses
a record whose file is gone.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial

from atoll.branch import Branch
from atoll.world import DiskError, World, wall_ms
from storage.device.pack_index import find_place
from storage.device.payload import PayloadDamagedError, PayloadFolder, read_description
from storage.model.checksum import DamagedError
from storage.model.fragments import FILE_NAME_SIZE_BYTES, read_fragment
from storage.model.index import Index
from storage.model.timestamp import TIMESTAMP_SIZE_BYTES, milliseconds
from storage.model.trash import read_entry
from storage.model.versions import find_write
from storage.model.waiting_list import WAITS_PER_AGE, WaitingList
from storage.writer.service import DiskService

FOLDERS = 256
_SWEPT = Branch("payload: a file that no record names was removed")


class Leftovers:
    """Checks the payload folders of one device; see also `storage.writer.leftover_sweep`.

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
        self.age_ms_min = age_s_min * 1000
        self._waiting = WaitingList[bytes](world.clock, age_s_min / WAITS_PER_AGE)
        self.removed = 0

    def run_once(self, folders: int = FOLDERS) -> int:
        """Clean the first so many folders of a stopped device; return how many files went."""
        return sum(self._collect(self.candidates(number)) for number in range(folders))

    def candidates(self, folder: int, since_ms: int = 0) -> list[bytes]:
        """Return the names in a folder that are old enough, but not older than `since_ms`."""
        until_ms, names = wall_ms(self._world.clock) - self.age_ms_min, []
        for entry in self._payloads.disk.entries(self._payloads.root / f"{folder:02x}"):
            try:
                name = bytes.fromhex(entry)
            except ValueError:
                continue  # not one of our files: an operator may have put it there
            is_payload = len(name) in (TIMESTAMP_SIZE_BYTES, FILE_NAME_SIZE_BYTES)
            if is_payload and since_ms <= milliseconds(name) <= until_ms:
                names.append(name)
        return names

    def collect_later(self, names: Iterable[bytes]) -> None:
        """Start the wait of those files that nothing refers to. Blocks."""
        for name in filter(self._is_orphan, names):
            self._waiting.add(name.hex(), name)

    async def collect_due(self, service: DiskService, count_max: int) -> None:
        """Remove files that are still orphans after their wait.

        Commits pause for one file at a time. On cancel: the next full pass finds the others.
        """
        for name in self._waiting.take_due(count_max).values():
            await service.between_batches(partial(self._collect, [name]))

    def _collect(self, names: Iterable[bytes]) -> int:
        before = self.removed
        for name in filter(self._is_orphan, names):
            self._remove(name)
            self.removed += 1
            _SWEPT.reached()
        return self.removed - before

    def _is_orphan(self, file_name: bytes) -> bool:
        name = file_name.hex()
        try:
            about = read_description(self._payloads.disk, self._payloads.path(file_name))
            prefix = bytes.fromhex(about["place"])
            is_named = self._is_named(prefix, file_name, bytes.fromhex(about.get("write", name)))
        except (PayloadDamagedError, KeyError):
            self._payloads.set_aside(file_name)  # a read marks its record, if any
            return False
        except (DamagedError, DiskError, FileNotFoundError):
            return False  # it is unknown whether a record names it, so it stays
        return not is_named

    def _is_named(self, prefix: bytes, file_name: bytes, write_id: bytes) -> bool:
        """Tell whether a record, the table of fragments or the trash names the file."""
        with self._index.snapshot() as snapshot:
            if find_place(snapshot, file_name) is not None:
                return False  # an interrupted repair copied what is in a pack
            if read_entry(snapshot, file_name) is not None:
                return True
            if len(file_name) == FILE_NAME_SIZE_BYTES:
                fragment = read_fragment(snapshot, prefix + file_name)
                return fragment is not None and not fragment.is_damaged
            record = find_write(snapshot, prefix, write_id)
            return record is not None and record.is_visible and record.payload_id == file_name
