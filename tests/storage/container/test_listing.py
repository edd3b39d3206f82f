"""Listings: equal to a slow oracle, and the oracle to Swift's own container database."""

from __future__ import annotations

import warnings
from itertools import pairwise
from typing import Any

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from storage.device.memory_index import MemoryIndex
from storage.model.listing import Query, Source, list_rows, successor
from storage.model.row import Row, scan_rows, scan_rows_back, write_row
from storage.model.timestamp import at_milliseconds
from tests.storage.container.listing_oracle import encoded, expected, merged

OWNER = bytes(range(12))
PROPERTY = settings(max_examples=300, deadline=None, derandomize=True)

# Few letters, so that prefixes, delimiters and markers meet names; "0" follows "/" in ASCII.
LETTERS = "ab/0é\U00010000"
NAMES = st.text(LETTERS, min_size=1, max_size=6)
LONG_NAMES = st.builds(lambda n, tail: "a/" * n + tail, st.integers(247, 251), NAMES)


@st.composite
def queries(draw: st.DrawFn) -> Query:
    word = st.one_of(st.just(""), st.text(LETTERS, max_size=4))
    return Query(
        limit=draw(st.integers(0, 12)),
        marker=draw(word),
        end_marker=draw(word),
        prefix=draw(word),
        delimiter=draw(st.sampled_from(("", "/", "a", "/a", "//", "é"))),
        path=draw(st.one_of(st.none(), st.sampled_from(("", "/", "a", "a/", "a/b", "é")))),
        reverse=draw(st.booleans()),
    )


def row(milliseconds: int, *, deleted: bool = False) -> Row:
    return Row(at_milliseconds(milliseconds), deleted, int(not deleted))


def source_of(rows: dict[str, Row]) -> Source:
    index = MemoryIndex()
    with index.batch() as batch:
        for name, one in rows.items():
            write_row(batch, OWNER, name.encode(), one)
    snapshot = index.snapshot()
    return Source(
        lambda start: scan_rows(snapshot, OWNER, start),
        lambda end: scan_rows_back(snapshot, OWNER, end),
    )


def listed(source: Source, query: Query) -> list[tuple[str, bool]]:
    return [(entry.name, entry.row is None) for entry in list_rows(source, query)]


ROWS = st.dictionaries(st.one_of(NAMES, NAMES, LONG_NAMES), st.booleans(), max_size=14)


@PROPERTY
@given(rows=ROWS, query=queries())
@example({"a/": False, "a/b": False}, Query(path="", reverse=True))
@example({"a/b": False, "b": False}, Query(delimiter="/", end_marker="a/", reverse=True))
@example({"a/b": False, "a/c": False}, Query(delimiter="/", marker="a/b"))
def test_equals_the_oracle(rows: dict[str, bool], query: Query) -> None:
    source = source_of({name: row(1, deleted=deleted) for name, deleted in rows.items()})
    living = [name for name, deleted in rows.items() if not deleted]
    assert listed(source, query) == expected(living, query)


@PROPERTY
@given(
    rows=ROWS,
    reverse=st.booleans(),
    delimiter=st.sampled_from(("", "/", "a", "/a")),
    limit=st.integers(1, 3),
    prefix=st.sampled_from(("", "a", "a/", "é")),
)
def test_pages_put_together_are_the_whole(
    rows: dict[str, bool], reverse: bool, delimiter: str, limit: int, prefix: str
) -> None:
    source = source_of({name: row(1, deleted=deleted) for name, deleted in rows.items()})
    whole = listed(source, Query(reverse=reverse, delimiter=delimiter, prefix=prefix))
    found: list[tuple[str, bool]] = []
    marker = ""
    while True:
        page = listed(source, Query(limit, marker, "", prefix, delimiter, None, reverse))
        assert len(page) <= limit
        if not page:
            break
        found += page
        marker = page[-1][0]
    assert found == whole
    names = [encoded(name) for name, _ in whole]
    assert all(one > other if reverse else one < other for one, other in pairwise(names))


VERSIONS = st.dictionaries(NAMES, st.tuples(st.integers(1, 4), st.booleans()), max_size=8)


