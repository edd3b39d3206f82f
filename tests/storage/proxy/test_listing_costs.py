"""A listing reads each deleted row once, and none beyond its prefix."""

import pytest

from storage.model import paging
from storage.model.listing import Query, Source
from storage.model.mutation import PutRow
from storage.model.row import Row
from storage.model.timestamp import ZERO
from storage.model.version_rows import VersionQuery, list_versions
from storage.proxy.listings import merging
from storage.proxy.listings.listings import Owner, list_merged, list_versions_merged
from storage.replica import reads
from tests.storage.memory_store import memory_store

DELETED = 1500


def count_calls(monkeypatch, module, name):
    calls, function = [], getattr(module, name)
    monkeypatch.setattr(module, name, lambda *args: calls.append(1) or function(*args))
    return calls


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        (Query(limit=2), ["a", "z0"]),
        (Query(limit=2, delimiter="/"), ["a", "z0"]),
        (Query(limit=1, reverse=True, marker="z"), ["a"]),
        (VersionQuery(limit=2), ["a", "z0"]),
    ],
)
async def test_replicas_that_differ_are_merged_in_one_pass(monkeypatch, query, expected):
    async with memory_store(devices=2, replicas=2) as env:
        await env.store.create_container("a", "c", {})
        container = await env.store.container("a", "c")
        owner = Owner(env.hasher("a"), env.hasher("a", "c"), container.id)
        alive, deleted = Row(env.clock.now(), False), Row(env.clock.now(), True)
        for number, device in env.devices.items():
            rows = {f"gone/{n:04}": deleted for n in range(DELETED)}
            rows |= {"a": alive, f"gone/090{number}": alive, f"z{number}": alive}
            device.writer.apply([[PutRow(*owner, name, row)] for name, row in rows.items()])
        compared = count_calls(monkeypatch, merging, "_timestamp")
        pages = count_calls(monkeypatch, reads, "read_page")
        if isinstance(query, Query):
            entries = await list_merged(env.voters, [0, 1], owner, query)
        else:
            entries = await list_versions_merged(env.voters, [0, 1], owner, query, None)
    assert [entry.name for entry in entries] == expected
    assert 2 * DELETED <= len(compared) < 2 * DELETED + 20
    assert len(pages) <= 2 * (7 + DELETED // paging.PAGE_ROWS_MAX)


def test_a_listing_of_versions_ends_with_its_prefix():
    def scan(_start):
        yield b"other/" + b"x" * 50, Row(ZERO, True)
        pytest.fail("it read a second row beyond the prefix")

    source = Source(scan, scan)
    assert list_versions(source, source, VersionQuery(prefix="logs/"), None) == []
