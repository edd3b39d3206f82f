"""Payload files: immutable, verified block by block, named by write id.

Format, version 1 (all integers little-endian):

    offset 0            the payload, byte for byte
    size                block table: xxh3-64 of every 64 KiB block, 8 bytes each, big-endian digest
    size + table        msgpack map that describes the object, for rescue without the index;
                        "place" is the prefix of its records' keys
    end - 40            tail: magic "ATOLLPL1", size u64, description length u32, version u32,
                        xxh3-128 of table, description and the tail so far

The record in the index contains the last 16 bytes of the tail. So a file of another write, or an
older one under the same name, is never taken for the right one.

The bytes of such a file are its *image*. A pack file holds many images; see `pack_format`.
"""

from __future__ import annotations

import struct
from contextlib import closing, suppress
from functools import lru_cache
from pathlib import Path
from typing import Any, Final

import msgpack
import xxhash
from blake3 import blake3
from typing_extensions import Buffer

from atoll.buffers import allocate
from atoll.world import Disk, DiskError, File, FileTooLargeError, UnreadableError, read_file
from storage.device.pack_format import PACK_ID_BYTES, PACKED_BYTES_MAX, PackLocation
from storage.device.pack_index import find_place
from storage.model.blocks import BLOCK_SIZE_BYTES
from storage.model.checksum import DamagedError
from storage.model.index import Index, IndexFailedError
from storage.model.packers import PACKERS

FLUSH_SIZE_BYTES: Final = 1024 * 1024
LOOK_BLOCKS: Final = 16
"""As many blocks as one read takes; few enough that the writer can wait for them."""
DESCRIPTION_SIZE_BYTES_MAX: Final = 64 * 1024
_MAGIC: Final = b"ATOLLPL1"
_VERSION: Final = 1
_TAIL: Final = struct.Struct("<8sQII")
_CHECKSUM_SIZE_BYTES: Final = 16
_TAIL_SIZE_BYTES: Final = _TAIL.size + _CHECKSUM_SIZE_BYTES
_FOLDERS: Final = 256
_block_digest: Final = xxhash.xxh3_64_digest


class PayloadDamagedError(Exception):
    """A payload file is not what was written, or not any more; the disk is at fault."""

    def __init__(self, path: Path, reason: str) -> None:
        self.path = path
        super().__init__(f"{path}: {reason}")


