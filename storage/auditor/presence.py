"""Checks that payloads exist, without reading them.

The audit reads each payload only once in a long interval. This check is much faster to notice that
somebody removed many files, or that a file system came back without them. Entries are ordered by
hash, so any page is a random sample; the search continues only while it finds missing payloads.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import NamedTuple

from atoll.world import World
from storage.device.payload import PayloadFolder
from storage.duties.duty import Duty
from storage.model.fragments import TABLE as FRAGMENTS
from storage.model.fragments import fragment_of
from storage.model.index import Index, lookup
from storage.model.mutation import MarkDamaged, MarkFragmentDamaged
from storage.model.object import POLICY_SIZE_BYTES, PREFIX_SIZE_BYTES, TABLE, Where
from storage.model.seal import DamagedError, is_sealed, unpack
from storage.model.versions import decode_entry
from storage.replica.interface import Replica
from storage.writer.client import COMMIT_DEADLINE_S, CommitUnknownError, DeviceUnavailableError

ENTRIES_A_ROUND = 20_000
ENTRIES_A_SNAPSHOT = 250


class _Named(NamedTuple):
    """A file to which an entry of the index refers."""

    file_name: bytes
    table: str
    key: bytes
    ask: MarkDamaged | MarkFragmentDamaged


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
        self._starts = {TABLE: b"", FRAGMENTS: b""}
        self.is_searching = False

    async def run_once(self) -> int:
        """Check the next entries; return how many payloads are missing.

        It ends after a sample of records and of fragments if none is.

        On cancel: the next round continues.

        Raises:
            IndexFailedError: the index cannot be read.
        """
        gone = 0
        for table in (TABLE, FRAGMENTS):
            for _ in range(0, ENTRIES_A_ROUND, ENTRIES_A_SNAPSHOT):
                gone += await self._check_page(table)
                if not (gone or self.is_searching) or not self._starts[table]:
                    break
        self.is_searching = gone > 0
        return gone

    async def _check_page(self, table: str) -> int:
        with self._index.snapshot() as snapshot:
            page = list(islice(snapshot.scan(table, self._starts[table]), ENTRIES_A_SNAPSHOT))
            named = list(_files(table, page))
            self._starts[table] = b"" if len(page) < ENTRIES_A_SNAPSHOT else page[-1][0] + b"\0"
        await self._duty.spend(0, len(page))
        missing = await self._world.threads.run(self._missing, named)
        return sum([await self._report(one) for one in missing])

    def _missing(self, named: list[_Named]) -> list[_Named]:
        return [one for one in named if not self._payloads.has(one.file_name)]

    async def _report(self, one: _Named) -> bool:
        """Have the device record that a payload is missing, unless its entry is gone as well."""
        try:
            with self._index.snapshot() as snapshot:
                if lookup(snapshot, one.table, one.key) is None:
                    return False
        except DamagedError:
            return False  # damaged; the audit counts it
        try:
            await self._replica.commit([one.ask], COMMIT_DEADLINE_S)
        except (DeviceUnavailableError, CommitUnknownError):
            return False  # a later round finds it again
        return True


def _files(table: str, page: list[tuple[bytes, bytes]]) -> Iterator[_Named]:
    """Yield the files to which the entries of a page refer."""
    for key, value in page:
        if not is_sealed(key, value):
            continue  # damaged; the audit counts it
        if table == FRAGMENTS:
            fragment = fragment_of(key, value)
            if not fragment.is_damaged:
                yield _Named(fragment.file_name, table, key, MarkFragmentDamaged(*fragment[1:5]))
            continue
        record = decode_entry(key, unpack(table, key, value))
        if record is not None and record.location.where == Where.FILE:
            policy, name_hash = key[:POLICY_SIZE_BYTES], key[POLICY_SIZE_BYTES:PREFIX_SIZE_BYTES]
            ask = MarkDamaged(int.from_bytes(policy), name_hash, record.write_id)
            yield _Named(record.payload_id, table, key, ask)
