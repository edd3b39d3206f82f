"""Walks the rows of replicas that differ, and fetches them page by page as the walk needs them.

A deleted row matters only where another replica has a living one. So pages after the first are
sparse (`storage.model.sparse_rows`). If such a page lacks a name that is alive elsewhere, a
complete page from that name on shows whether the replica has deleted it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import nullcontext, suppress
from functools import partial
from typing import Final, TypeVar

import trio

from storage.model.errors import UnavailableError
from storage.model.listing import Pair, Source, together
from storage.model.paging import PAGE_ROWS_MAX, PagedRows, PageMissingError, PageRequest, resumable
from storage.model.row import Row
from storage.replica import reads
from storage.replica.interface import Replica, ReplicaFailedError
from storage.replica.latencies import DeviceLatencies

SPARE_ROWS: Final = 24
FIRST_ROWS_MAX: Final = 128
"""The first page is complete and comes from all replicas, so it should not be long."""
T = TypeVar("T")


class _ReplicaRows:
    """What was fetched of one collection from one replica.

    Attributes:
        sparse: has at least the living rows.
        complete: has all rows.
    """

    def __init__(
        self,
        replica: Replica,
        owner_id: bytes,
        page: PageRequest,
        latencies: DeviceLatencies | None,
    ) -> None:
        self._latencies = latencies
        self.replica = replica
        self.sparse = PagedRows()
        self.complete = PagedRows()
        self.has_failed = False
        self._owner_id = owner_id
        self._page = page
        self.is_unread = True
        self._complete_limit = SPARE_ROWS

    def row(self, name: bytes, backwards: bool) -> Row | None:
        """Return the row of a name, even if it is deleted; raises PageMissingError."""
        source = self.complete.source
        pair = next(source.scan_back(name + b"\0") if backwards else source.scan(name), None)
        return pair[1] if pair is not None and pair[0] == name else None

    async def fetch(self, missing: PageMissingError, is_complete: bool, spare: int | None) -> None:
        """Fetch the page that a walk lacks, unless this replica's rows are there.

        Args:
            spare: a device that can replace this one, which then fails if it is late.
        """
        start = (self.complete if is_complete else self.sparse).lacks(missing)
        if start is None:
            return
        request = self._page._replace(start=start, backwards=missing.backwards)
        latencies, number = self._latencies, self.replica.number
        # The delay is that of a second hedge, because the walk starts again.
        timed = nullcontext() if latencies is None else latencies.timed(number, spare, 1)
        self.has_failed = True
        with suppress(ReplicaFailedError), timed:
            await (self._fetch_complete if is_complete else self._fetch_sparse)(request)
            self.has_failed = False

    async def _fetch_complete(self, request: PageRequest) -> None:
        request = request._replace(limit=self._complete_limit)
        self._complete_limit = min(2 * request.limit, PAGE_ROWS_MAX)
        runs = await self.replica.read(reads.PAGE, self._owner_id, request)
        self.complete.add(runs, backwards=request.backwards)

    async def _fetch_sparse(self, request: PageRequest) -> None:
        self._page = request._replace(limit=min(2 * request.limit, PAGE_ROWS_MAX))
        runs = None
        if self.is_unread:
            request = request._replace(limit=min(request.limit, FIRST_ROWS_MAX))
        else:
            with suppress(ReplicaFailedError):  # an older node does not offer it
                runs = await self.replica.read(reads.SPARSE_PAGE, self._owner_id, request)
        if runs is None:
            runs = await self.replica.read(reads.PAGE, self._owner_id, request)
            self.complete.add(runs, backwards=request.backwards)
        self.sparse.add(runs, backwards=request.backwards)
        self.is_unread = False


class _RowsMissingError(Exception):
    """A walk needs a sparse or a complete page from some replicas."""

    def __init__(
        self, replicas: list[_ReplicaRows], missing: PageMissingError, is_complete: bool
    ) -> None:
        self.replicas = replicas
        self.missing = missing
        self.is_complete = is_complete
        super().__init__(str(missing))


async def walk_merged(
    replicas: Sequence[Replica],
    needed: int,
    enough: int,
    owner_ids: Sequence[bytes],
    walk: Callable[[Sequence[Source]], T],
    page: PageRequest,
    latencies: DeviceLatencies | None = None,
) -> T:
    """Return the result of a walk over the newest rows of several replicas.

    Args:
        enough: how many are read beyond the first page; each costs a pass over deleted rows.
        walk: gets a sparse source for each collection, and is repeated after each fetch.
        page: the first page; the walk sets its start and direction.
        latencies: with these, a late replica counts as failed while there are more than needed.

    Raises:
        UnavailableError: fewer replicas can be read than are needed.
    """
    while len(replicas) >= needed:
        sources = [
            _source([_ReplicaRows(replica, owner_id, page, latencies) for replica in replicas])
            for owner_id in owner_ids
        ]
        failed: list[Replica] = []
        while not failed:
            try:
                return walk(sources)
            except _RowsMissingError as error:
                if not (error.is_complete or error.replicas[0].is_unread):
                    del error.replicas[enough:]  # the list that this collection's source merges
                async with trio.open_nursery() as nursery:
                    for rows in error.replicas:
                        others = [one.number for one in replicas if one is not rows.replica]
                        spare = others[-1] if len(others) >= needed else None
                        nursery.start_soon(rows.fetch, error.missing, error.is_complete, spare)
                failed = [rows.replica for rows in error.replicas if rows.has_failed]
        replicas = [replica for replica in replicas if replica not in failed]
    raise UnavailableError(f"{len(replicas)} replicas can be read, {needed} are needed")


def _source(replicas: list[_ReplicaRows]) -> Source:
    return resumable(Source(partial(_scan, replicas, False), partial(_scan, replicas, True)))


def _scan(replicas: list[_ReplicaRows], backwards: bool, start: bytes) -> Iterator[Pair]:
    walks = {
        rows: (rows.sparse.source.scan_back if backwards else rows.sparse.source.scan)(start)
        for rows in replicas
    }
    try:
        for name, listed in together(walks, max if backwards else min):
            row = max(listed.values(), key=_timestamp)
            if not row.deleted and len(listed) < len(replicas):
                row = _newest(
                    [rows for rows in replicas if rows not in listed], name, row, backwards
                )
            yield name, row
    except PageMissingError as missing:
        raise _RowsMissingError(replicas, missing, False) from missing


def _newest(replicas: list[_ReplicaRows], name: bytes, row: Row, backwards: bool) -> Row:
    """Return a living row, unless a replica whose sparse page lacks its name has a newer one."""
    try:
        others = [rows.row(name, backwards) for rows in replicas]
    except PageMissingError as missing:
        raise _RowsMissingError(replicas, missing, True) from missing
    return max([row, *filter(None, others)], key=_timestamp)


def _timestamp(row: Row) -> bytes:
    return row.timestamp
