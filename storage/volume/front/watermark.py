"""How much of a log its clients were promised, kept in shared memory.

The disk cannot record this: a write is acknowledged before it is synced, and a flush before any
entry says that it is complete. Shared memory survives a crash of the process, a remount and a
failed writeback, so the next recovery can compare what the disks have with what was promised.

A region is `HEAD` and two 64-bit positions, which native code also updates.
"""

from __future__ import annotations

import struct
from typing import Final, NamedTuple

from atoll.world import Random
from storage.volume.catalog.register import Ref
from storage.volume.cluster import Memory
from storage.volume.model import NAME

HEAD: Final = b"ATOLLWM\x01"
_REGION: Final = struct.Struct("<8sQQ")


class Promised(NamedTuple):
    """The positions up to which writes were acknowledged, and flushed."""

    written: int
    flushed: int


class Watermark:
    """The watermark of an open volume. It has to be raised before a client gets its answer.

    Attributes:
        name: the name of its region, `POOL+VOLUME+ID+NONCE`; the register records it.
        positions: the fields of `Promised`, as 64-bit words.
    """

    def __init__(self, memory: Memory, random: Random, volume: Ref, position: int) -> None:
        self.name = "+".join((*volume.key.split("/"), volume.id, random.randbytes(16).hex()))
        region = memory.create(self.name, _REGION.size)
        _REGION.pack_into(region, 0, HEAD, position, position)
        self.positions = region[len(HEAD) :].cast("Q")

    def note_written(self, position: int) -> None:
        """Record that writes up to a position may have been acknowledged."""
        self.positions[0] = position

    def note_flushed(self, position: int) -> None:
        """Record that the log is durable up to a position."""
        self.positions[1] = max(self.positions[1], position)

    def unmap(self) -> None:
        """Release the mapping and its descriptor. The region stays for the next recovery."""
        self.positions = memoryview(bytearray(self.positions)).cast("Q")


def volume_of(name: str) -> Ref | None:
    """Return the volume that a region belongs to, or None if the region is not a watermark."""
    match name.split("+"):
        case [pool, volume, id_, _] if NAME.fullmatch(pool) and NAME.fullmatch(volume):
            return Ref(f"{pool}/{volume}", id_)
    return None


def read_watermark(memory: Memory, name: str) -> Promised | None:
    """Return what an earlier writer promised, or None if its region is gone."""
    region = memory.read(name) if name else None
    if region is None or len(region) != _REGION.size or not region.startswith(HEAD):
        return None
    return Promised(*_REGION.unpack(region)[1:])