class PayloadFolder:
    """The payload files and packs of one device.

    Args:
        root: the device's folder.

    Attributes:
        index: the device's index, once it is open. Packed payloads cannot be found without it.
    """

    def __init__(self, disk: Disk, root: Path) -> None:
        self.disk = disk
        self.root = root / "payload"
        self.quarantine = root / "quarantine"
        self.packs = self.root / "packs"
        self.index: Index | None = None
        self._folders: dict[int, Path] = {}

    def format(self) -> None:
        """Create the folders that do not exist yet."""
        self.disk.make_folder(self.root, [f"{number:02x}" for number in range(_FOLDERS)])
        self.disk.make_folder(self.quarantine)

    def delete_unfinished(self) -> None:
        """Delete the files that a crash has left without a final name; see `Disk.entries`."""
        for number in range(_FOLDERS):
            self.disk.entries(self.root / f"{number:02x}")

    def folder(self, write_id: bytes) -> Path:
        """Return a payload's folder. Writes of one quarter second share a folder and its sync."""
        number = write_id[4]
        if number not in self._folders:
            self._folders[number] = self.root / f"{number:02x}"
        return self._folders[number]

    def path(self, write_id: bytes) -> Path:
        """Return a payload's path."""
        return self.folder(write_id) / write_id.hex()

    def create(
        self, write_id: bytes, *, is_hashed: bool = True, is_cached: bool = True
    ) -> PayloadWriter:
        """Begin a payload. It stays invisible until `PayloadWriter.publish`.

        Args:
            is_hashed: whether to compute its BLAKE3.
            is_cached: false to bypass the page cache, if the disk can.
        """
        file = self.disk.create(self.folder(write_id))
        if not is_cached:
            file.avoid_cache()
        return PayloadWriter(self.disk, file, self.path(write_id), is_hashed)

    def pack_path(self, pack: bytes) -> Path:
        """Return a pack's path."""
        return _pack_path(self.packs, pack)

    def list_packs(self) -> list[bytes]:
        """Return the IDs of the pack files, oldest first. Other files are ignored."""
        packs: list[bytes] = []
        for name in self.disk.entries(self.packs):
            with suppress(ValueError):
                packs.append(bytes.fromhex(name))
        return [pack for pack in packs if len(pack) == PACK_ID_BYTES]

    def place(self, name: bytes) -> PackLocation | None:
        """Return where a payload is now, if it is packed; raises DiskError."""
        if self.index is None:
            return None
        try:
            with self.index.snapshot() as snapshot:
                return find_place(snapshot, name)
        except (DamagedError, IndexFailedError) as error:
            raise DiskError("locate", self.path(name), str(error)) from error

    def locate(self, name: bytes) -> tuple[Path, int]:
        """Return the file that should hold a payload now, and the offset of its first byte."""
        place = self.place(name)
        return self._path_at(name, place), 0 if place is None else place.offset

    def _path_at(self, name: bytes, place: PackLocation | None) -> Path:
        return self.path(name) if place is None else self.pack_path(place.pack)

    def _follow(self, name: bytes, place: PackLocation | None) -> tuple[File, PackLocation | None]:
        """Open the file of a payload, which may have been moved since its place was read."""
        while True:
            try:
                return self.disk.open(self._path_at(name, place)), place
            except FileNotFoundError:
                tried, place = place, self.place(name)
                if place == tried:
                    raise

    def _pin(self, name: bytes) -> tuple[File, PackLocation | None]:
        """Open the file of a payload. Its bytes stay until that is closed, even if deleted."""
        now = self.place(name)
        while True:
            file, place = self._follow(name, now)
            if place is None:
                return file, None
            try:
                file.pin(place.offset, place.image_bytes)
                now = self.place(name)  # if it is still live, compaction will see the pin
            except BaseException:
                file.close()
                raise
            if now == place:
                return file, place
            file.close()

    def has(self, write_id: bytes) -> bool:
        """Tell whether a payload's file or pack exists, in whatever state."""
        try:
            self._follow(write_id, self.place(write_id))[0].close()
        except FileNotFoundError:
            return False
        return True

    def has_file(self, write_id: bytes) -> bool:
        """Tell whether a file with this name exists, in whatever state."""
        try:
            self.disk.open(self.path(write_id)).close()
        except FileNotFoundError:
            return False
        return True

    def has_intact_file(self, name: bytes, checksum: bytes) -> bool:
        """Return whether a payload that fits into a pack has an intact file of its own."""
        try:
            return is_intact(read_file(self.disk, self.path(name), 2 * PACKED_BYTES_MAX), checksum)
        except (FileNotFoundError, FileTooLargeError, DiskError):
            return False

    def open(self, write_id: bytes, size_bytes: int, checksum: bytes) -> PayloadReader:
        """Open a payload for verified reads.

        Raises:
            FileNotFoundError: it is gone.
            DiskError: the disk failed; the payload may be intact.
            PayloadDamagedError: its block table or tail is damaged.
        """
        file, place = self._pin(write_id)
        return _reader(file, self._path_at(write_id, place), size_bytes, checksum, place)

    def prefetch(self, name: bytes, size_bytes: int, checksum: bytes) -> None:
        """Bring what `open` reads into the page cache; of a pack, the whole image with one seek."""
        place = self.place(name)
        if place is None:
            self.open(name, size_bytes, checksum).close()
        else:
            with suppress(FileNotFoundError, UnreadableError):  # the reader handles these
                self.read_image(place)

    def read_image(self, place: PackLocation) -> memoryview:
        """Return the unverified image at a place, or as much of it as the pack has.

        If the entry is no longer live, it may have been replaced by zeros.
        """
        path = self.pack_path(place.pack)
        return memoryview(self.disk.read_range(path, place.offset, place.image_bytes))

    def read_packed(self, name: bytes, last_place: PackLocation) -> bytes:
        """Return a whole packed payload, verified. It raises what `open` does."""
        try:
            image = self.read_image(last_place)
            if is_intact(image, last_place.checksum):
                return bytes(image[: last_place.size_bytes])
        except FileNotFoundError:
            pass
        file, place = self._pin(name)  # it may have been moved or deleted
        if place is None:
            file.close()
            raise FileNotFoundError(name.hex())
        image = _read_image(file, place)
        if not is_intact(image, place.checksum):
            raise PayloadDamagedError(self.pack_path(place.pack), f"{name.hex()} is damaged")
        return bytes(image[: place.size_bytes])

    def is_damaged(self, write_id: bytes, size_bytes: int, checksum: bytes, block: int) -> bool:
        """Tell whether a file is gone, or damaged in the `LOOK_BLOCKS` blocks from `block` on.

        If the disk fails without reporting lost data, the payload counts as undamaged.
        """
        blocks = range(block, block + LOOK_BLOCKS)
        try:
            return not _is_whole(self.disk, self.path(write_id), size_bytes, checksum, blocks)
        except (FileNotFoundError, UnreadableError):
            return True
        except DiskError:
            return False

    def is_entry_damaged(self, place: PackLocation, checksum: bytes) -> bool:
        """Like `is_damaged`, for a whole entry. Only the writer knows that it does not move."""
        try:
            return not is_intact(self.read_image(place), checksum)
        except (FileNotFoundError, UnreadableError):
            return True
        except DiskError:
            return False

    def set_entry_aside(self, place: PackLocation, name: bytes) -> None:
        """Copy a damaged entry's image into quarantine, durably."""
        with suppress(FileNotFoundError):
            self.disk.replace(self.quarantine / name.hex(), bytes(self.read_image(place)))

    def set_aside(self, write_id: bytes) -> None:
        """Move a damaged payload into quarantine, durably."""
        try:
            self.disk.rename(self.path(write_id), self.quarantine / write_id.hex())
        except FileNotFoundError:
            return
        self.disk.sync_folder(self.quarantine)
        self.disk.sync_folder(self.folder(write_id))

    def remove(self, write_id: bytes) -> None:
        """Remove a payload that no record names."""
        self.disk.unlink(self.path(write_id))


