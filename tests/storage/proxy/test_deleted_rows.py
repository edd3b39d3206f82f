"""Listings and counts skip deleted rows cheaply, and still return the newest row of each name."""

import random
from itertools import product
from types import SimpleNamespace

import pytest

from storage.model import row as row_module
from storage.model.checksum import DamagedError
from storage.model.listing import Query, Source
from storage.model.mutation import PutRow
from storage.model.row import SLICE_SIZE_BYTES, Row, scan_rows, scan_rows_back
from storage.model.sparse_rows import SparseSnapshot
from storage.model.timestamp import ZERO
from storage.model.version_rows import VersionQuery, list_versions, version_row_name
from storage.proxy.listings.listings import Owner, exact_counters
from storage.replica.interface import ReplicaFailedError
from tests.storage.container.listing_oracle import expected
from tests.storage.ledger.test_ledger import made
from tests.storage.memory_store import memory_store


def owner_of(env, container):
    return Owner(env.hasher("AUTH_a"), env.hasher("AUTH_a", "c"), container.id)


def write(env, owner, names, devices=None, *, deleted):
    row = Row(env.clock.now(), deleted, objects=int(not deleted))
    for number in devices or env.devices:
        (outcomes,) = env.devices[number].writer.apply(
            [[PutRow(*owner, one, row) for one in names]]
        )
        assert not any(outcome.status for outcome in outcomes)


def make_old(replica, monkeypatch):
    read = replica.read

    async def read_without_features(what, *arguments):
        if what.is_optional:
            raise ReplicaFailedError(replica.number, "its node does not offer that")
        return await read(what, *arguments)

    monkeypatch.setattr(replica, "read", read_without_features)


@pytest.mark.slow
@pytest.mark.sample(seed=[0, 1])
@pytest.mark.parametrize("seed", range(20))
async def test_differing_replicas_list_their_newest_rows(seed, monkeypatch):
    chance = random.Random(seed)
    folders = ("", "a/", "a/b/", "c/", "l" * SLICE_SIZE_BYTES)
    names = [f"{folder}{number:03}" for folder in folders for number in range(120)]
    async with memory_store(devices=3, replicas=3) as env:
        container, living = await made(env), set()
        owner = owner_of(env, container)
        if seed % 2:
            make_old(env.devices[1].replica, monkeypatch)
        for count, deleted in ((600, True), (60, False), (400, True), (5, False), (100, True)):
            some = set(chance.sample(names, count))
            write(env, owner, some, chance.sample(range(3), 2), deleted=deleted)
            living = living - some if deleted else living | some
        for limit, prefix, delimiter, reverse in product((2, 30), ("", "a/"), ("", "/"), (0, 1)):
            query = Query(limit, prefix=prefix, delimiter=delimiter, reverse=bool(reverse))
            entries = await env.store.list_objects(container, query)
            assert [(name, row is None) for name, row in entries] == expected(living, query)
        assert (await exact_counters(env.voters, (0, 1, 2), owner)).rows == len(living)


@pytest.mark.slow
@pytest.mark.parametrize("copies", [1, 3])
async def test_few_deleted_rows_are_decoded(copies, monkeypatch):
    async with memory_store(devices=copies, replicas=copies) as env:
        container, decoded = await made(env), []
        owner = owner_of(env, container)
        write(env, owner, [f"m{number:04}" for number in range(8000)], deleted=True)
        write(env, owner, ["m4000+"], range(copies)[-2:], deleted=False)
        unpack = row_module.unpack_body
        monkeypatch.setattr(row_module, "unpack_body", lambda v: decoded.append(v) or unpack(v))
        for query in (Query(5), Query(5, reverse=True), Query(5, delimiter="/")):
            assert [one.name for one in await env.store.list_objects(container, query)] == [
                "m4000+"
            ]
        assert len(await env.store.list_versions(container, VersionQuery(5))) == 1
        assert len(decoded) < 500 * copies
        assert (await exact_counters(env.voters, range(copies), owner)).rows == 1
        assert len(decoded) < 3000 * copies


def test_folders_of_delete_markers_take_one_pass():
    names = [f"{folder:02}/{number}" for folder in range(50) for number in range(10)]
    steps = []

    def source(rows):
        def scan(start):
            for name, row in rows:
                if name.encode() >= start:
                    steps.append(name)
                    yield name.encode(), row

        return Source(scan, None)

    objects = source([(name, Row(ZERO, True)) for name in names])
    versions = source([(version_row_name(name, ZERO), Row(ZERO, False)) for name in names])
    assert len(list_versions(objects, versions, VersionQuery(delimiter="/"), None)) == 50
    assert len(steps) < len(names)


@pytest.mark.parametrize("scan", [scan_rows, scan_rows_back])
async def test_damage_among_deleted_rows_is_found(scan):
    async with memory_store() as env:
        owner, index = owner_of(env, await made(env)), env.devices[0].index
        write(env, owner, [f"{number:02}" for number in range(80)], deleted=True)
        write(env, owner, ["40"], deleted=False)
        with index.snapshot() as snapshot:
            entries = [one for one in snapshot.scan("rows", b"") if one[0].startswith(owner.id)]
        key, value = entries[40]
        looks_deleted = key, value[:-7] + b"\xc3" + value[-6:]
        for wrong in (looks_deleted, entries[30], entries[50]):
            damaged = [*entries[:40], wrong, *entries[41:]]
            view = SimpleNamespace(
                seek=lambda *_: None,
                seek_before=lambda *_: None,
                scan=lambda *_, rows=damaged: iter(rows),
                scan_back=lambda *_, rows=damaged: reversed(rows),
            )
            with pytest.raises(DamagedError):
                list(scan(SparseSnapshot(view), owner.id, b""))
