"""Walks over fetched pages find what walks over the rows themselves find."""

from __future__ import annotations

from collections.abc import Mapping

from hypothesis import given
from hypothesis import strategies as st

from storage.model.listing import Entry, Query, Source, list_rows
from storage.model.paging import (
    RANGE_ROWS,
    PagedRows,
    PageMissingError,
    PageRequest,
    count_ranges,
    read_page,
)
from storage.model.row import Counters, Row
from storage.model.timestamp import Timestamp
from tests.storage.container.listing_oracle import merged
from tests.storage.container.test_listing import source_of

NAMES = st.text("a/b\0", min_size=1, max_size=6)
ROWS = st.builds(
    lambda at, deleted: Row(Timestamp(at.to_bytes(12)), deleted),
    st.integers(1, 9),
    st.booleans(),
)
REPLICA = st.dictionaries(NAMES, ROWS, max_size=30)
QUERIES = st.builds(
    Query,
    limit=st.integers(1, 8),
    marker=st.one_of(st.just(""), NAMES),
    end_marker=st.one_of(st.just(""), NAMES),
    prefix=st.text("a/", max_size=2),
    delimiter=st.sampled_from(["", "/", "a"]),
    path=st.one_of(st.none(), st.sampled_from(["", "a", "a/b"])),
    reverse=st.booleans(),
)


def list_paged(replicas: list[Source], query: Query, limit: int) -> tuple[list[Entry], int]:
    """List over pages; return the entries, and how many pages were fetched."""
    pages = [PagedRows() for _ in replicas]
    fetched = 0
    while True:
        try:
            return list_rows(merged([held.source for held in pages]), query), fetched
        except PageMissingError as missing:
            for held, source in zip(pages, replicas, strict=True):
                start = held.lacks(missing)
                if start is None:
                    continue
                request = PageRequest(
                    start, limit, missing.backwards, query.prefix.encode(), query.delimiter.encode()
                )
                held.add(read_page(source, request), backwards=missing.backwards)
                fetched += 1


@given(st.lists(REPLICA, min_size=1, max_size=3), QUERIES, st.integers(1, 9))
def test_a_listing_over_pages_is_one_over_rows(
    replicas: list[Mapping[str, Row]], query: Query, limit: int
) -> None:
    sources = [source_of(dict(rows)) for rows in replicas]
    entries, _ = list_paged(sources, query, limit)
    assert entries == list_rows(merged(sources), query)


def test_a_folder_costs_one_row() -> None:
    live = Row(Timestamp(bytes(12)), False)
    rows = {f"{folder:02d}/{name:04d}": live for folder in range(20) for name in range(500)}
    runs = read_page(source_of(rows), PageRequest(b"", 1000, delimiter=b"/"))
    assert sum(len(run.rows) for run in runs) == 20
    entries, fetched = list_paged([source_of(rows)] * 3, Query(delimiter="/"), 1000)
    assert len(entries) == 20
    assert fetched == 3


@given(REPLICA, REPLICA)
def test_ranges_add_up_and_tell_replicas_apart(one: dict[str, Row], other: dict[str, Row]) -> None:
    mine, theirs = source_of(one), source_of(other)
    stops = [name.encode() for name in sorted({*one, *other})[::3]]
    ranges = count_ranges(mine, b"", [*(stop for stop in stops if stop), b""])
    total = Counters()
    for _, counters in ranges:
        total = Counters(
            *(a + b for a, b in zip(total[:3], counters[:3], strict=True)),
            total.digest ^ counters.digest,
        )
    whole = count_ranges(mine, b"", [b""])
    assert [total] == [counters for _, counters in whole]
    assert (whole == count_ranges(theirs, b"", [b""])) == (one == other)


def test_ranges_of_many_rows_end_after_so_many() -> None:
    live = Row(Timestamp(bytes(12)), False)
    rows = {f"{number:06d}": live for number in range(3 * RANGE_ROWS + 7)}
    ranges = count_ranges(source_of(rows), b"", None)
    assert [counters.rows for _, counters in ranges] == [RANGE_ROWS] * 3 + [7]
    assert [stop for stop, _ in ranges][-1] == b""
    again = count_ranges(source_of(rows), b"", [stop for stop, _ in ranges])
    assert again == ranges
