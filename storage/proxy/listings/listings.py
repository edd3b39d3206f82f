"""Listings and counters of a collection, from several replicas of its rows.

If a majority has equal digests, one replica answers for all. Under a load of writes the digests
usually differ. Then only the rows that matter are fetched: a listing merges the pages that it walks
over. Counters are compared by range, and only ranges that differ are merged.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from operator import attrgetter
from typing import NamedTuple, TypeVar

from atoll.branch import Branch
from storage.model.errors import UnavailableError
from storage.model.listing import Entry, Pair, Query, Source, by_name, list_rows
from storage.model.mutation import Mutation, PutRow
from storage.model.paging import (
    PAGE_ROWS_MAX,
    PageRequest,
)
from storage.model.row import Counters, Row
from storage.model.version_rows import VersionEntry, VersionQuery, list_versions, versions_id
from storage.proxy.agreement.quorum import majority
from storage.proxy.agreement.voters import Voters
from storage.proxy.listings.merging import SPARE_ROWS, walk_merged
from storage.replica import reads
from storage.replica.interface import Replica, ReplicaFailedError, is_too_large

REPAIR_ROWS_MAX = 1000
_MERGED = Branch("rows: replicas differed, a listing merged them")
_ROWS_LACKING = Branch("rows: brought to replicas that lacked them")
T = TypeVar("T")


class Owner(NamedTuple):
    """Identifies the owner of rows: a container, or an account, where both hashes are the same.

    Attributes:
        account_hash: name hash of the account.
        name_hash: name hash of the container or account.
        id: the id in the keys of the rows.
    """

    account_hash: bytes
    name_hash: bytes
    id: bytes


async def list_merged(
    voters: Voters,
    numbers: Sequence[int],
    owner: Owner,
    query: Query,
    needed: int | None = None,
) -> list[Entry]:
    """List a collection.

    Raises:
        UnavailableError: fewer replicas can be read than are needed, by default a majority.
    """
    prefix = query.prefix.encode()
    page = PageRequest(
        b"", min(query.limit + SPARE_ROWS, PAGE_ROWS_MAX), False, prefix, query.delimiter.encode()
    )
    return await _list(
        voters,
        numbers,
        (owner.id,),
        lambda replica: replica.read(reads.ENTRIES, owner.id, query),
        lambda rows: list_rows(rows[0], query),
        page,
        needed,
    )


async def list_versions_merged(
    voters: Voters,
    numbers: Sequence[int],
    owner: Owner,
    query: VersionQuery,
    marked: bytes | None,
    needed: int | None = None,
) -> list[VersionEntry]:
    """List the versions of a container.

    If no device knows the record of the marked version, one replica may still have the row that an
    earlier page showed. So all replicas are asked.

    Raises:
        UnavailableError: as `list_merged` does.
    """
    return await _list(
        voters,
        numbers,
        # read these in this order: rows of objects must not be older than those of versions
        (versions_id(owner.id), owner.id),
        lambda replica: replica.read(reads.VERSION_ENTRIES, owner.id, query, marked),
        lambda rows: list_versions(rows[1], rows[0], query, marked),
        PageRequest(b"", min(query.limit + SPARE_ROWS, PAGE_ROWS_MAX)),
        needed,
        everyone=bool(query.version_marker) and marked is None,
    )


async def _list(
    voters: Voters,
    numbers: Sequence[int],
    owner_ids: Sequence[bytes],
    ask: Callable[[Replica], Awaitable[T]],
    work: Callable[[Sequence[Source]], T],
    page: PageRequest,
    needed: int | None,
    *,
    everyone: bool = False,
) -> T:
    """Let one replica list if all are alike; otherwise merge their rows.

    Args:
        voters: the devices.
        numbers: the numbers of the devices that hold the rows.
        ask: has one replica do the listing.
        work: does the listing from a source of rows for each collection.
        page: how rows are fetched; the walk sets its start and direction.
        needed: how many replicas must be read; by default a majority.
        everyone: whether to ask all in any case.
    """
    if len(numbers) == 1:
        try:
            return await voters.read_only_one(numbers[0], ask)
        except UnavailableError as error:
            if not is_too_large(error):
                raise
        return await walk_merged([voters.replicas[numbers[0]]], 1, 1, owner_ids, work, page)

    async def count(replica: Replica) -> list[Counters]:
        return [await replica.read(reads.COUNTERS, owner_id) for owner_id in owner_ids]

    needed = majority(len(numbers)) if needed is None else needed
    found = await voters.read(
        numbers, count, everyone=everyone, needed=needed, skips_slow=not everyone
    )
    first, *others = found.values()
    are_equal = all(other == first for other in others)
    if are_equal and (pages := await voters.read_listing(list(found), ask)):
        return pages[0]
    _MERGED.reached()
    replicas = [voters.replicas[number] for number in found]
    enough = len(replicas) if everyone else max(needed, majority(len(numbers)))
    if len(replicas) > enough:
        prompt, latencies = voters.prompt_listers(list(found), enough), voters.latencies.listings
        with suppress(UnavailableError):  # the slow ones are needed after all
            return await walk_merged(prompt, enough, enough, owner_ids, work, page, latencies)
    return await walk_merged(replicas, needed, enough, owner_ids, work, page)


async def exact_counters(
    voters: Voters,
    numbers: Sequence[int],
    owner: Owner,
    needed: int | None = None,
    *,
    confirmed_only: bool = False,
) -> Counters:
    """Return the counters of a collection as a majority has them.

    If replicas differ, their ranges are compared. The rows of ranges that differ are merged and
    counted. A row that a majority has is copied to the others, up to `REPAIR_ROWS_MAX` rows at a
    time. A row that fewer have is not copied: it is not known yet whether it will be listed.
    The digest may then omit deleted rows.

    Args:
        confirmed_only: whether to return a lower bound. If no majority has a name's newest row,
            the name then counts with the least that any replica has for it.

    Raises:
        UnavailableError: fewer than a majority can be read.
    """
    needed = majority(len(numbers)) if needed is None else needed
    found = await voters.read(
        numbers,
        lambda replica: replica.read(reads.COUNTERS, owner.id),
        needed=needed,
        skips_slow=True,
    )
    if len(set(found.values())) == 1:
        return next(iter(found.values()))
    readable, quorum = list(found), majority(len(numbers))
    with suppress(ReplicaFailedError):  # an older node has no sparse reads
        return await _Census(voters, readable, owner, quorum, confirmed_only).take(is_sparse=True)
    while len(readable) >= needed:
        try:
            census = _Census(voters, readable, owner, quorum, confirmed_only)
            return await census.take(is_sparse=False)
        except ReplicaFailedError as error:
            readable.remove(error.device)
    raise UnavailableError(f"{len(readable)} of {len(numbers)} replicas can be read")


class _Census:
    """Counts the rows of replicas that differ."""

    def __init__(
        self,
        voters: Voters,
        numbers: Sequence[int],
        owner: Owner,
        needed: int,
        confirmed_only: bool,
    ) -> None:
        self._confirmed_only = confirmed_only
        self._needed = needed
        self._voters = voters
        self._numbers = numbers
        self._owner = owner
        self._lacking: dict[int, list[Mutation]] = {}
        self._room = REPAIR_ROWS_MAX

    async def take(self, *, is_sparse: bool) -> Counters:
        """Return the counters; see `exact_counters`.

        Raises:
            ReplicaFailedError: a replica cannot be read.
        """
        first, *others = (self._voters.replicas[number] for number in self._numbers)
        read = reads.SPARSE_RANGES if is_sparse else reads.RANGES
        total = Counters()
        start: bytes | None = b""
        while start is not None:
            ranges = await first.read(read, self._owner.id, start, None)
            stops = [stop for stop, _ in ranges]
            theirs = [await other.read(read, self._owner.id, start, stops) for other in others]
            at = start
            for place, (stop, counters) in enumerate(ranges):
                if any(one[place][1] != counters for one in theirs):
                    counters = await self._merge(at, stop)
                total = total.add(counters)
                at = stop
            start = at or None
        if targets := self._voters.worth_repairing(list(self._lacking), self._numbers):
            _ROWS_LACKING.reached()
            await self._voters.write({one: self._lacking[one] for one in targets}, targets)
        return total

    async def _merge(self, start: bytes, stop: bytes) -> Counters:
        """Return the counters of a range by comparing its rows one by one."""
        sources = {number: await self._rows(number, start, stop) for number in self._numbers}
        counters = Counters()
        for name, rows in by_name(sources):
            newest = max(rows.values(), key=attrgetter("timestamp"))
            lacking = [number for number in sources if rows.get(number) != newest]
            if len(sources) - len(lacking) < self._needed:
                least = _least([rows.get(number) for number in sources])
                counters = counters.replace(name, None, least if self._confirmed_only else newest)
                continue
            counters = counters.replace(name, None, newest)
            for number in lacking:
                if self._room:
                    ask = PutRow(*self._owner, name.decode(), newest)
                    self._lacking.setdefault(number, []).append(ask)
                    self._room -= 1
        return counters

    async def _rows(self, number: int, start: bytes, stop: bytes) -> Source:
        """Fetch the rows of a replica in a range."""
        pairs: list[Pair] = []
        at: bytes | None = start
        while at is not None:
            (run,) = await self._voters.replicas[number].read(
                reads.PAGE, self._owner.id, PageRequest(at)
            )
            pairs += [pair for pair in run.rows if not stop or pair[0] < stop]
            at = run.stop if run.stop and (not stop or run.stop < stop) else None
        return Source(lambda _: iter(pairs), lambda _: reversed(pairs))


def _least(rows: Sequence[Row | None]) -> Row | None:
    """Return the smallest of a name's rows, or None if some replica does not list the name."""
    living = [row for row in rows if row is not None and not row.deleted]
    return min(living, key=attrgetter("counted_size_bytes")) if len(living) == len(rows) else None
