"""Tells the processes of one machine whether any of them holds a lease.

A process announces a lease before it reads the record, and whoever changes the record looks for an
announcement after the change. So either the reader sees the change, or the writer sees the lease
and waits for it. Without leases, changes do not wait.

The file has a cell for each kind of record and each tick of the monotonic clock, and an
announcement writes the cell's number into it. Concurrent announcements write the same bytes, so
they need no lock. The file is never synced: after a restart, old content causes at most a needless
wait.
"""

from __future__ import annotations

from contextlib import closing, suppress
from enum import IntEnum
from pathlib import Path
from typing import Final

from atoll.world import BlockFile, DiskError, World
from storage.proxy.agreement.leases import GRANT_S, run_out

TICK_S: Final = 0.25
"""At least `GRANT_S`, because a writer looks at only two cells."""
CELLS: Final = 4096
CELL_BYTES: Final = 8


class Leased(IntEnum):
    """The kinds of records. A change waits only for the leases on its own kind."""

    KEYS = 0
    """Access keys and everything that determines their rights."""
    BUCKETS = 1
    ACCOUNTS = 2


class LeaseNotice:
    """One process's access to the file."""

    def __init__(self, world: World, path: Path) -> None:
        self._clock = world.clock
        self._disk = world.disk
        self._path = path
        self._announced: dict[Leased, tuple[int, bytes]] = {}

    def announce(self, kind: Leased = Leased.KEYS) -> bool:
        """Announce a lease that begins now; return False if that failed, so it must not begin."""
        cell = _cell(kind, self._clock.monotonic_s())
        if cell != self._announced.get(kind):
            try:
                with closing(self._open()) as file:
                    file.write_at([cell[1]], cell[0])
            except (DiskError, OSError):
                return False
            self._announced[kind] = cell
        return True

    async def run_out(self, kind: Leased = Leased.KEYS) -> None:
        """Wait until all announced leases and grants that began before now have expired."""
        now_s = self._clock.monotonic_s()
        if any(self._may_contain(*_cell(kind, at_s)) for at_s in (now_s, now_s - GRANT_S)):
            await run_out(GRANT_S)

    def _may_contain(self, offset: int, content: bytes) -> bool:
        try:
            return self._disk.read_range(self._path, offset, CELL_BYTES) == content
        except FileNotFoundError:
            return False
        except (DiskError, OSError):
            return True

    def _open(self) -> BlockFile:
        with suppress(FileNotFoundError):
            return self._disk.open_blocks(self._path)
        self._disk.make_folder(self._path.parent)
        created = self._disk.create_blocks(self._path.parent, CELLS * CELL_BYTES)
        with closing(created), suppress(FileExistsError):  # another process was faster
            created.link(self._path)
        return self._disk.open_blocks(self._path)


def _cell(kind: Leased, at_s: float) -> tuple[int, bytes]:
    """Return the offset and content of a time's cell. The content of a new file matches no time."""
    number = int(at_s // TICK_S) * len(Leased) + kind
    return number % CELLS * CELL_BYTES, (2 * number + 1).to_bytes(CELL_BYTES, signed=True)
