"""Two operations on an LMDB file that its API lacks (LMDB 0.9, 64 bits; see `has_anchor`)."""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import Any, Final

from atoll.world import BlockFile, File
from storage.device.recovery import read_anchor
from storage.model.index import IndexCorruptedError

_META: Final = struct.Struct("=40xI2xH32xQ48xQQ")
"""Page size, depth and root of the free list, last page, commit."""
_U64: Final = struct.Struct("=Q")
_PAGE: Final = struct.Struct("=Q4xH2x")  # its own number, the end of the node offsets
_NODE: Final = struct.Struct("=IHH")  # value size or child page, flags, key size
_BIG_VALUE: Final = 1
_META_PAGES: Final = 2
_DAMAGED: Final = "its list of free pages is damaged"

Position = tuple[int, int]
"""A commit, and one of the pages that it freed."""


def raise_commit_number(data: BlockFile, number_min: int) -> None:
    """Make a closed index count its commits from at least this number."""
    metas = list(_META.iter_unpack(read_anchor(data)))
    added = max(0, number_min - max(meta[-1] for meta in metas))
    added += added % 2  # the parity of a commit selects its meta page
    for page, (page_bytes, *_, number) in enumerate(metas):
        data.write_at([_U64.pack(number + added)], page * page_bytes + _META.size - _U64.size)


def oldest_snapshot(env: Any) -> int:
    """Return the oldest commit that any process may still read."""
    columns = (line.rpartition(" ")[2] for line in env.readers().splitlines())
    return min([int(env.info()["last_txnid"]), *(int(one) for one in columns if one.isdecimal())])


class FreeList:
    """LMDB's table of the pages that each commit has freed. No commit may run while it is read."""

    def __init__(self, data: File) -> None:
        self._data = data
        newest = max(_META.iter_unpack(read_anchor(data)), key=lambda meta: meta[-1])
        self._page_bytes, self._depth, self._root, self._last_page, _ = newest

    def runs(self, after: Position, commit_max: int) -> Iterator[tuple[Position, int]]:
        """Yield the start and the length of each run of free pages, in order.

        Raises:
            IndexCorruptedError: the table is damaged.
        """
        try:
            for commit, pages in self._records(self._root, self._depth, after[0]):
                if commit > commit_max:
                    return
                for start, count in self._joined(pages):
                    if (commit, start) > after:
                        yield (commit, start), count
        except struct.error as error:
            raise IndexCorruptedError(_DAMAGED) from error

    def _joined(self, record: bytes) -> list[list[int]]:
        (count,) = _U64.unpack_from(record)
        runs: list[list[int]] = []
        previous = _META_PAGES - 1
        for page in reversed(struct.unpack_from(f"={count}Q", record, _U64.size)):
            if not previous < page <= self._last_page:
                raise IndexCorruptedError(_DAMAGED)
            if runs and page == previous + 1:
                runs[-1][1] += 1
            else:
                runs.append([page, 1])
            previous = page
        return runs

    def _records(self, number: int, depth: int, commit_min: int) -> Iterator[tuple[int, bytes]]:
        if not depth:
            return
        page = self._read(number, self._page_bytes)
        offsets = [
            at for (at,) in struct.iter_unpack("=H", page[_PAGE.size : _PAGE.unpack_from(page)[1]])
        ]
        for offset, following in zip(offsets, [*offsets[1:], 0], strict=False):
            size, flags, key_bytes = _NODE.unpack_from(page, offset)
            if depth > 1:
                if not following or _U64.unpack_from(page, following + _NODE.size)[0] > commit_min:
                    yield from self._records(size | flags << 32, depth - 1, commit_min)
                continue
            (commit,) = _U64.unpack_from(page, offset + _NODE.size)
            at = offset + _NODE.size + key_bytes
            if commit < commit_min:
                continue
            if flags & _BIG_VALUE:
                (first,) = _U64.unpack_from(page, at)
                yield commit, self._read(first, _PAGE.size + size)[_PAGE.size :]
            else:
                yield commit, page[at : at + size]

    def _read(self, number: int, size_bytes: int) -> bytes:
        if size_bytes > (self._last_page + 1 - number) * self._page_bytes:
            raise IndexCorruptedError(_DAMAGED)
        buffer = bytearray(size_bytes)
        self._data.read_into(buffer, number * self._page_bytes)
        if _PAGE.unpack_from(buffer)[0] != number:
            raise IndexCorruptedError(_DAMAGED)
        return bytes(buffer)
