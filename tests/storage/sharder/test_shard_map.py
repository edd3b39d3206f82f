"""The shard map, the joining of listings, and the plans for splits and merges."""

from __future__ import annotations

import random
from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from storage.model.checksum import DamagedError
from storage.model.container import ContainerRecord
from storage.model.listing import Query, Source, list_rows
from storage.model.row import Row
from storage.model.shard_listing import JoinedPage
from storage.model.shards import SHARD_MAP, Shard, ShardMap, position_of, shard_map
from storage.model.timestamp import ZERO
from storage.model.version_rows import VersionQuery, list_versions, version_row_name
from storage.sharder.planning import piece_rows, place_targets, small_runs

GOLDEN = '[1,[["",3],["6d",5]],[["6d",5]],[["6d",7],["74c3",9]],10]'
TEXT = st.text("ab/é", max_size=4)
NAMES = st.sets(TEXT.filter(bool), max_size=20)
BOUNDARIES = st.sets(st.tuples(TEXT, st.integers(1, 8)).map(lambda p: p[0].encode()[: p[1]]))
LIMITS = st.integers(0, 8)
DELIMITERS = st.sampled_from(["", "/", "a/"])


def record_with(text):
    return ContainerRecord(2, "a", "c", b"", 1, ZERO, ZERO, ZERO, 0, {SHARD_MAP: (text, ZERO)})


def test_golden_map():
    shards = ShardMap((Shard(b"", 3), Shard(b"m", 5)), next_number=6)
    shards = shards.started(shards.active[1:], [Shard(b"m", 7), Shard(b"t\xc3", 9)])
    assert shards.text() == GOLDEN
    assert shard_map(record_with(GOLDEN)) == shards
    assert [shards.numbers_for(name) for name in (b"l", b"m", b"u")] == [(3,), (5, 7), (5, 9)]
    assert [shard.number for shard in shards.finished().active] == [3, 7, 9]


def test_a_map_of_a_later_version_is_refused():
    with pytest.raises(DamagedError, match="version 2 is unknown"):
        shard_map(record_with("[2]"))


def source_of(names):
    pairs = [(name, Row(ZERO, False)) for name in sorted(name.encode() for name in names)]
    return Source(
        lambda start: (pair for pair in pairs if pair[0] >= start),
        lambda end: (pair for pair in reversed(pairs) if not end or pair[0] < end),
    )


def joined(names, boundaries, query, list_names):
    """Return the page that the shards give together, and how many were read."""
    active = [Shard(start, number) for number, start in enumerate(sorted({b"", *boundaries}))]
    page, reads = JoinedPage(active, query), 0
    for number, limit in page.shards():
        own = [name for name in names if position_of(active, name.encode()) == number]
        page.add(list_names(own, query._replace(limit=limit)))
        reads += 1
    return page.entries, reads


def list_objects(names, query):
    return list_rows(source_of(names), query)


@given(
    NAMES,
    BOUNDARIES,
    st.builds(Query, LIMITS, TEXT, TEXT, TEXT, DELIMITERS, st.none() | TEXT, st.booleans()),
)
def test_shards_list_what_one_container_does(names, boundaries, query):
    for one in (query, query._replace(marker="", end_marker="", prefix=query.prefix[:1])):
        assert joined(names, boundaries, one, list_objects)[0] == list_objects(names, one)


@given(
    NAMES,
    BOUNDARIES,
    st.builds(VersionQuery, LIMITS, TEXT, st.sampled_from([b"", b"null"]), TEXT, DELIMITERS),
)
def test_shards_list_the_versions_that_one_container_does(names, boundaries, query):
    def list_names(own, query):
        rows = [version_row_name(name, bytes([time]) * 12) for name in own for time in (1, 2, 3)]
        return list_versions(source_of([]), source_of(rows), query, bytes([2]) * 12)

    for one in (query, query._replace(prefix="")):
        assert joined(names, boundaries, one, list_names)[0] == list_names(names, one)


@pytest.mark.parametrize(
    "query",
    [
        Query(delimiter="/"),
        Query(delimiter="/", reverse=True),
        Query(delimiter="/", marker="d/"),
        Query(path=""),
    ],
)
def test_the_shards_inside_a_folder_are_not_read(query):
    names = ["a", *(f"d/{number:02}" for number in range(50)), "z"]
    entries, reads = joined(names, [name.encode() for name in names[2:-1]], query, list_objects)
    assert entries == list_objects(names, query)
    assert reads <= 3


def test_pieces_are_neither_split_nor_merged_again():
    for rows in range(101, 3000):
        assert 25 < piece_rows(rows, 100) <= 75


def test_only_adjacent_small_shards_are_merged():
    assert list(small_runs([10, 10, 10, 90, 0, 25, 26, 0], 100)) == [range(2), range(4, 6)]


@pytest.mark.parametrize("seed", range(20))
def test_twenty_shards_load_four_devices_evenly(seed):
    def voters_of(number):
        return random.Random(f"{seed} {number}").sample(range(4), 3)

    targets = place_targets([b""] * 20, 10, 1, voters_of, {}, dict.fromkeys(range(4), 1))
    load = Counter(device for target in targets for device in voters_of(target.number))
    assert all(abs(count - 15) <= 1 for count in load.values())
