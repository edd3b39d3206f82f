"""Checks that payloads exist, without reading them.

The audit reads each payload only once in a long interval. This check is much faster to notice that
somebody removed many files, or that a file system came back without them. Entries are ordered by
hash, so any page is a random sample; the search continues only while it finds missing payloads.
"""

from __future__ import annotations

from itertools import islice

from atoll.world import World
from storage.device.payload import PayloadFolder
from storage.device.references import TABLES, Reference, references
from storage.duties.duty import Duty
from storage.model.index import Index
from storage.model.mutation import Status
from storage.replica.interface import Replica
from storage.writer.client import COMMIT_DEADLINE_S, CommitUnknownError, DeviceUnavailableError

ENTRIES_A_ROUND = 20_000
ENTRIES_A_SNAPSHOT = 250


class Presence:
    """Checks the payload files of one device, a number of entries per round.

    Args:
        world: threads.
        replica: the same device, for writing.
        duty: is charged for the work.

    Attributes:
        is_searching: whether the last round found missing payloads, so that another should follow.
    """

    def __init__(
        self, world: World, index: Index, payloads: PayloadFolder, replica: Replica, duty: Duty
    ) -> None:
        self._world = world
        self._index = index
        self._payloads = payloads
        self._replica = replica
        self._duty = duty
        self._starts = dict.fromkeys(TABLES, b"")
        self.is_searching = False

    async def run_once(self) -> int:
        """Check the next entries; return how many payloads are missing.

        It ends after a sample of records and of fragments if none is.

        On cancel: the next round continues.

        Raises:
            IndexFailedError: the index cannot be read.
        """
        gone = 0
        for table in TABLES:
            for _ in range(0, ENTRIES_A_ROUND, ENTRIES_A_SNAPSHOT):
                gone += await self._check_page(table)
                if not (gone or self.is_searching) or not self._starts[table]:
                    break
        self.is_searching = gone > 0
        return gone

    async def _check_page(self, table: str) -> int:
        with self._index.snapshot() as snapshot:
            page = list(islice(snapshot.scan(table, self._starts[table]), ENTRIES_A_SNAPSHOT))
            named = list(references(table, page))
            self._starts[table] = b"" if len(page) < ENTRIES_A_SNAPSHOT else page[-1][0] + b"\0"
        await self._duty.spend(0, len(page))
        missing = await self._world.threads.run(self._missing, named)
        return sum([await self._report(one) for one in missing])

    def _missing(self, named: list[Reference]) -> list[Reference]:
        payloads = self._payloads
        outside_index = (one for one in named if one.checksum or payloads.place(one.name))
        return [one for one in outside_index if not payloads.has(one.name)]

    async def _report(self, reference: Reference) -> bool:
        """Have the device record that a payload is missing, unless it was deleted meanwhile."""
        try:
            (outcome,) = await self._replica.commit([reference.mark], COMMIT_DEADLINE_S)
        except (DeviceUnavailableError, CommitUnknownError):
            return True  # so that another round follows
        return outcome.status == Status.ACCEPTED
