"""Joins the listings of a container's shards to one page. No I/O.

Each shard holds all rows of its names, so it answers the same query by itself. Only a rolled-up
prefix can appear in several shards.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Generic, TypeVar

from storage.model.listing import Entry, Query, rolled_up, successor
from storage.model.shards import Shard, position_of
from storage.model.version_rows import VersionEntry, VersionQuery

E = TypeVar("E", Entry, VersionEntry)


class JoinedPage(Generic[E]):
    """One page. Its caller lists each of `shards` in turn, and passes the entries to `add`.

    Attributes:
        entries: the page so far.
    """

    def __init__(self, active: Sequence[Shard], query: Query | VersionQuery) -> None:
        if isinstance(query, VersionQuery):
            query = Query(query.limit, query.key_marker, "", query.prefix, query.delimiter)
        elif query.path is not None:
            directory = query.path.rstrip("/") + "/" if query.path else ""
            query = query._replace(prefix=directory, delimiter="/")
        lower, upper = query.marker, query.end_marker
        self._lower, self._upper = (upper, lower) if query.reverse else (lower, upper)
        self._active = active
        self._query = query
        self.entries: list[E] = []

    def shards(self) -> Iterator[tuple[int, int]]:
        """Yield each shard that may add to the page, with the number of entries to request."""
        prefix = self._query.prefix.encode()
        first = position_of(self._active, max(prefix, self._lower.encode()))
        bounds = [bound for bound in (successor(prefix), self._upper.encode()) if bound]
        last = position_of(self._active, min(bounds)) if bounds else len(self._active) - 1
        positions = range(first, last + 1)
        for position in reversed(positions) if self._query.reverse else positions:
            missing = self._query.limit - len(self.entries)
            if missing <= 0:
                return
            if not self._is_hidden(position):
                yield self._active[position].number, missing + bool(self._last_prefix())

    def add(self, entries: Sequence[E]) -> None:
        """Append the entries of the next shard."""
        is_repeated = bool(entries) and entries[0].name == self._last_prefix()
        self.entries += entries[is_repeated:]
        del self.entries[self._query.limit :]

    def _last_prefix(self) -> str:
        return self.entries[-1].name if self.entries and self.entries[-1].row is None else ""

    def _is_hidden(self, position: int) -> bool:
        """Return whether all names of a shard roll up to a prefix that needs no further entry."""
        if position + 1 == len(self._active):
            return False
        start, stop, query = (
            self._active[position].start,
            self._active[position + 1].start,
            self._query,
        )
        prefix = query.prefix.encode()
        rolled = rolled_up(start, prefix, query.delimiter.encode())
        if rolled is None or not (start.startswith(prefix) and stop.startswith(rolled)):
            return False
        if query.path is not None:
            return rolled != start  # "directory/" itself is an object of the parent
        return rolled in (self._lower.encode(), self._last_prefix().encode())
