"""Fetches the rows of another node's replica page by page, for walks that know nothing of pages.

A listing walks sorted rows and never waits. If a walk needs rows that were not fetched yet, it ends
with `PageMissingError`. Its caller fetches them and repeats the walk with the rows that are there
now. A replica answers with runs of rows. A *thin* page omits what a listing with a delimiter would
skip anyway, so a folder of ten million names costs one row.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from operator import itemgetter
from typing import NamedTuple

from storage.model.listing import Pair, Source, rolled_up, successor
from storage.model.row import Counters, Row

PAGE_ROWS_MAX = 1024
RANGE_ROWS = 512
RANGES_MAX = 16
SAMPLE_WEIGHT = 256
"""For the size of a range, a deleted row of a sparse source counts as this many rows."""


class PageRequest(NamedTuple):
    """Which rows to return.

    Attributes:
        start: upwards, the first name to include; downwards, the first name to exclude; empty for
            no bound.
        limit: maximum number of rows.
        backwards: from the last to the first.
        prefix: only with a delimiter: the part of names in which the delimiter is ignored.
        delimiter: if given, names that it rolls up into one entry need only enough rows to show
            that one of them is alive.
    """

    start: bytes
    limit: int = PAGE_ROWS_MAX
    backwards: bool = False
    prefix: bytes = b""
    delimiter: bytes = b""


class Run(NamedTuple):
    """All rows of a replica between two names.

    Attributes:
        start: upwards, the first name; downwards, the name above the run; empty for no bound.
        stop: upwards, the name above the run; downwards, the first name; empty for no bound.
        rows: in the order of the walk.
    """

    start: bytes
    stop: bytes
    rows: list[tuple[bytes, Row]]


def read_page(source: Source, request: PageRequest) -> list[Run]:
    """Return the requested rows of a replica."""
    if request.backwards:
        return [_read_back(source, request)]
    runs: list[Run] = []
    start: bytes | None = request.start
    room = min(request.limit, PAGE_ROWS_MAX)
    while start is not None and room > 0:
        run, start = _read_run(source, start, room, request)
        room -= max(1, len(run.rows))
        runs.append(run)
    return runs


def _read_run(
    source: Source, start: bytes, room: int, request: PageRequest
) -> tuple[Run, bytes | None]:
    """Return the rows up to the next living one that is rolled up, and where to continue."""
    rows: list[Pair] = []
    for name, row in source.scan(start):
        if len(rows) == room:
            return Run(start, name, rows), None
        rows.append((name, row))
        if row.deleted or not name.startswith(request.prefix):
            continue
        rolled = rolled_up(name, request.prefix, request.delimiter)
        if rolled is not None and rolled != name:
            return Run(start, name + b"\0", rows), successor(rolled) or None
    return Run(start, b"", rows), None


def _read_back(source: Source, request: PageRequest) -> Run:
    rows: list[Pair] = []
    limit = min(request.limit, PAGE_ROWS_MAX)
    for name, row in source.scan_back(request.start):
        rows.append((name, row))
        if len(rows) == limit:
            return Run(request.start, name, rows)
    return Run(request.start, b"", rows)


class PageMissingError(Exception):
    """A walk needs rows that were not fetched yet.

    Attributes:
        start: where the missing rows begin; see `PageRequest`.
        backwards: the direction of the walk.
    """

    def __init__(self, start: bytes, *, backwards: bool) -> None:
        self.start = start
        self.backwards = backwards
        super().__init__(f"rows from {start!r}")


class PagedRows:
    """The rows of one collection that were fetched from one replica."""

    def __init__(self) -> None:
        self._upwards: list[Run] = []  # sorted by start, without overlaps
        self._downwards: list[Run] = []  # in the order of the walk

    @property
    def source(self) -> Source:
        """The fetched rows. As an attribute, it would form a reference cycle."""
        return Source(self._scan, self._scan_back)

    def lacks(self, missing: PageMissingError) -> bytes | None:
        """Return where the next missing rows begin; None if the walk can take at least one step."""
        scan = self._scan_back if missing.backwards else self._scan
        try:
            next(scan(missing.start), None)
        except PageMissingError as error:
            return error.start
        return None

    def add(self, runs: Sequence[Run], *, backwards: bool) -> None:
        """Add the runs that a replica returned."""
        if backwards:
            self._downwards.extend(runs)
            return
        for run in runs:
            at = bisect_right(self._upwards, run.start, key=itemgetter(0))
            if at < len(self._upwards):
                run = _cut(run, self._upwards[at].start)
            self._upwards.insert(at, run)

    def _scan(self, start: bytes) -> Iterator[Pair]:
        at = start
        while True:
            run = self._run_at(at)
            yield from run.rows[_place_of(run.rows, at) :]
            if not run.stop:
                return
            at = run.stop

    def _run_at(self, name: bytes) -> Run:
        place = bisect_right(self._upwards, name, key=itemgetter(0)) - 1
        run = self._upwards[place] if place >= 0 else None
        if run is None or (run.stop and run.stop <= name):
            raise PageMissingError(name, backwards=False)
        return run

    def _scan_back(self, end: bytes) -> Iterator[Pair]:
        at = end
        while True:
            run = self._run_back_at(at)
            yield from run.rows[_place_below(run.rows, at) if at else 0 :]
            if not run.stop:
                return
            at = run.stop

    def _run_back_at(self, end: bytes) -> Run:
        for run in self._downwards:
            is_below = not run.start or (end and end <= run.start)
            if is_below and (not run.stop or not end or end > run.stop):
                return run
        raise PageMissingError(end, backwards=True)


def resumable(source: Source) -> Source:
    """Return a source on which a repeated walk continues where it ended, after its living rows.

    Without it, a walk that is repeated for each page would take quadratic time over deleted rows.
    """
    upwards: dict[bytes, list[Pair]] = {}
    downwards: dict[bytes, list[Pair]] = {}
    return Source(
        partial(_resume, source.scan, upwards, b"\0"),
        partial(_resume, source.scan_back, downwards, b""),
    )


def _resume(
    scan: Callable[[bytes], Iterator[Pair]],
    walks: dict[bytes, list[Pair]],
    suffix: bytes,
    start: bytes,
) -> Iterator[Pair]:
    seen = walks.setdefault(start, [])  # the living rows, and the last row even if it is deleted
    yield from seen
    for pair in scan(seen[-1][0] + suffix if seen else start):
        if seen and seen[-1][1].deleted:
            seen.pop()
        seen.append(pair)
        yield pair


def _cut(run: Run, stop: bytes) -> Run:
    """Return a run without the part that the next run, which begins at `stop`, covers."""
    if run.stop and run.stop <= stop:
        return run
    return Run(run.start, stop, run.rows[: _place_of(run.rows, stop)])


def _place_of(rows: Sequence[Pair], name: bytes) -> int:
    """Return the index of the first row at or after a name."""
    low, high = 0, len(rows)
    while low < high:
        middle = (low + high) // 2
        if rows[middle][0] < name:
            low = middle + 1
        else:
            high = middle
    return low


def _place_below(rows: Sequence[Pair], name: bytes) -> int:
    """Return the index of the first row before a name, in rows that descend."""
    return bisect_right(rows, False, key=partial(_is_below, name))


def _is_below(name: bytes, pair: Pair) -> bool:
    return pair[0] < name


def count_ranges(
    source: Source, start: bytes, stops: Sequence[bytes] | None, *, is_sparse: bool = False
) -> list[tuple[bytes, Counters]]:
    """Count rows range by range, so that replicas can find where they differ.

    Args:
        start: the first name to count.
        stops: the end of each range, exclusive; an empty name is no bound. If None, a range ends
            after `RANGE_ROWS` rows, and there are at most `RANGES_MAX` ranges.
        is_sparse: the source skips deleted rows, so the digests cover only living ones.

    Returns:
        The end of each range, and the counters of its rows.
    """
    found: list[tuple[bytes, Counters]] = []
    counters, rows = Counters(), 0
    for name, row in source.scan(start):
        if stops is None:
            if rows >= RANGE_ROWS:
                found.append((name, counters))
                counters, rows = Counters(), 0
                if len(found) == RANGES_MAX:
                    return found
        else:
            while len(found) < len(stops) and stops[len(found)] and stops[len(found)] <= name:
                found.append((stops[len(found)], counters))
                counters = Counters()
            if len(found) == len(stops):
                return found
        if is_sparse and row.deleted:
            rows += SAMPLE_WEIGHT
        else:
            counters, rows = counters.replace(name, None, row), rows + 1
    if stops is None:
        return [*found, (b"", counters)]
    for stop in stops[len(found) :]:
        found.append((stop, counters))
        counters = Counters()
    return found
