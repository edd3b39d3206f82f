"""Appends entries to the newest pack file of a device. Only the device's writer has an appender."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing, suppress
from typing import Final

from typing_extensions import Buffer

from atoll.branch import Branch
from atoll.world import BlockFile, DiskError, UnreadableError
from storage.device.pack_format import FIXED_HEADER_BYTES, Entry, PackLocation, encode_header, scan
from storage.device.pack_index import PackUpdates, read_state, read_totals
from storage.device.payload import PayloadFolder, is_intact
from storage.model.checksum import DamagedError
from storage.model.index import Snapshot

PACK_BYTES_MIN: Final = 4 * 1024 * 1024
PACKS_PER_DISK_MIN: Final = 256
_SEQUENCE_BYTES: Final = 4
_COMPLETED: Final = Branch("packs: an early write was completed")
_ABANDONED: Final = Branch("packs: an early write became garbage")
_RECOVERED: Final = Branch("packs: a deferred fragment was recovered from a tail")


class PackAppender:
    """Writes packs. All methods block, and raise DiskError.

    Args:
        salt: four random bytes for the IDs of new packs.
        size_bytes_max: a pack of this size gets no further entries.
        indexed_bytes_max: inline payloads up to this size stay in the index.
        on_activation: is called if an entry arrives while `is_active` is false. Its sender knows
            that the cluster uses packs, which this node must record first.

    Attributes:
        is_active: whether the cluster feature is active, so that the device may pack any payload.
        is_lone: whether the batch has one group, so that no entry is expected to follow.
        early_hits: how many entries found their payload written by `write_early`.
        pack: the ID of the pack that takes the next entry; empty if that will be a new one.
        sizes: the sizes of packs that have grown since the last commit.
        deferred: durable entries of fragments that the next transaction must index.
    """

    def __init__(
        self,
        payloads: PayloadFolder,
        salt: bytes = bytes(4),
        size_bytes_max: int = PACK_BYTES_MIN,
        indexed_bytes_max: int = 8192,
        on_activation: Callable[[], object] | None = None,
    ) -> None:
        self._payloads = payloads
        self._salt = salt
        self._on_activation = on_activation
        self._file: BlockFile | None = None
        self._sequence = 0
        self._end = 0
        self._early_end = 0
        self._early: tuple[bytes, Buffer] | None = None
        self._is_synced = True
        self._has_folder = False
        self.size_bytes_max = size_bytes_max
        self.indexed_bytes_max = indexed_bytes_max
        self.is_active = False
        self.is_lone = False
        self.early_hits = 0
        self.pack = b""
        self.sizes: dict[bytes, int] = {}
        self.deferred: list[Entry] = []

    def recover(self, snapshot: Snapshot) -> None:
        """Find what the previous process appended after its last commit."""
        newest = read_totals(snapshot).newest
        packs = [pack for pack in self._payloads.list_packs() if pack >= newest]
        self._sequence = int.from_bytes(max([newest, *packs])[:_SEQUENCE_BYTES])
        for pack in packs:
            with suppress(DamagedError):  # the audit reports the index
                self._recover_tail(pack, read_state(snapshot, pack).size_bytes)

    def _recover_tail(self, pack: bytes, start: int) -> None:
        payloads = self._payloads
        with closing(payloads.disk.open_blocks(payloads.pack_path(pack))) as file:
            if 0 < file.size() <= start:
                return
            self.sizes[pack] = file.size()
            with suppress(UnreadableError):  # repair rebuilds what the disk has lost
                for entry in scan(file, pack, start, resync=True):
                    place = entry.place
                    if entry.note and is_intact(
                        image := payloads.read_image(place), place.checksum
                    ):
                        # After a failed sync, only the page cache has it, in pages that look clean.
                        _write(file, entry, image)
                        self.deferred.append(entry)
                        _RECOVERED.reached()
            file.sync()

    def append(
        self,
        name: bytes,
        image: Buffer,
        size_bytes: int,
        checksum: bytes,
        note: bytes = b"",
        trailer: bytes = b"",
    ) -> Entry:
        """Write an entry. It is durable after `sync`, unless a call fails before then.

        Args:
            trailer: the rest of the image, if that comes in two pieces.
        """
        early = self._early
        if early is not None and (
            note or name != early[0] or not bytes(image).startswith(early[1])
        ):
            self.abandon_early()
        if self._end >= self.size_bytes_max or (self._is_synced and self._is_lost()):
            self.sync()
            self.close()
        file = self._file or self._create()
        header_bytes = FIXED_HEADER_BYTES + len(name) + len(note)
        offset, image_bytes = self._end + header_bytes, len(memoryview(image)) + len(trailer)
        place = PackLocation(self.pack, offset, image_bytes, header_bytes, size_bytes, checksum)
        entry = Entry(name, note, place)
        self._end = self.sizes[self.pack] = place.end
        self._is_synced = False
        try:
            if self._early is not None:
                self._complete_early(file, entry, image, trailer)
            else:
                _write(file, entry, image, trailer)
        except DiskError:
            self.close()  # an unknown part was written
            raise
        if self.is_lone and not note:
            file.start_write_back()  # the disk works while the index is updated
        return entry

    def write_early(self, name: bytes, payload: Buffer) -> None:
        """Write and sync a payload where it will belong if its entry is the next one.

        This stores nothing. If another entry is the next, these bytes become garbage. Their
        placeholder header lets a scan skip them.
        """
        self.abandon_early()
        file, is_full = self._file, self._end >= self.size_bytes_max
        if file is None or is_full or not self._is_synced or self._is_lost():
            return
        header_bytes, size_bytes = FIXED_HEADER_BYTES + len(name), len(memoryview(payload))
        place = PackLocation(self.pack, self._end + header_bytes, size_bytes, header_bytes, 0, b"")
        try:
            _write(file, Entry(bytes(len(name)), b"", place), payload)
            file.sync()
        except DiskError:
            self.close()  # a second sync might succeed falsely
            raise
        self._early, self._early_end = (name, payload), place.end

    def abandon_early(self) -> None:
        """Turn an early write that no entry has used into garbage."""
        if self._early is not None:
            _ABANDONED.reached()
            self._early = None
            self._end = self.sizes[self.pack] = self._early_end

    def _complete_early(self, file: BlockFile, entry: Entry, image: Buffer, trailer: bytes) -> None:
        place, self._early = entry.place, None
        file.write_at([encode_header(entry)], place.offset - place.header_bytes)
        rest = memoryview(image)[self._early_end - place.offset :]
        file.write_at([rest, trailer], self._early_end)
        _COMPLETED.reached()
        self.early_hits += 1

    def _is_lost(self) -> bool:
        """Return whether somebody else has deleted or truncated the open pack."""
        if not self.pack:
            return False
        try:
            with closing(self._payloads.disk.open(self._payloads.pack_path(self.pack))) as file:
                return file.size() != max(self._end, self._early_end)
        except FileNotFoundError:
            return True

    def sync(self) -> None:
        """Make the entries durable."""
        if self._file is not None and not self._is_synced:
            try:
                self._file.sync()
            except DiskError:
                self.close()  # a second sync might succeed falsely
                raise
            self._is_synced = True

    def prepare_commit(self, updates: PackUpdates) -> None:
        """Make the entries durable, and record the ends of the packs."""
        self.sync()
        for pack, size_bytes in self.sizes.items():
            try:
                updates.resize(pack, size_bytes)
            except DamagedError:
                self.close()  # further writes succeed in a new pack

    def committed(self) -> None:
        """Note that the index has everything that was appended."""
        self.is_lone = False
        self.sizes.clear()
        self.deferred.clear()

    def close(self) -> None:
        """Close the pack for good; a further entry begins a new one."""
        if self._file is not None:
            self._file.close()
        self._file, self.pack, self._end = None, b"", 0
        self._early, self._early_end = None, 0

    def _create(self) -> BlockFile:
        if not self.is_active and self._on_activation is not None:
            self._on_activation()
            self.is_active = True
        disk, folder = self._payloads.disk, self._payloads.packs
        if not self._has_folder:
            disk.make_folder(folder)
            disk.sync_folder(folder.parent)  # its creator may have died before it did
            self._has_folder = True
        self._sequence += 1
        pack = self._sequence.to_bytes(_SEQUENCE_BYTES) + self._salt
        file = disk.create_blocks(folder, FIXED_HEADER_BYTES)
        try:
            self.sizes[pack] = FIXED_HEADER_BYTES
            file.link(self._payloads.pack_path(pack))
            file.sync()
            disk.sync_folder(folder)
        except BaseException:
            file.close()
            raise
        self._file, self.pack = file, pack
        return file


def pack_size_bytes(disk_bytes: int, size_bytes_max: int) -> int:
    """Return the size of a disk's packs: a full disk must have space to compact one."""
    return min(size_bytes_max, max(PACK_BYTES_MIN, disk_bytes // PACKS_PER_DISK_MIN))


def _write(file: BlockFile, entry: Entry, image: Buffer, trailer: bytes = b"") -> None:
    start = entry.place.offset - entry.place.header_bytes
    file.write_at([encode_header(entry), image, trailer], start)
