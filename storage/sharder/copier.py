"""Copies the rows of the shards that are being replaced to their successors.

It reads only from devices that already refuse writers with an older map, and from a majority of
them. So each acknowledged row is either on a page that it reads, or was written to the targets by
its own writer.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from operator import attrgetter, call
from typing import NamedTuple

from atoll.branch import Branch
from storage.container.shards import SourcePage
from storage.duties.duty import Duty
from storage.duties.worker_pool import work_off
from storage.model.container import ContainerRecord
from storage.model.errors import UnavailableError
from storage.model.mutation import CopyRows, Mutation
from storage.model.row import Row
from storage.model.shards import position_of, shard_map, shard_name
from storage.model.timestamp import Timestamp
from storage.model.version_rows import read_version_row_name, versions_id
from storage.placement.epochs import Epochs
from storage.proxy.agreement.quorum import Verdict, majority
from storage.proxy.store import Store
from storage.replica import reads
from storage.replica.interface import Replica, ReplicaFailedError
from storage.replicator.row_repair import GROUP_ROWS_MAX, ROW_SIZE_BYTES

WRITES_AT_ONCE = 8
COPIED_ROWS_PER_OPERATION = 4
_RELISTED = Branch("shards: a row that no majority had was rewritten from its records, not copied")


class _Page(NamedTuple):
    """The results of `compare_pages`, and where the next page starts; empty after the last."""

    agreed: dict[bytes, Row]
    doubtful: dict[bytes, Row]
    stop: bytes


class ShardCopier:
    """The copy for one replacement. It remembers its progress, so a failure repeats only one page.

    Args:
        root: the container, with the map that starts the replacement.
        epochs: registers requests with the version of the rings that they use.
        duty: is charged for the rows.

    Attributes:
        shards: that map.
        copied: how many rows were copied so far.
    """

    def __init__(self, store: Store, root: ContainerRecord, epochs: Epochs, duty: Duty) -> None:
        self._store = store
        self._router = store.records.router
        self._voters = store.records.context.voters
        self._epochs = epochs
        self._duty = duty
        self.shards = shard_map(root)
        self._pending = [
            (shard.number, of_versions)
            for shard in self.shards.sources
            for of_versions in (False, True)
        ]
        self._start = b""
        self.copied = 0

    async def run(self, root: ContainerRecord) -> None:
        """Copy all remaining rows. On cancel: the next call continues.

        Args:
            root: the container as a majority has it now; its map must be `shards`.

        Raises:
            StoreError: too few devices answer, or they know a newer map.
        """
        with self._epochs.request():
            for shard in self.shards.targets + self.shards.sources:
                if not await self._router.publish(root, shard_name(root, shard.number)):
                    raise UnavailableError("too few devices of a shard took its record")
        while self._pending:
            await self._copy_collection(root, *self._pending[0])
            del self._pending[0]

    async def _copy_collection(self, root: ContainerRecord, number: int, of_versions: bool) -> None:
        """Copy a source's objects or versions. Each page is read while the last one is written."""
        with self._epochs.request():
            pages = [await self._read(root, number, of_versions, self._start)]

        async def store(page: _Page) -> None:
            await self._write(root, page.agreed, of_versions)
            await self._relist(root, page.doubtful, of_versions)
            self._start = page.stop

        async def read_next(page: _Page) -> None:
            if page.stop:
                pages.append(await self._read(root, number, of_versions, page.stop))

        while pages:
            page = pages.pop()
            with self._epochs.request():
                await work_off((partial(store, page), partial(read_next, page)), call, 2)
            count = len(page.agreed) + len(page.doubtful)
            self.copied += count
            self._duty.progress.advance(count)
            await self._duty.spend(count * ROW_SIZE_BYTES, count // COPIED_ROWS_PER_OPERATION)

    async def _read(
        self, root: ContainerRecord, number: int, of_versions: bool, start: bytes
    ) -> _Page:
        source = self._router.location(root, number)
        owner_id = versions_id(source.id) if of_versions else source.id

        async def read(replica: Replica) -> SourcePage:
            page = await replica.read(reads.SOURCE_PAGE, source.name_hash, owner_id, start)
            if not is_fenced(page, root):
                raise ReplicaFailedError(replica.number, "it has an outdated shard map")
            return page

        pages = list((await self._voters.read(source.voters, read)).values())
        stop = min((page.stop for page in pages if page.stop), default=b"")
        return _Page(*compare_pages(pages, stop, majority(len(source.voters))), stop)

    async def _write(
        self, root: ContainerRecord, rows: Mapping[bytes, Row], of_versions: bool
    ) -> None:
        targets = self.shards.targets
        by_target: dict[int, list[tuple[bytes, Row]]] = {}
        for name, row in rows.items():
            key = read_version_row_name(name)[0].encode() if of_versions else name
            by_target.setdefault(targets[position_of(targets, key)].number, []).append((name, row))
        account_hash = self._store.hasher(root.account)

        async def send(job: tuple[int, Sequence[tuple[bytes, Row]]]) -> None:
            target = self._router.location(root, job[0])
            owner_id = versions_id(target.id) if of_versions else target.id
            group: list[Mutation] = [
                CopyRows(account_hash, target.name_hash, owner_id, root.latest, tuple(job[1]))
            ]
            votes = await self._voters.write(dict.fromkeys(target.voters, group), target.voters)
            if votes.verdict is not Verdict.ENOUGH:
                reason = "no answer" if votes.refusal is None else votes.refusal.name
                raise UnavailableError(f"too few devices of a new shard took its rows: {reason}")

        jobs = [
            (number, pairs[at : at + GROUP_ROWS_MAX])
            for number, pairs in by_target.items()
            for at in range(0, len(pairs), GROUP_ROWS_MAX)
        ]
        await work_off(jobs, send, WRITES_AT_ONCE)

    async def _relist(
        self, root: ContainerRecord, rows: Mapping[bytes, Row], of_versions: bool
    ) -> None:
        """Write rows from their objects' records, to the source and to the target."""
        newest = max((row.timestamp for row in rows.values()), default=root.latest)
        versions: dict[str, list[Timestamp]] = {}
        for row_name in rows:
            if of_versions:
                name, created = read_version_row_name(row_name)
                versions.setdefault(name, []).append(created)
            else:
                versions[row_name.decode()] = []

        async def relist(name: str) -> None:
            _RELISTED.reached()
            await self._store.relist(root, name, versions[name], newest)

        await work_off(versions, relist, WRITES_AT_ONCE)


def is_fenced(page: SourcePage, root: ContainerRecord) -> bool:
    """Return whether a page's device refused writers with older maps before it read the page."""
    return page.latest >= root.latest


def compare_pages(
    pages: Sequence[SourcePage], stop: bytes, needed: int
) -> tuple[dict[bytes, Row], dict[bytes, Row]]:
    """Return the newest row of each name: those that a majority has, and the others.

    The others may belong to a write that failed, so a copy would make a wrong row permanent.

    Args:
        stop: all pages are complete up to this name; empty for no limit.
        needed: the size of a majority.
    """
    if len(pages) >= needed and all(page[1:] == pages[0][1:] for page in pages[1:]):
        return dict(pages[0].rows), {}
    copies: dict[bytes, list[Row]] = {}
    for page in pages:
        for name, row in page.rows:
            if not stop or name < stop:
                copies.setdefault(name, []).append(row)
    agreed, doubtful = {}, {}
    for name, rows in copies.items():
        newest = max(rows, key=attrgetter("timestamp"))
        if rows.count(newest) >= needed:
            agreed[name] = newest
        else:
            doubtful[name] = newest
    return agreed, doubtful
