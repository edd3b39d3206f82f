"""What guests may read: each sector is a register that must not forget what it told.

A sector has the values that were written to it, in order. Of the last ones, some may never have
arrived. A power cut, and an attachment that ended, take back what no flush has covered.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from struct import Struct

from storage.simulation.checker import ViolationError

SECTOR_BYTES = 512
_STAMP = Struct("<QQ")
_STAMPS_PER_SECTOR = SECTOR_BYTES // _STAMP.size


@dataclass(slots=True)
class Sector:
    """The history of one sector.

    Attributes:
        values: all that were written, whether or not they arrived; at first there are zeroes.
        told: index of the oldest value that may still be read.
        lasting: the same after a power cut.
    """

    values: list[int] = field(default_factory=lambda: [0])
    told: int = 0
    lasting: int = 0

    def read(self, value: int) -> None:
        """Take note of a value that was read.

        Raises:
            ViolationError: it is older than what was told before, or of another sector.
        """
        allowed = self.values[self.told :]
        if value not in allowed:
            kind = "an older value" if value in self.values else "a value of something else"
            raise ViolationError(f"{kind} was read: {value}, where {allowed} may be")
        self.told += allowed.index(value)


def filled(value: int, first: int, count: int) -> memoryview:
    """Return the sectors from number `first` on, as a write of a value fills them.

    Each also holds its own number, so that the sectors of one write cannot be swapped unnoticed.
    """
    stamps = (_STAMP.pack(value, number) for number in range(first, first + count))
    return memoryview(b"".join(stamp * _STAMPS_PER_SECTOR for stamp in stamps))


def values_in(data: memoryview, first: int = 0) -> list[int]:
    """Return the values of the sectors from number `first` on.

    Raises:
        ViolationError: a sector holds parts of several, or was written to another address.
    """
    values = []
    for number, start in enumerate(range(0, len(data), SECTOR_BYTES), first):
        sector = bytes(data[start : start + SECTOR_BYTES])
        if sector != sector[: _STAMP.size] * _STAMPS_PER_SECTOR:
            raise ViolationError("a sector was torn")
        value, written_to = _STAMP.unpack_from(sector)
        if value and written_to != number:
            raise ViolationError(f"sector {number} holds what was written to sector {written_to}")
        values.append(value)
    return values
