"""Lists and counts the rows of a container, which are in its shards if it has any.

A shard that was replaced still answers, with rows that are outdated or being purged. So every read
ends with a check that the shards that it used are still the active ones.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from functools import partial, reduce
from typing import Final, TypeVar

import trio

from atoll.branch import Branch
from storage.model.container import ContainerRecord
from storage.model.errors import StoreError, UnavailableError
from storage.model.listing import Entry, Query
from storage.model.reserved import bucket_of_parts
from storage.model.row import VERSION, Counters
from storage.model.shard_listing import JoinedPage
from storage.model.shards import ROOT, is_plain, is_shard, shard_map
from storage.model.timestamp import Timestamp
from storage.model.version_rows import (
    VersionEntry,
    VersionQuery,
    read_version_row_name,
    versions_id,
)
from storage.proxy.listings.counting import agreed_counters, batches, sampled_counters
from storage.proxy.listings.listings import Owner, list_merged, list_versions_merged
from storage.proxy.registers.records import Records
from storage.proxy.registers.routing import Location
from storage.replica import reads

SHARDS_AT_ONCE: Final = 16
VERSION_ROWS_AT_ONCE: Final = 1000
_REPEATED = Branch("shards: a read was repeated, because its shards had been replaced")
S = TypeVar("S")
T = TypeVar("T")
Find = Callable[[str, str], Awaitable[ContainerRecord | None]]


class ShardReader:
    """Reads the rows of containers.

    Args:
        find: returns a living container's current record.
        recent: the same, but from a lease.
    """

    def __init__(self, records: Records, find: Find, recent: Find) -> None:
        self._hasher = records.context.hasher
        self._voters = records.context.voters
        self._attempts_max = records.context.settings.attempts_max
        self._registers = records.containers
        self._reachable = records.reachable
        self._router = records.router
        self._find = find
        self._recent = recent

    async def entries(self, record: ContainerRecord, query: Query) -> list[Entry]:
        """List a container's objects."""
        if query.prefix and bucket_of_parts(record.name) and is_plain(record):
            agreed = await self._agreed_entries(record, query)
            if agreed is not None:
                return agreed

        async def read(root: ContainerRecord) -> list[Entry]:
            if is_plain(root):
                location = self._router.location(root, ROOT)
                return await self._read(root, location, partial(list_merged, query=query))
            page: JoinedPage[Entry] = JoinedPage(shard_map(root).active, query)
            for number, limit in page.shards():
                ask = partial(list_merged, query=query._replace(limit=limit))
                page.add(await self._read(root, self._router.location(root, number), ask))
            return page.entries

        return await self._confirmed(record, read) or []

    async def _agreed_entries(self, root: ContainerRecord, query: Query) -> list[Entry] | None:
        """Return a page if a majority has the same one and knows of no shards; otherwise None.

        That takes one round trip, even while other rows change. Each of these replicas sends the
        whole page, so it is used only for the parts of one upload.
        """
        location = self._router.location(root, ROOT)
        try:
            pages = await self._voters.read(
                location.voters,
                lambda one: one.read(reads.UNSHARDED_ENTRIES, location.name_hash, root.id, query),
                lambda _: True,
            )
        except UnavailableError:
            return None  # older nodes do not offer this read
        first, *others = pages.values()
        return first if all(other == first for other in others) else None

    async def versions(
        self, record: ContainerRecord, query: VersionQuery, marked: bytes | None
    ) -> list[VersionEntry]:
        """List a container's versions."""

        async def read(root: ContainerRecord) -> list[VersionEntry]:
            page: JoinedPage[VersionEntry] = JoinedPage(shard_map(root).active, query)
            for number, limit in page.shards():
                ask = partial(
                    list_versions_merged, query=query._replace(limit=limit), marked=marked
                )
                page.add(await self._read(root, self._router.location(root, number), ask))
            return page.entries

        return await self._confirmed(record, read) or []

    async def null_versions(self, record: ContainerRecord, name: str) -> list[Timestamp]:
        """Return the creation times in those version rows of a name that show a null version."""

        async def read(root: ContainerRecord) -> list[Timestamp]:
            location = self._router.route(root, name).locations[0]
            location = location._replace(id=versions_id(location.id))
            query = Query(VERSION_ROWS_AT_ONCE, prefix=f"{name}\0")
            times: list[Timestamp] = []
            while True:
                page = await self._read(root, location, partial(list_merged, query=query))
                times += [
                    read_version_row_name(row_name.encode())[1]
                    for row_name, row in page
                    if row is not None and not (row.extra and VERSION in row.extra)
                ]
                if len(page) < query.limit:
                    return times
                query = query._replace(marker=page[-1].name)

        return await self._confirmed(record, read) or []

    async def counters(
        self, record: ContainerRecord, *, of_versions: bool, confirmed_only: bool = False
    ) -> Counters:
        """Return the counters of a container's objects or versions; see `sampled_counters`."""
        count = partial(sampled_counters, confirmed_only=confirmed_only)

        async def read(root: ContainerRecord) -> Counters:
            locations = self._router.active(root)
            if of_versions:
                locations = [shard._replace(id=versions_id(shard.id)) for shard in locations]
            agreed: dict[bytes, Counters] = {}
            for batch in await for_each(batches(locations), partial(agreed_counters, self._voters)):
                agreed |= batch
            rest = [location for location in locations if location.id not in agreed]
            sampled = await for_each(rest, partial(self._read, root, ask=count))
            return reduce(Counters.add, [*agreed.values(), *sampled])

        return await self._confirmed(record, read) or Counters()

    async def _read(
        self, root: ContainerRecord, location: Location, ask: Callable[..., Awaitable[T]]
    ) -> T:
        """Read one shard from a majority, or from any replica if the policy allows that."""
        owner = Owner(self._hasher(root.account), location.name_hash, location.id)
        try:
            try:
                return await ask(self._voters, location.voters, owner)
            except UnavailableError:
                if not is_shard(location.name):
                    raise
            await self._registers.newest(location.name_hash)  # a replica may lack the record
            return await ask(self._voters, location.voters, owner)
        except UnavailableError:
            if not self._reachable.allows(root):
                raise
            return await ask(self._voters, location.voters, owner, needed=1)

    async def _confirmed(
        self, root: ContainerRecord, read: Callable[[ContainerRecord], Awaitable[T]]
    ) -> T | None:
        """Read until the shards were active throughout; return None if the container is deleted.

        A lease is enough to confirm that, unless it shows a replacement in progress: the sharder
        lets all leases expire between starting a replacement and finishing it.
        """
        for _ in range(self._attempts_max):
            answer = await read(root)
            current = await self._recent(root.account, root.name)
            if current is not None and shard_map(current).targets:
                current = await self._find(root.account, root.name)
            if current is None or current.generation > root.generation:
                return None
            is_same = is_plain(current) or shard_map(current).active == shard_map(root).active
            if is_same or current.latest <= root.latest:
                return answer
            _REPEATED.reached()
            root = current
        raise UnavailableError(f"the shards of {root.name} changed too often during one request")


async def for_each(locations: Sequence[S], ask: Callable[[S], Awaitable[T]]) -> list[T]:
    """Run a function for several shards or batches at once; return the results in any order.

    Raises:
        StoreError: the first one that the function raised.
    """
    if len(locations) <= 1:  # avoids the cost of a nursery
        return [await ask(location) for location in locations]
    pending = iter(locations)
    results: list[T] = []
    errors: list[StoreError] = []

    async def run() -> None:
        try:
            for location in pending:
                result = await ask(location)
                results.append(result)
        except StoreError as error:
            errors.append(error)
            nursery.cancel_scope.cancel()

    async with trio.open_nursery() as nursery:
        for _ in locations[:SHARDS_AT_ONCE]:
            nursery.start_soon(run)
    if errors:
        raise errors[0]
    return results
