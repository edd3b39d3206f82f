"""The formats and names of segments. No I/O.

An open segment is a head, a table of entries, and the blocks that these are about. A closed one is
a head that tells which blocks it still has, and these blocks in their order. In version 2, a
gap follows the head: the table of the open segment whose file was adopted.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from native.volume import BLOCK_BYTES, ENTRY_BYTES, SEGMENT_BLOCKS_MAX, SEGMENTS_MAX
from storage.volume.errors import DamagedError

OPEN_HEAD: Final = b"ATOLLSEG\x02\0\0\0"
"""Magic number and version; the name of the file follows, for rescue by hand."""
_CLOSED_MAGIC: Final = b"ATOLLBLK\x01\0\0\0"
_ADOPTED_MAGIC: Final = b"ATOLLBLK\x02\0\0\0"
_CLOSED: Final = struct.Struct(f"<12sQ{SEGMENT_BLOCKS_MAX // 8}sI")
PIECE_BLOCKS: Final = 256
"""So many are read or sent at once."""
GROWTH: Final = 8


@dataclass(frozen=True, slots=True)
class Layout:
    """The dimensions of logs; only tests have others than these.

    Attributes:
        blocks: the number of blocks that a segment has room for, and entries.
        numbers: how many segments a family can have at a time.
        short_blocks: the same for the smallest segment, whose file ends early.
        log_segments: a log that is longer gets a new root.
        adopted_share_min: a segment with fewer live blocks is closed by copying these.
    """

    blocks: int = SEGMENT_BLOCKS_MAX
    numbers: int = SEGMENTS_MAX - 1
    log_segments: int = 32
    short_blocks: int = 512
    adopted_share_min: float = 15 / 16

    @property
    def data_offset(self) -> int:
        """Where the first block of an open segment begins, behind the head and the table."""
        return BLOCK_BYTES * (1 + -(-self.blocks * ENTRY_BYTES // BLOCK_BYTES))

    @property
    def size_bytes(self) -> int:
        """The size of its file."""
        return self.block_offset(self.blocks)

    def blocks_for(self, recent: int) -> int:
        """Return the capacity of a new segment, given how many entries its log got recently."""
        is_quiet = recent * 2 < self.short_blocks
        return min(self.blocks, self.short_blocks if is_quiet else recent * GROWTH)

    def blocks_of(self, name: str) -> int:
        """Return the capacity of a copy, which its name has unless it is the full one."""
        blocks = name.rpartition("+")[2].partition("-")[2]
        return min(self.blocks, int(blocks)) if blocks.isdecimal() else self.blocks

    def stored_blocks(self, object_bytes: int) -> int:
        """Return how many blocks a closed segment of this size has, live or dead."""
        if object_bytes == self.size_bytes:  # adopted; the first entry never has a block
            return self.blocks - 1
        return object_bytes // BLOCK_BYTES - 1

    def entry_offset(self, index: int) -> int:
        """Return where an entry lies."""
        return BLOCK_BYTES + index * ENTRY_BYTES

    def block_offset(self, block: int) -> int:
        """Return where a block lies."""
        return self.data_offset + block * BLOCK_BYTES

    def number(self, serial: int) -> int:
        """Return by which number maps name a segment; 0 is none."""
        return serial % self.numbers + 1


class FileName(NamedTuple):
    """What the name of a copy tells: enough to find out whether anybody needs it.

    Attributes:
        nonce: random digits; for a short segment, also "-" and its capacity in blocks. Older nodes
            do not interpret it, and create a full file.
    """

    key: str
    id: str
    family: str
    generation: int
    serial: int
    nonce: str = ""

    def __str__(self) -> str:
        return "+".join(map(str, self)).replace("/", "+")

    @classmethod
    def parse(cls, text: str) -> FileName | None:
        """Return what a name tells; None if it is none of ours."""
        try:
            pool, name, id_, family, generation, serial, nonce = text.split("+")
            return cls(f"{pool}/{name}", id_, family, int(generation), int(serial), nonce)
        except ValueError:
            return None


class ClosedHead(NamedTuple):
    """The first block of a closed segment.

    Attributes:
        has: for each block that it had, whether it is still there.
        gap: the number of unused blocks between the head and the first of these.
    """

    serial: int
    has: NDArray[np.bool_]
    gap: int = 0

    def dump(self) -> bytes:
        """Return the block."""
        bitmap = np.packbits(self.has, bitorder="little").tobytes()
        magic = _ADOPTED_MAGIC if self.gap else _CLOSED_MAGIC
        return _CLOSED.pack(magic, self.serial, bitmap, self.gap).ljust(BLOCK_BYTES, b"\0")

    @classmethod
    def parse(cls, data: bytearray) -> ClosedHead:
        """Return what a block says, which the store has verified."""
        magic, serial, bitmap, gap = _CLOSED.unpack_from(data)
        if magic not in (_CLOSED_MAGIC, _ADOPTED_MAGIC):
            raise DamagedError("a segment has a format that this version does not know")
        has = np.unpackbits(np.frombuffer(bitmap, np.uint8), bitorder="little") > 0
        return cls(serial, has, gap)

    def slots(self) -> NDArray[np.uint16]:
        """Return for each block which block of the object it is; 0 if it is gone."""
        return ((np.cumsum(self.has) + self.gap) * self.has).astype(np.uint16)


def object_name(family: str, number: int) -> str:
    """Return the name of a closed segment."""
    return f"{family}/{number:06x}"


def number_of(name: str) -> int:
    """Return the number in the name of a closed segment."""
    return int(name.partition("/")[2], 16)
