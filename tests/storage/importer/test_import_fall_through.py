"""Clients use a bucket while it is imported."""

import random
from typing import Any

import pytest
import trio
from trio.testing import MockClock

from storage.importer import fall_through
from storage.importer.catalog import ImportState
from storage.model.errors import ObjectMissingError, PreconditionFailedError
from storage.model.listing import Query
from storage.model.object import NULL_VERSION
from storage.proxy.objects.deletions import IfNoncurrent
from tests.storage.importer.migration import BUCKET, Migration, foreign, migration
from tests.storage.s3.s3_harness import ApiError


async def reclaim(both: Migration, key: str, version: bytes) -> None:
    store = both.target.memory.store
    container = await store.container("AUTH_test", BUCKET)
    assert container is not None
    grave = await store.trace_object(container, key, version)
    assert grave is not None
    assert await store.deletions.reclaim(("AUTH_test", BUCKET, key), 0, version, grave.changed)


async def test_reads_and_listings_include_the_source(
    both: Migration, autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(fall_through, "SHORT_BYTES_MAX", 4)
    old, new = both.old, both.new
    await both.create()
    for key in ("a", "dir/1", "dir/2", "gone/1", "z"):
        await old.put(key, b"0123456789", Tagging="k=v", Metadata={"m": key})
    await both.start()
    assert await new.get("a", Range="bytes=1-8") == b"12345678"
    assert (await new.call("HeadObject", "z"))["Metadata"] == {"m": "z"}
    assert (await new.tags("a"), await new.get("dir/")) == (["v"], "NoSuchKey")
    await new.call("CopyObject", "b", CopySource=f"{BUCKET}/a")
    await new.call("DeleteObjects", Delete={"Objects": [{"Key": "gone/1"}, {"Key": "dir/1"}]})
    assert await new.get("b") == b"0123456789"
    assert await new.keys() == ["a", "b", "dir/2", "z"]
    assert await new.keys(Delimiter="/") == ["a", "b", "dir/", "z"]
    store = both.target.memory.store
    container = await store.container("AUTH_test", BUCKET)
    assert container is not None
    for query, names in {
        Query(2, marker="z", reverse=True): ["dir/2", "b"],
        Query(path=""): ["a", "b", "z"],
        Query(marker="a", end_marker="z"): ["b", "dir/2"],
    }.items():
        assert [entry.name for entry in await store.list_objects(container, query)] == names
    await new.call("DeleteObject", "b")
    with pytest.raises(ApiError, match="BucketNotEmpty"):
        await new.call("DeleteBucket")


@pytest.mark.parametrize("is_versioned", [False, True])
async def test_an_object_at_the_source_is_copied_onto_itself(
    both: Migration, autojump_clock: MockClock, is_versioned: bool
) -> None:
    await both.create(versioned=is_versioned)
    await both.old.put("a", b"data", Tagging="k=v")
    await both.start()
    new, changes = both.new, {"MetadataDirective": "REPLACE", "Metadata": {"m": "1"}}
    await new.call("CopyObject", "a", CopySource=f"{BUCKET}/a", **changes)
    assert (await new.get("a"), await new.tags("a")) == (b"data", ["v"])
    assert (await new.call("HeadObject", "a"))["Metadata"] == {"m": "1"}


async def test_conditions_and_locks_see_the_source(
    both: Migration, autojump_clock: MockClock
) -> None:
    new = both.new
    await both.create(ObjectLockEnabledForBucket=True)
    held = foreign(await both.old.put("a", ObjectLockLegalHoldStatus="ON"))
    await both.start()
    for operation, more in (
        ("PutObject", {"IfNoneMatch": "*"}),
        ("PutObject", {"IfMatch": "other"}),
        ("DeleteObject", {"IfMatch": "other"}),
    ):
        with pytest.raises(ApiError, match="PreconditionFailed"):
            await new.call(operation, "a", **more)
    with pytest.raises(ApiError, match="object lock"):
        await new.call("DeleteObject", "a", VersionId=held)
    await new.put("a", b"here", IfMatch=(await new.call("HeadObject", "a"))["ETag"])
    await new.put("b", IfNoneMatch="*")
    await both.copy()
    assert (await new.get("a"), await new.get("a", VersionId=held)) == (b"here", b"data")


async def test_a_deletion_outlives_its_tombstone(
    both: Migration, autojump_clock: MockClock
) -> None:
    await both.create()
    await both.old.put("before")
    await both.old.put("after")
    await both.start()
    await both.new.call("DeleteObject", "before")
    await reclaim(both, "before", NULL_VERSION)
    assert await both.new.get("before") == "NoSuchKey"
    await both.copy()
    await both.new.call("DeleteObject", "after")
    await reclaim(both, "after", NULL_VERSION)
    await both.run()
    assert await both.new.keys() == []
    await both.new.call("DeleteBucket")
    assert await both.start() == [f"bucket {BUCKET}: it was deleted here"]
    assert (await both.new.client.call("ListBuckets"))["Buckets"] == []


@pytest.mark.parametrize("operation", ["PutObject", "DeleteObject"])
async def test_a_write_during_the_copy_of_its_object_wins(
    both: Migration, autojump_clock: MockClock, operation: str
) -> None:
    await both.create()
    await both.old.put("a", b"x" * 3000)
    await both.start()

    async def interfere(size_bytes: int, operations: int) -> None:
        if size_bytes:
            await both.new.call(operation, "a")

    assert (await both.copy(interfere)).progress.tally.kept == 1
    assert await both.new.get("a") == (b"" if operation == "PutObject" else "NoSuchKey")


async def test_without_the_source_only_what_needs_it_fails(
    both: Migration, autojump_clock: MockClock
) -> None:
    await both.create()
    await both.old.put("a")
    await both.start()

    def drop(*_: object) -> None:
        raise ConnectionError

    both.tamper = drop
    await both.new.put("b")
    assert (await both.new.get("a"), await both.new.get("b")) == ("ServiceUnavailable", b"data")
    with pytest.raises(ApiError, match="ServiceUnavailable"):
        await both.new.keys()


@pytest.mark.parametrize(("seed", "replicas"), [(1, 1), (2, 1), (3, 1), (4, 3)])
@pytest.mark.sample(seed=[1, 4])
async def test_a_client_always_sees_one_history(
    autojump_clock: MockClock, seed: int, replicas: int
) -> None:
    """A model of each name's versions must match before, during and after the copy."""
    chance, keys = random.Random(seed), ["a", "b", "c"]
    model: dict[str, list[tuple[str, bytes | None]]] = {key: [] for key in keys}

    async def write(bucket: Any, key: str, show: Any = str) -> None:
        body = chance.choice([None, chance.randbytes(4), chance.randbytes(4)])
        more = ("DeleteObject", {}) if body is None else ("PutObject", {"Body": body})
        model[key].insert(
            0, (show((await bucket.call(more[0], key, **more[1]))["VersionId"]), body)
        )

    async def check() -> None:
        listed = [(key, version, latest) for key, version, latest, *_ in await both.new.versions(5)]
        assert listed == [
            (key, version, "false" if index else "true")
            for key in keys
            for index, (version, _) in enumerate(model[key])
        ]
        current = {key: model[key][0][1] for key in keys if model[key] and model[key][0][1]}
        assert await both.new.keys() == list(current)
        for key in keys:
            assert await both.new.get(key) == current.get(key, "NoSuchKey")

    async def slowly(size_bytes: int, operations: int) -> None:
        await trio.sleep(operations * 2.1)

    async with migration(devices=replicas, replicas=replicas) as both:
        await both.create(versioned=True)
        for key in keys * 4:
            await write(both.old, key, foreign)
        await both.start()
        async with trio.open_nursery() as nursery:
            for step in range(14):
                if step == 6:
                    nursery.start_soon(both.copy, slowly)
                key, action = chance.choice(keys), chance.random()
                if action < 0.2 or not model[key]:
                    await write(both.new, key)
                elif action < 0.8:
                    version, _ = model[key].pop(
                        chance.choice([0, chance.randrange(len(model[key]))])
                    )
                    await both.new.call("DeleteObject", key, VersionId=version)
                elif model[key][-1][1]:
                    await both.new.tag(key, "here", VersionId=model[key][-1][0])
                await check()
                await trio.sleep(1)
        assert (await both.run()).state is ImportState.COMPLETE
        await check()
        assert await both.differences() == []


@pytest.mark.parametrize("is_fetched", [False, True])
async def test_a_rule_for_noncurrent_versions_spares_the_current_one(both, is_fetched):
    await both.create(versioned=True)
    await both.old.put("key")
    await both.start()
    store = both.target.memory.store
    container = await store.container("AUTH_test", BUCKET)
    if is_fetched:
        await store.imports.fetch(container, "key", None, None)
    version = (await store.object(container, "key")).version_id
    with pytest.raises((ObjectMissingError, PreconditionFailedError)):
        await store.delete_version(container, "key", version, IfNoncurrent(lambda _: None))
    assert (await both.copy()).progress.tally.kept == 0
    assert await both.new.get("key") == b"data"
