"""What guests may read: each sector is a register that must not forget what it told.

A sector has the values that were written to it, in order. Of the last ones, some may never have
arrived. A power cut, and an attachment that ended, take back what no flush has covered.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from storage.simulation.checker import ViolationError

SECTOR_BYTES = 512
_VALUE_BYTES = 8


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


def filled(value: int, count: int) -> memoryview:
    """Return sectors that hold a value."""
    return memoryview(value.to_bytes(_VALUE_BYTES, "little") * (SECTOR_BYTES // 8 * count))


def values_in(data: memoryview) -> list[int]:
    """Return the values of sectors.

    Raises:
        ViolationError: one holds parts of several.
    """
    found = []
    for start in range(0, len(data), SECTOR_BYTES):
        sector = bytes(data[start : start + SECTOR_BYTES])
        if sector != sector[:_VALUE_BYTES] * (SECTOR_BYTES // _VALUE_BYTES):
            raise ViolationError("a sector was torn")
        found.append(int.from_bytes(sector[:_VALUE_BYTES], "little"))
    return found
