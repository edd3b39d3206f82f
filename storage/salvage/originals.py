"""Reads a damaged index and its journal without changing them.

LMDB trusts its pages and may crash on a damaged one, so this module parses the file itself (LMDB
0.9, 64 bits). It follows only the current tree: other pages hold outdated entries with valid
checksums.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, suppress
from mmap import PAGESIZE
from pathlib import Path

import msgpack

from atoll.world import Disk, DiskError, File
from storage.device import journal, tails
from storage.device.journal import BLOCK_BYTES, HEAD_BYTES, Change, Head, State
from storage.device.recovery import DATA_FILE, JOURNAL_FILE
from storage.model.checksum import CHECKSUM_SIZE_BYTES, has_valid_checksum
from storage.model.index import KEY_SIZE_BYTES_MAX, LATER_TABLES, TABLES, IndexCorruptedError

_META = struct.Struct("=88x48s8xQ")  # the tree of tables, the last commit
_TREE = struct.Struct("=6xH24xQQ")  # depth, entries, root
_PAGE = struct.Struct("=12xH2x")  # the end of the node offsets
_NODE = struct.Struct("=IHH")  # value size or child page, flags, key size
_BIG_VALUE = 1
_DEPTH_MAX = 32
_VALUE_BYTES_MAX = 64 * 1024 * 1024
_NO_BOUND = b"\xff" * (KEY_SIZE_BYTES_MAX + 1)
Note = Callable[[str], None]


def read_changes(disk: Disk, folder: Path, note: Note) -> Iterator[Change]:
    """Yield the changes that rebuild an index, and note all damage.

    Small payloads are not verified here, because their checksums also cover their tails.

    Raises:
        FileNotFoundError: there is no index.
    """
    with ExitStack() as stack:
        data = stack.enter_context(closing(disk.open(folder / DATA_FILE)))
        head, log = Head(), b""
        if JOURNAL_FILE in disk.entries(folder):
            file = stack.enter_context(closing(disk.open(folder / JOURNAL_FILE)))
            try:
                head = journal.read_head(file)
            except IndexCorruptedError:
                note("journal: its head is damaged, so its commits may be lost")
            log = _read(file, 0, file.size())
        metas = [_read(data, page * PAGESIZE, _META.size) for page in (0, 1)]
        numbers = [_META.unpack(one)[1] for one in metas]
        if head.state != State.CLEAN:
            anchor = [head.anchor[: _META.size], head.anchor[_META.size :]]
            if max(_META.unpack(one)[1] for one in anchor) <= max(numbers):
                metas = anchor
            else:
                note("index: it is older than its journal")
        elif abs(numbers[0] - numbers[1]) > 1:
            note("index: a meta page is damaged; the last commit may be lost")
        tree, checkpoint = max(map(_META.unpack, metas), key=lambda one: one[1])
        yield from _read_tables(data, tree, note)
        if head.state != State.CLEAN:
            yield from _read_journal(log, head.key, checkpoint, max(numbers), note)


def _read(file: File, start: int, size_bytes: int) -> bytes:
    """Return a part of a file. What is missing or unreadable is zeroes, which fail every check."""
    buffer = bytearray(size_bytes)
    if start < file.size():
        with suppress(DiskError):
            file.read_into(buffer, start)
    return bytes(buffer)


def _read_tables(data: File, tree: bytes, note: Note) -> Iterator[Change]:
    depth, expected, root = _TREE.unpack(tree)
    trees = dict(_walk(data, root, depth, b"", _NO_BOUND, set()))
    for table in TABLES:
        found = trees.get(table.encode(), b"")
        if len(found) != _TREE.size:
            if table not in LATER_TABLES or expected >= len(TABLES):
                note(f"index: table {table} is lost")
            continue
        depth, stored, root = _TREE.unpack(found)
        count = 0
        for key, value in _walk(data, root, depth, b"", _NO_BOUND, set()):
            if table == tails.TABLE or has_valid_checksum(key, value):
                count += 1
                yield table, key, value
        if count != stored:
            note(f"index: {count} of {stored} entries of table {table} are intact")


def _walk(
    data: File, number: int, depth: int, low: bytes, high: bytes, seen: set[int]
) -> Iterator[tuple[bytes, bytes]]:
    """Yield the entries below a page. Keys outside its bounds come from a wrong page."""
    if number in seen or not 0 < depth <= _DEPTH_MAX:
        return
    seen.add(number)
    page = _read(data, number * PAGESIZE, PAGESIZE)
    end = min(_PAGE.unpack_from(page)[0], PAGESIZE) & ~1
    children: list[tuple[bytes, int]] = []
    for (offset,) in struct.iter_unpack("=H", page[_PAGE.size : end]):
        if offset > PAGESIZE - _NODE.size:
            continue
        size, flags, key_size = _NODE.unpack_from(page, offset)
        at = offset + _NODE.size + key_size
        key = page[at - key_size : at]
        if depth > 1:
            children.append((max(low, key) if children else low, size | flags << 32))
        elif 0 < len(key) <= KEY_SIZE_BYTES_MAX and low <= key < high:
            if not flags & _BIG_VALUE:
                yield key, page[at : at + size]
            elif size <= _VALUE_BYTES_MAX:
                (first,) = struct.unpack("=Q", page[at : at + 8].ljust(8, b"\0"))
                yield key, _read(data, first * PAGESIZE + _PAGE.size, size)
    for (start, child), (stop, _) in zip(children, [*children[1:], (high, 0)], strict=False):
        yield from _walk(data, child, depth - 1, start, min(stop, high), seen)


def _read_journal(
    log: bytes, key: bytes, checkpoint: int, last: int, note: Note
) -> Iterator[Change]:
    """Yield the changes of intact commits, and the checksummed values of damaged ones, in order.

    Args:
        last: the last commit that the index saw. A damaged record after it was torn by a crash.
    """
    expected, damaged = checkpoint + 1, list[bytes]()
    for start in range(HEAD_BYTES, len(log), BLOCK_BYTES):
        if not log.startswith(key, start):
            continue
        at = start + len(key) + 4
        frame = log[at : at + int.from_bytes(log[at - 4 : at], "little")]
        number = int.from_bytes(frame[CHECKSUM_SIZE_BYTES:][:8], "little")
        packed = frame[CHECKSUM_SIZE_BYTES + 8 :]
        if not has_valid_checksum(key, frame):
            damaged.append(packed)
            continue
        if number != expected:
            note(f"journal: {number - expected} damaged commit(s) from number {expected}")
            yield from _intact_values(damaged)
        expected, damaged = number + 1, []
        yield from msgpack.unpackb(packed, use_list=False)
    if last >= expected:
        note(f"journal: {last - expected + 1} damaged commit(s) from number {expected}")
        yield from _intact_values(damaged)


def _intact_values(records: list[bytes]) -> Iterator[Change]:
    """Yield the values whose own checksums are valid. Deletions have none, so they are skipped."""
    for packed in records:
        try:
            changes = msgpack.unpackb(packed, use_list=False, unicode_errors="replace")
        except (ValueError, TypeError):
            continue  # the caller has noted the commit as damaged
        for change in changes if isinstance(changes, tuple) else ():
            match change:
                case (str(table), bytes(key), bytes(value)) if table in TABLES:
                    if has_valid_checksum(key, value):
                        yield table, key, value
