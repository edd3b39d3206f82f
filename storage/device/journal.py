"""The journal of an index: the commits since its last checkpoint, each durable after one sync.

Format, version 1, in blocks of 4 KiB; integers are little-endian:

    blocks 0 and 1   the head, twice: magic "ATOLLJNL", version u32, then a checksummed frame with
                     state u8, key (16 bytes) and the anchor
    from block 2     a record for each commit, each from the start of a block: the key, then a
                     checksummed frame with the commit's number u64 and the msgpack of its changes

A checksummed frame is its length u32, the xxh3-64 of what precedes the frame and of its body, and
the body. The key is drawn anew after each checkpoint. So neither older records nor the bytes of an
object can be taken for a record.
"""

from __future__ import annotations

import struct
from contextlib import suppress
from enum import IntEnum
from pathlib import Path
from typing import Final, NamedTuple

import msgpack
from blake3 import blake3

from atoll.world import BlockFile, Disk, DiskError, File, Random
from storage.model.checksum import CHECKSUM_SIZE_BYTES, add_checksum, has_valid_checksum
from storage.model.index import IndexCorruptedError, IndexFailedError

BLOCK_BYTES: Final = 4096
HEAD_BYTES: Final = 2 * BLOCK_BYTES
RESERVED_BYTES: Final = 128 * 1024
"""Room that the file has from the start, so that a full disk still takes deletions."""
_MAGIC: Final = b"ATOLLJNL"
_VERSION: Final = 1
_KEY_BYTES: Final = 16
_U32: Final = struct.Struct("<I")
_U64: Final = struct.Struct("<Q")

Change = tuple[str, bytes, bytes | None]
"""A table, a key, and its new value; None deletes it."""


class State(IntEnum):
    """What the index's own file is worth."""

    CLEAN = 0
    """It is on the disk with all commits."""
    ACTIVE = 1
    """The page cache has all commits; the disk is sure to have only the checkpoint."""
    DOUBTED = 2
    """A sync failed, so the kernel may have dropped pages. Only the checkpoint is sure."""


class Head(NamedTuple):
    """The head of a journal. Its anchor is what leads the index back to the checkpoint."""

    state: State = State.CLEAN
    key: bytes = bytes(_KEY_BYTES)
    anchor: bytes = b""


class Record(NamedTuple):
    """One commit."""

    number: int
    changes: list[Change]


class Journal:
    """Writes a journal. All methods block, and raise DiskError.

    Args:
        path: the path of its file, which is made if it is missing.
        random: draws keys.

    Attributes:
        size_bytes: the size of the records since `begin`.
    """

    def __init__(self, disk: Disk, path: Path, random: Random) -> None:
        try:
            self._file = disk.open_blocks(path)
        except FileNotFoundError:
            self._file = _create(disk, path)
        self._disk = disk
        self._random = random
        self._key = b""
        self.size_bytes = 0

    def begin(self, anchor: bytes) -> None:
        """Go on from a checkpoint. The first record makes that durable."""
        self._key = self._random.randbytes(_KEY_BYTES)
        self.size_bytes = 0
        _write_head(self._file, Head(State.ACTIVE, self._key, anchor))

    def append(self, record: Record) -> None:
        """Make a commit durable."""
        pieces = _framed(self._key, _U64.pack(record.number) + msgpack.packb(record.changes))
        self._file.write_at(pieces, HEAD_BYTES + self.size_bytes)
        self._file.sync()
        self.size_bytes += sum(map(len, pieces))

    def clear(self) -> None:
        """Drop all records, durably."""
        _write_head(self._file, Head())
        self._file.sync()

    def rewrite(self) -> None:
        """Make what the page cache has durable. After a failed sync, another one would not."""
        self._file.write_at([_read(self._file, 0, self._file.size())], 0)
        self._file.sync()

    def doubt(self, key: bytes = b"") -> None:
        """Demand that the records are replayed before anybody opens the index again.

        The disk that failed a sync may also refuse or drop this mark, so it is set in memory too.

        Args:
            key: that of the head, if another process wrote it.
        """
        with suppress(DiskError):  # the mark on the disk may still succeed
            self._disk.set_flag(doubt_flag(key or self._key), True)
        head = read_head(self._file)
        if head.state == State.ACTIVE:
            _write_head(self._file, Head(State.DOUBTED, head.key, head.anchor))
            self._file.sync()

    def close(self) -> None:
        """Close the file."""
        self._file.close()


def doubt_flag(key: bytes) -> str:
    """Return the name of the flag for a failed sync since the checkpoint with this key."""
    return f"atoll-failed-sync-{blake3(key).hexdigest(16)}"


def read_head(file: File) -> Head:
    """Return the head. Where a crash left its two copies different, either is right.

    Raises:
        IndexCorruptedError: both are damaged.
        IndexFailedError: a later version wrote it.
    """
    for start in (0, BLOCK_BYTES):
        block = _read(file, start, BLOCK_BYTES)
        label = block[: len(_MAGIC) + _U32.size]
        body = _unframed(label, block, 0) if label.startswith(_MAGIC) else None
        if body is None:
            continue
        (version,) = _U32.unpack_from(label, len(_MAGIC))
        if version != _VERSION:
            raise IndexFailedError(f"its journal has version {version}, not {_VERSION}")
        return Head(State(body[0]), body[1 : 1 + _KEY_BYTES], body[1 + _KEY_BYTES :])
    raise IndexCorruptedError("the head of its journal is damaged")


def read_records(file: File, head: Head, checkpoint: int) -> list[Record]:
    """Return the commits after a checkpoint; a last one that a crash tore is left out.

    Raises:
        IndexCorruptedError: one is damaged although another follows, so it had been synced.
    """
    data = _read(file, 0, file.size())
    records: list[Record] = []
    for start in range(HEAD_BYTES, len(data), BLOCK_BYTES):
        body = _unframed(head.key, data, start)
        if body is None:
            continue
        number = checkpoint + len(records) + 1
        if _U64.unpack_from(body)[0] != number:
            raise IndexCorruptedError(f"commit {number} is damaged in its journal")
        records.append(Record(number, list(msgpack.unpackb(body[_U64.size :], use_list=False))))
    return records


def _create(disk: Disk, path: Path) -> BlockFile:
    file = disk.create_blocks(path.parent, RESERVED_BYTES)
    try:
        _write_head(file, Head())
        file.sync()
        file.link(path)
        file.sync()
        disk.sync_folder(path.parent)
    except BaseException:
        file.close()
        raise
    return file


def _write_head(file: BlockFile, head: Head) -> None:
    """Write both copies. Each fits into a sector, which a disk writes whole or not at all."""
    body = bytes([head.state]) + head.key + head.anchor
    file.write_at(2 * _framed(_MAGIC + _U32.pack(_VERSION), body), 0)


def _framed(label: bytes, body: bytes) -> list[bytes]:
    """Return a label and a checksummed frame, in pieces that fill whole blocks."""
    frame = add_checksum(label, body)
    front = label + _U32.pack(len(frame))
    return [front, frame, bytes(-(len(front) + len(frame)) % BLOCK_BYTES)]


def _unframed(label: bytes, data: bytes, start: int) -> bytes | None:
    at = start + len(label) + _U32.size
    if at > len(data) or not data.startswith(label, start):
        return None
    frame = data[at : at + _U32.unpack_from(data, at - _U32.size)[0]]
    return frame[CHECKSUM_SIZE_BYTES:] if has_valid_checksum(label, frame) else None


def _read(file: File, start: int, size_bytes: int) -> bytes:
    buffer = bytearray(size_bytes)
    return bytes(buffer[: file.read_into(buffer, start)])