@PROPERTY
@given(replicas=st.lists(VERSIONS, min_size=1, max_size=4), query=queries())
def test_replicas_merge_by_timestamp(
    replicas: list[dict[str, tuple[int, bool]]], query: Query
) -> None:
    # One timestamp is one row, on whichever replica: it decides what it says.
    sources = [
        source_of({name: row(at, deleted=at % 2 == 0) for name, (at, _) in rows.items()})
        for rows in replicas
    ]
    newest: dict[str, int] = {}
    for rows in replicas:
        for name, (at, _) in rows.items():
            newest[name] = max(at, newest.get(name, 0))
    living = [name for name, at in newest.items() if at % 2]
    assert listed(merged(sources), query) == expected(living, query)
    everything = [(name.decode(), one) for name, one in merged(sources).scan(b"")]
    ordered = sorted(newest.items(), key=lambda pair: encoded(pair[0]))
    assert everything == [(name, row(at, deleted=at % 2 == 0)) for name, at in ordered]
    assert list(merged(sources).scan_back(b"")) == list(merged(sources).scan(b""))[::-1]


@given(prefix=st.binary(max_size=4), name=st.binary(max_size=5))
@settings(max_examples=300, deadline=None, derandomize=True)
def test_successor(prefix: bytes, name: bytes) -> None:
    bound = successor(prefix)
    if name.startswith(prefix):
        assert not bound or name < bound
    elif name > prefix:
        assert bound
        assert name >= bound


class CountingSource:
    """Counts how many rows a listing looks at."""

    def __init__(self, rows: dict[str, Row]) -> None:
        self.looked_at = 0
        self._inner = source_of(rows)

    def source(self) -> Source:
        return Source(
            lambda start: self._count(self._inner.scan(start)),
            lambda end: self._count(self._inner.scan_back(end)),
        )

    def _count(self, pairs: Any) -> Any:
        for pair in pairs:
            self.looked_at += 1
            yield pair


@pytest.mark.parametrize("reverse", [False, True])
def test_a_rolled_up_prefix_costs_one_seek(reverse: bool) -> None:
    counting = CountingSource(
        {f"{folder}/{number:03}": row(1) for folder in "abc" for number in range(200)}
    )
    entries = list_rows(counting.source(), Query(delimiter="/", reverse=reverse))
    assert [entry.name for entry in entries] == sorted(["a/", "b/", "c/"], reverse=reverse)
    assert counting.looked_at <= 4


# The judge of the oracle.


@pytest.fixture(scope="module")
def broker(tmp_path_factory: pytest.TempPathFactory) -> Any:
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        backend = pytest.importorskip("swift.container.backend")
    path = tmp_path_factory.mktemp("swift") / "container.db"
    made = backend.ContainerBroker(str(path), account="a", container="c")
    made.initialize("1", 0)
    return made


@settings(max_examples=150, deadline=None, derandomize=True)
@given(names=st.sets(NAMES, max_size=10), query=queries().filter(lambda query: query.limit))
@example({"a/b", "b"}, Query(delimiter="/", end_marker="a/", reverse=True))
@example({"a/b", "a/c"}, Query(delimiter="/", marker="a/b"))
def test_the_oracle_equals_swift(broker: Any, names: set[str], query: Query) -> None:
    if query.path is not None:
        # Behind a directory Swift passes over the name that follows all of its names, and in
        # reverse over the directory's own object. Both look like mistakes; ours lists them.
        names = {name for name in names if "0" not in name}
        if query.reverse:
            names = {name for name in names if not name.endswith("/")}
    with broker.get() as connection:
        connection.execute("DELETE FROM object")
        connection.commit()
    for name in names:
        broker.put_object(name, "1", 0, "text/plain", "etag")
    found = broker.list_objects_iter(
        query.limit,
        query.marker,
        query.end_marker,
        query.prefix or None,
        query.delimiter,
        path=query.path,
        reverse=query.reverse,
    )
    assert [(entry[0], entry[4] == "") for entry in found] == expected(names, query)
