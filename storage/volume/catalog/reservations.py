"""Space that is kept free so that a volume can be written in full.

A reserved volume is entitled to its size, plus what it shares with snapshots and clones. Whatever
its family stores counts against that, dead blocks included, because it can reclaim them. The rest
is *held*: other volumes and objects leave it free. Only the first volume of a family can be
reserved, and its id is that of the family.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, field, replace
from typing import Final

from native.volume_log import BLOCK_BYTES
from storage.volume.catalog.register import PASSING, Phase, Register
from storage.volume.model import SCRATCH_POOL

SLACK_SHARE: Final = 1 / 16
"""Of a volume's size, held in addition. Without dead blocks to collect, compaction would copy a
whole segment for each overwrite."""


@dataclass(frozen=True, slots=True)
class Reservation:
    """The reservation of one volume. Sizes are those of one copy.

    Attributes:
        position: that of its newest snapshot in the log.
        shared_bytes: an upper bound of the data that overwriting the volume does not free.
        trimmed_bytes: what was trimmed on full devices, and is left to others until space returns.
        held_bytes: 0 while the reservation is suspended because it does not fit.
    """

    size_bytes: int = 0
    position: int = -1
    shared_bytes: int = 0
    trimmed_bytes: int = 0
    held_bytes: int = 0

    def updated(
        self, volume: Register, family: Collection[Register], stored_bytes: int, free_bytes: int
    ) -> Reservation:
        """Apply a measurement. `free_bytes` is what the other reservations leave."""
        snapshots = [entry for entry in volume.snapshots if not entry.name.startswith(PASSING)]
        position = max((entry.position for entry in snapshots), default=-1)
        shared_bytes = stored_bytes
        if not any(_is_clone(member) for member in family):
            if position <= self.position:
                shared_bytes = min(shared_bytes, self.shared_bytes)
            shared_bytes = min(shared_bytes, sum(entry.size_bytes for entry in snapshots))
        total_bytes = volume.size_bytes + shared_bytes
        needed_bytes = total_bytes - stored_bytes
        trimmed_bytes = min(self.trimmed_bytes, volume.size_bytes)
        if free_bytes > max(0, needed_bytes) + trimmed_bytes:
            trimmed_bytes = 0
        needed_bytes -= trimmed_bytes
        new = Reservation(volume.size_bytes, position, shared_bytes, trimmed_bytes)
        is_granted = self.held_bytes and total_bytes <= self.size_bytes + self.shared_bytes
        if not is_granted and needed_bytes > max(free_bytes, self._needed_bytes):
            return new
        return replace(new, held_bytes=max(BLOCK_BYTES, needed_bytes + new._slack_bytes))

    @property
    def _slack_bytes(self) -> int:
        return int(self.size_bytes * SLACK_SHARE)

    @property
    def _needed_bytes(self) -> int:
        return max(0, self.held_bytes - self._slack_bytes)


@dataclass(frozen=True, slots=True)
class Reservations:
    """All reservations, by volume id. They are one document, so no space is granted twice."""

    volumes: dict[str, Reservation] = field(default_factory=dict)
    revision: int = 0

    @property
    def held_bytes(self) -> int:
        """How much space they hold together."""
        return sum(reservation.held_bytes for reservation in self.volumes.values())

    def covers(self, volume_id: str) -> bool:
        """Return whether a volume has a reservation that is not suspended."""
        return volume_id in self.volumes and self.volumes[volume_id].held_bytes > 0


def _is_clone(member: Register) -> bool:
    """The clone that a backup reads does not count, or the backup might find no space."""
    is_temporary = member.phase == Phase.DELETED or member.key.startswith(f"{SCRATCH_POOL}/")
    return member.id != member.family and not is_temporary
