"""What is served to a client: bytes that can be read, and written unless they are a snapshot's."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import pairwise
from typing import NamedTuple, Protocol

import numpy as np

from native.volume import BLOCK_BYTES, Front, Outcome, PageMap
from native.volume_cipher import VolumeCipher
from native.volume_counters import Counters
from storage.volume.budget import MemoryBudget
from storage.volume.segments.reading import Reader

EXTENTS_BLOCKS_MIN, EXTENTS_BLOCKS_MAX = 64, 1 << 18
"""So many blocks are looked at first, and at most."""

PAGES_MAX = 1 << 16
"""When so many pages of a map were loaded, 256 MiB, those that nobody uses are forgotten."""


class Extent(NamedTuple):
    """Bytes that were written, or were not and read as zeroes."""

    size_bytes: int
    is_hole: bool


class Export(Protocol):
    """A range of bytes that begins at 0. Offsets and sizes lie in it.

    All methods raise the errors of `storage.volume.errors`.
    """

    counters: Counters
    is_single_connection: bool
    """Whether a write on one connection ends the others that write."""

    @property
    def size_bytes(self) -> int:
        """How large it was when the client came."""

    @property
    def is_read_only(self) -> bool:
        """Whether only `read` and `extents` can be called."""

    async def read(self, offset: int, size_bytes: int, *, is_charged: bool = False) -> memoryview:
        """Return some bytes; `is_charged` if native code has applied the limits already."""

    def read_now(self, offset: int, size_bytes: int) -> memoryview | None:
        """Return the same if memory has it, or None. Whoever wants to know more calls `read`."""

    def begin(self, front: Front) -> Callable[[], Outcome] | None:
        """Prepare for `Front.run`, and return what to call after it; None if Python has to serve.

        No other task may run until that call.
        """

    async def extents(self, offset: int, size_bytes: int, count_max: int) -> list[Extent]:
        """Tell which bytes from the offset on are holes, in at most so many extents."""

    async def write(self, writes: Sequence[tuple[int, memoryview]]) -> None:
        """Write bytes at offsets. Others see them now, and a flush has them last.

        Raises:
            NoRoomError: there is no room; some may have been written.
        """

    async def clear(self, offset: int, size_bytes: int) -> None:
        """Have zeroes there, and give their room back."""

    async def flush(self) -> None:
        """Have everything last that any client was told to be written."""


class MappedBytes:
    """The bytes that a map leads to."""

    def __init__(self, reader: Reader, cipher: VolumeCipher | None) -> None:
        self.cipher = cipher
        self._reader = reader

    async def read(self, page_map: PageMap, offset: int, size_bytes: int) -> memoryview:
        """Return some bytes, of whichever blocks have them."""
        first, stop = offset // BLOCK_BYTES, -(-(offset + size_bytes) // BLOCK_BYTES)
        data = await self._reader.read(page_map, first, stop - first, self.cipher)
        start = offset - first * BLOCK_BYTES
        return memoryview(data)[start : start + size_bytes]

    def read_now(self, page_map: PageMap, offset: int, size_bytes: int) -> memoryview | None:
        """Return the same if memory has it."""
        first, stop = offset // BLOCK_BYTES, -(-(offset + size_bytes) // BLOCK_BYTES)
        data = self._reader.read_now(page_map, first, stop - first, self.cipher)
        start = offset - first * BLOCK_BYTES
        return None if data is None else memoryview(data)[start : start + size_bytes]

    async def extents(
        self, page_map: PageMap, offset: int, size_bytes: int, count_max: int
    ) -> list[Extent]:
        """Return what is written there and what is not.

        It looks further and further ahead, so that a short answer costs little.
        """
        at, stop = offset // BLOCK_BYTES, -(-(offset + size_bytes) // BLOCK_BYTES)
        stop = min(stop, at + EXTENTS_BLOCKS_MAX)
        ahead = EXTENTS_BLOCKS_MIN
        runs: list[tuple[int, bool]] = []  # the block behind each, and whether it is a hole
        while at < stop and len(runs) <= count_max:
            count = min(ahead, stop - at)
            await self._reader.fill(page_map, at, count)
            is_hole = np.frombuffer(page_map.read(at, count), np.uint64) == 0
            edges = (np.flatnonzero(is_hole[1:] != is_hole[:-1]) + 1)[: count_max + 1].tolist()
            for start, end in pairwise([0, *edges, count]):
                if runs and runs[-1][1] == is_hole[start]:
                    runs.pop()
                runs.append((at + end, bool(is_hole[start])))
            at, ahead = runs[-1][0], ahead * 2
        extents, begins = [], offset
        for end, is_hole_there in runs[:count_max]:
            ends = min(offset + size_bytes, end * BLOCK_BYTES)
            extents.append(Extent(ends - begins, is_hole_there))
            begins = ends
        return extents


class FrozenExport:
    """A snapshot, which nobody can write to."""

    is_read_only = True
    is_single_connection = False

    def __init__(
        self,
        reader: Reader,
        page_map: PageMap,
        size_bytes: int,
        budget: MemoryBudget | None = None,
        cipher: VolumeCipher | None = None,
    ) -> None:
        self._budget = budget
        if budget:
            budget.track(page_map)
        self.size_bytes = size_bytes
        self.counters = Counters()
        self._map = page_map
        self._files = reader.files
        self._bytes = MappedBytes(reader, cipher)

    def _bounded_map(self) -> PageMap:
        # Half, because a page survives the first shrink after its use.
        if self._map.loaded > (self._budget.pages_max // 2 if self._budget else PAGES_MAX):
            self._map.shrink()
        return self._map

    async def read(self, offset: int, size_bytes: int, *, is_charged: bool = False) -> memoryview:
        """Return some bytes."""
        return await self._bytes.read(self._bounded_map(), offset, size_bytes)

    def read_now(self, offset: int, size_bytes: int) -> memoryview | None:
        """Return some bytes if memory has them."""
        return self._bytes.read_now(self._map, offset, size_bytes)

    def begin(self, front: Front) -> Callable[[], Outcome]:
        """Prepare native code to answer reads."""
        if cipher := self._bytes.cipher:
            front.use_cipher(cipher)
        front.begin(self._map, self.size_bytes, self._files, None)
        return lambda: front.finish()[0]

    async def extents(self, offset: int, size_bytes: int, count_max: int) -> list[Extent]:
        """Tell which bytes are holes."""
        return await self._bytes.extents(self._bounded_map(), offset, size_bytes, count_max)

    async def write(self, writes: Sequence[tuple[int, memoryview]]) -> None:
        """Refuse; the protocol has done so already."""
        raise PermissionError("a snapshot does not change")

    async def clear(self, offset: int, size_bytes: int) -> None:
        """Refuse."""
        raise PermissionError("a snapshot does not change")

    async def flush(self) -> None:
        """Do nothing: nothing is written."""