class PayloadWriter:
    """Writes one payload. All methods block. Each may run in a thread, but only one at a time."""

    def __init__(self, disk: Disk, file: File, path: Path, is_hashed: bool) -> None:
        self._disk = disk
        self._file = file
        self._path = path
        self._table = bytearray()
        self._digest = blake3() if is_hashed else None
        self._partial = b""
        self._size_bytes = 0
        self._flushed_bytes = 0

    def write(self, data: Buffer) -> None:
        """Append data.

        Raises:
            DiskFullError: no room.
            DiskError: the disk failed.
        """
        view = memoryview(data)
        self._file.write(view)
        self._size_bytes += len(view)
        if self._size_bytes - self._flushed_bytes >= FLUSH_SIZE_BYTES:
            self._flushed_bytes = self._size_bytes
            self._file.flush_soon()
        self._sum_up(view)  # while the disk writes

    def _sum_up(self, view: memoryview) -> None:
        """Add the checksums of the blocks that are complete now; keep the rest for later."""
        if self._digest is not None:
            self._digest.update(view)
        if self._partial:
            missing = BLOCK_SIZE_BYTES - len(self._partial)
            self._partial += view[:missing]
            if len(self._partial) < BLOCK_SIZE_BYTES:
                return
            self._table += _block_digest(self._partial)
            view = view[missing:]
        whole = len(view) - len(view) % BLOCK_SIZE_BYTES
        for start in range(0, whole, BLOCK_SIZE_BYTES):
            self._table += _block_digest(view[start : start + BLOCK_SIZE_BYTES])
        self._partial = bytes(view[whole:])

    def publish(self, description: dict[str, Any], last: Buffer = b"") -> tuple[bytes, bytes]:
        """Append the last data, finish the file, make its bytes durable and give it its name.

        The name itself is durable once the disk process has synced the folder. If a file with this
        name exists, is intact and has the same content, it stays, because a record may rely on it
        already. Any other file was left by an unfinished write or copy, and is replaced.

        Returns:
            The checksum for the record, and the payload's BLAKE3 if it is computed.
        """
        if view := memoryview(last):
            self._file.write(view)
            self._size_bytes += len(view)
            self._sum_up(view)
        if self._partial:
            self._table += _block_digest(self._partial)
        trailer = _trailer(bytes(self._table), self._size_bytes, description)
        checksum = trailer[-_CHECKSUM_SIZE_BYTES:]
        self._file.write(trailer)
        self._file.sync()  # first, so that a file with a name is always whole
        try:
            self._file.link(self._path)
        except FileExistsError:
            blocks = range(len(self._table) // 8)
            if not _is_whole(self._disk, self._path, self._size_bytes, checksum, blocks):
                self._disk.unlink(self._path)
                self._file.link(self._path)
        self._file.sync()  # see `File.link`
        self._file.close()
        return checksum, b"" if self._digest is None else self._digest.digest()

    def abandon(self) -> None:
        """Close the file; if it is not published, it vanishes."""
        self._file.close()


class PayloadReader:
    """Reads one payload in whole blocks; only the payload's last block may be shorter."""

    __slots__ = ("_file", "_offset", "_path", "_table", "_trailer", "size_bytes")

    def __init__(
        self, file: File, path: Path, size_bytes: int, trailer: memoryview, offset: int = 0
    ) -> None:
        self._offset = offset
        self._file = file
        self._path = path
        self._trailer = trailer
        self._table = bytes(trailer[: -(-size_bytes // BLOCK_SIZE_BYTES) * 8])
        self.size_bytes = size_bytes

    def describe(self) -> dict[str, Any]:
        """Return the description with which the payload was published."""
        return describe_image(self._trailer)

    def read_blocks(self, buffer: memoryview, first_block: int) -> int:
        """Fill a buffer with verified blocks; return the number of bytes.

        Args:
            buffer: its size is a multiple of 64 KiB.
            first_block: the number of the first block.

        Raises:
            DiskError: the disk failed; the payload may be intact.
            PayloadDamagedError: a block is not what was written.
        """
        blocks = buffer[: max(0, self.size_bytes - first_block * BLOCK_SIZE_BYTES)]
        self._fill(blocks, first_block, wait=True)
        self.verify(blocks, first_block)
        return len(blocks)

    def fetch(self, first_block: int, count: int, wait: bool = True) -> memoryview:
        """Return blocks in a new buffer, unverified. Check them with `verify`, or against `sums`.

        Raises:
            BlockingIOError: `wait` is false and the bytes are not in memory.
            DiskError: the disk failed; the payload may be intact.
            PayloadDamagedError: the file is too short.
        """
        left_bytes = self.size_bytes - first_block * BLOCK_SIZE_BYTES
        blocks = allocate(max(0, min(count * BLOCK_SIZE_BYTES, left_bytes)))
        self._fill(blocks, first_block, wait=wait)
        return blocks

    def _fill(self, blocks: memoryview, first_block: int, *, wait: bool) -> None:
        start = self._offset + first_block * BLOCK_SIZE_BYTES
        if self._file.read_into(blocks, start, wait=wait) != len(blocks):
            raise PayloadDamagedError(self._path, "cut short")

    def sums(self, first_block: int, count: int) -> bytes:
        """Return the checksums with which blocks were written, 8 bytes each."""
        return self._table[first_block * 8 : (first_block + count) * 8]

    def verify(self, blocks: memoryview, first_block: int) -> None:
        """Check blocks against their checksums.

        Raises:
            PayloadDamagedError: a block is not what was written.
        """
        number = first_block
        for at in range(0, len(blocks), BLOCK_SIZE_BYTES):
            if _block_digest(blocks[at : at + BLOCK_SIZE_BYTES]) != self.sums(number, 1):
                raise PayloadDamagedError(self._path, f"block {number} is damaged")
            number += 1

    def close(self) -> None:
        """Close the file."""
        self._file.close()


@lru_cache(maxsize=1024)
def _pack_path(folder: Path, pack: bytes) -> Path:
    return folder / pack.hex()


def build_image(payload: Buffer, description: dict[str, str]) -> tuple[bytes, bytes]:
    """Return the image of a payload that is in memory, and its checksum."""
    trailer, checksum = build_trailer(payload, description)
    return b"".join((payload, trailer)), checksum


def build_trailer(payload: Buffer, description: dict[str, str]) -> tuple[bytes, bytes]:
    """Return what follows a payload in its image, and the checksum."""
    view = memoryview(payload)
    return trailer_for(block_table(view), len(view), description)


def trailer_for(table: bytes, size_bytes: int, description: dict[str, str]) -> tuple[bytes, bytes]:
    """Like `build_trailer`, for a payload whose block table is known."""
    trailer = _trailer(table, size_bytes, description)
    return trailer, trailer[-_CHECKSUM_SIZE_BYTES:]


def payload_size(image: Buffer) -> int:
    """Return the size of the payload in an image."""
    return int(_TAIL.unpack_from(image, -_TAIL_SIZE_BYTES)[1])


def is_intact(image: Buffer, checksum: bytes) -> bool:
    """Return whether an image has this checksum, and all its blocks are intact."""
    view = memoryview(image)
    if not has_trailer(view, checksum):
        return False
    size_bytes = payload_size(view)
    return bytes(view[size_bytes:]).startswith(block_table(view[:size_bytes]))


def has_trailer(image: memoryview, checksum: bytes) -> bool:
    """Return whether an image has this checksum, and its block table and description are intact."""
    if len(image) < _TAIL_SIZE_BYTES or bytes(image[-_CHECKSUM_SIZE_BYTES:]) != checksum:
        return False
    return xxhash.xxh3_128_digest(image[payload_size(image) : -_CHECKSUM_SIZE_BYTES]) == checksum


def describe_image(image: Buffer) -> dict[str, Any]:
    """Return the description in an image whose trailer is intact."""
    start = -_TAIL_SIZE_BYTES - _TAIL.unpack_from(image, -_TAIL_SIZE_BYTES)[2]
    description: dict[str, Any] = msgpack.unpackb(memoryview(image)[start:-_TAIL_SIZE_BYTES])
    return description


def block_table(payload: memoryview) -> bytes:
    """Return the checksums of a payload's blocks."""
    starts = range(0, len(payload), BLOCK_SIZE_BYTES)
    return b"".join([_block_digest(payload[at : at + BLOCK_SIZE_BYTES]) for at in starts])


def _trailer(table: bytes, size_bytes: int, description: dict[str, Any]) -> bytes:
    about = PACKERS.pack(description)
    checked = table + about + _TAIL.pack(_MAGIC, size_bytes, len(about), _VERSION)
    return checked + xxhash.xxh3_128_digest(checked)


def _read_image(file: File, place: PackLocation) -> memoryview:
    """Read an image, and close its pack."""
    try:
        image = memoryview(bytearray(place.image_bytes))
        return image[: file.read_into(image, place.offset)]
    finally:
        file.close()


def _reader(
    file: File, path: Path, size_bytes: int, checksum: bytes, place: PackLocation | None
) -> PayloadReader:
    """Return a reader that owns the file, or close it."""
    try:
        offset, total = (0, file.size()) if place is None else (place.offset, place.image_bytes)
        trailer = _read_trailer(file, path, size_bytes, checksum, offset, total)
    except BaseException:
        file.close()
        raise
    return PayloadReader(file, path, size_bytes, trailer, offset)


def _is_whole(disk: Disk, path: Path, size_bytes: int, checksum: bytes, blocks: range) -> bool:
    """Tell whether a file is the payload with this checksum, and undamaged in the given blocks."""
    buffer = memoryview(bytearray(BLOCK_SIZE_BYTES))
    try:
        with closing(_reader(disk.open(path), path, size_bytes, checksum, None)) as reader:
            for number in blocks:
                if number * BLOCK_SIZE_BYTES < size_bytes:
                    reader.read_blocks(buffer, number)
    except PayloadDamagedError:
        return False
    return True


def _read_trailer(
    file: File, path: Path, size_bytes: int, checksum: bytes, offset: int, total: int
) -> memoryview:
    rest = total - size_bytes
    table_size = -(-size_bytes // BLOCK_SIZE_BYTES) * 8
    if not 0 <= rest - table_size - _TAIL_SIZE_BYTES <= DESCRIPTION_SIZE_BYTES_MAX:
        raise PayloadDamagedError(path, "has the wrong size")
    end = bytearray(rest)
    count = file.read_into(end, offset + size_bytes)
    view = memoryview(end)
    checked = view[:-_CHECKSUM_SIZE_BYTES]
    if count != rest or view[-_CHECKSUM_SIZE_BYTES:] != checksum:
        raise PayloadDamagedError(path, "is another write's file")
    if xxhash.xxh3_128_digest(checked) != checksum:
        raise PayloadDamagedError(path, "its block table is damaged")
    return view


def read_description(disk: Disk, path: Path) -> dict[str, Any]:
    """Return the description in a payload file, for rescue and for handling leftover files.

    Raises:
        FileNotFoundError: it is gone.
        PayloadDamagedError: its end is damaged.
    """
    file = disk.open(path)
    try:
        total = file.size()
        end = bytearray(min(total, _TAIL_SIZE_BYTES))
        file.read_into(end, total - len(end))
        if len(end) != _TAIL_SIZE_BYTES:
            raise PayloadDamagedError(path, "too short")
        magic, size_bytes, about_size, _ = _TAIL.unpack_from(end)
        table_size = -(-size_bytes // BLOCK_SIZE_BYTES) * 8
        if magic != _MAGIC or total != size_bytes + table_size + about_size + _TAIL_SIZE_BYTES:
            raise PayloadDamagedError(path, "is no payload file")
        checked = bytearray(table_size + about_size + _TAIL.size)
        file.read_into(checked, size_bytes)
        if xxhash.xxh3_128_digest(checked) != end[_TAIL.size :]:
            raise PayloadDamagedError(path, "its end is damaged")
        about: dict[str, Any] = msgpack.unpackb(checked[table_size : table_size + about_size])
        return about
    finally:
        file.close()
