"""The keeper and parts: what `due` says, and what only the sweep can find."""

from __future__ import annotations

from collections.abc import AsyncIterator
from unittest.mock import AsyncMock

import pytest
import trio

from storage.device.transaction import PARTS_GRACE_S
from storage.model.listing import Query
from storage.model.reserved import hidden_of, parts_of, uploads_of
from storage.proxy.multipart.completion import CompletedPart
from storage.proxy.multipart.uploads import Upload
from storage.reaper.due import settle_due
from storage.reaper.parts import PartSweeper
from tests.storage.memory_store import BytesBody
from tests.storage.proxy.multipart.multipart_env import ACCOUNT, BUCKET, PART, Env, multipart_env

AGE_S = 7200
WAIT_S = 1200
PARTS = (b"a" * 3000, b"b" * 10)


@pytest.fixture(params=[(1, 1), (3, 3), (4, 2)], ids=["1 of 1", "3 of 3", "2 of 4"])
async def env(request: pytest.FixtureRequest) -> AsyncIterator[Env]:
    devices, replicas = request.param
    async with multipart_env(devices=devices, replicas=replicas) as made:
        yield made


def later(env: Env, seconds: float) -> None:
    env.memory.world.clock.skipped_s += seconds


async def settle(env: Env) -> None:
    """Do what the keeper does with what is due."""
    replicas = [device.replica for device in env.memory.devices.values()]
    report = await settle_due(env.memory.world, env.store, replicas)
    assert report.postponed == 0


async def sweep(env: Env) -> int:
    """Go round all containers of all devices once, and collect the orphans after their wait."""
    indexes = {number: device.index for number, device in env.memory.devices.items()}
    sweeper = PartSweeper(env.memory.world, env.store, env.placement, indexes, AGE_S)
    removed = sum([await sweeper.run_once() for _ in range(4 * len(indexes) + 8)])
    later(env, WAIT_S)
    return removed + await sweeper.run_once()


async def fill(env: Env, key: str = "k") -> tuple[Upload, list[CompletedPart]]:
    upload = await env.begin(key)
    return upload, [await env.part(upload, number, data) for number, data in enumerate(PARTS, 1)]


async def complete(env: Env, key: str = "k") -> Upload:
    upload, done = await fill(env, key)
    await env.complete(upload, done)
    return upload


@pytest.mark.parametrize("end", ["deleted", "overwritten", "composed again"])
async def test_parts_go_some_time_after_their_object(env: Env, end: str) -> None:
    await complete(env)
    wanted: bytes | None = None
    if end == "deleted":
        await env.store.delete_object(env.bucket, "k")
    elif end == "overwritten":
        await env.store.put_object(env.bucket, "k", PART, BytesBody(b"plain"))
        wanted = b"plain"
    else:
        await complete(env)
        wanted = b"".join(PARTS)
    left = 4 if end == "composed again" else 2
    later(env, PARTS_GRACE_S - 60)
    await settle(env)
    assert len(await env.part_names()) == left
    later(env, 120)
    await settle(env)
    assert len(await env.part_names()) == left - 2
    assert await env.get("k") == wanted
    await settle(env)


async def test_a_reader_is_not_disturbed_by_a_deletion(env: Env) -> None:
    await complete(env)
    found = await env.store.get_object(env.bucket, "k")
    assert found is not None
    async with found[1] as payload:
        await env.store.delete_object(env.bucket, "k")
        await settle(env)
        data = b"".join([bytes(chunk) async for chunk in payload.read(0, 3010)])
    assert data == b"".join(PARTS)


async def test_the_sweep_leaves_what_is_needed(env: Env) -> None:
    await complete(env)
    await fill(env, "open")
    later(env, 10 * AGE_S)
    await settle(env)  # what completed is forgotten
    before = await env.part_names()
    assert await sweep(env) == 0
    assert await env.part_names() == before
    assert await env.get("k") == b"".join(PARTS)


async def test_the_sweep_finds_parts_without_an_upload(env: Env) -> None:
    upload, _ = await fill(env)
    await complete(env, "other")
    container = await env.store.container(ACCOUNT, uploads_of(env.bucket))
    assert container is not None
    await env.store.delete_object(container, upload.name)  # an abort that died
    assert await sweep(env) == 0  # it is too young
    later(env, AGE_S)
    assert await sweep(env) == 2
    assert len(await env.part_names()) == 2
    assert await env.get("other") == b"".join(PARTS)


async def test_the_sweep_finds_parts_that_a_completion_left_out(env: Env) -> None:
    upload, done = await fill(env)
    await env.complete(upload, done)
    parts = await env.store.container(ACCOUNT, parts_of(env.bucket))
    assert parts is not None
    late = f"k\0{upload.id}/00009/{'0' * 16}"  # of a sender that died
    await env.store.put_object(parts, late, PART, BytesBody(b"late"))
    later(env, AGE_S)
    assert await sweep(env) == 1
    assert await env.get("k") == b"".join(PARTS)


async def test_the_sweep_removes_what_a_deleted_bucket_left(env: Env) -> None:
    await fill(env)
    await env.store.delete_container(ACCOUNT, BUCKET)
    assert await sweep(env) == 3
    for name in hidden_of(env.bucket):
        assert await env.store.container(ACCOUNT, name) is None


@pytest.mark.parametrize("new_by_id", [False, True])
@pytest.mark.parametrize("old_by_id", [False, True])
async def test_the_sweep_removes_uploads_of_an_earlier_bucket(old_by_id, new_by_id):
    async with multipart_env(by_id=old_by_id) as env:
        await fill(env)
        await env.store.delete_container(ACCOUNT, BUCKET)
        await env.store.containers.create(ACCOUNT, BUCKET, {}, 0, names_by_id=new_by_id)
        env.bucket = await env.store.container(ACCOUNT, BUCKET)
        await env.begin("new")
        later(env, AGE_S)
        assert await sweep(env) == 3
        assert len(await env.upload_names()) == 1


async def test_the_sweep_goes_on_where_it_ended(env: Env, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("storage.reaper.parts.UPLOADS_PER_ROUND", 2)
    monkeypatch.setattr("storage.reaper.parts.CONTAINERS_PER_ROUND", 2)
    for number in range(7):
        await complete(env, f"k{number}")
        await env.store.delete_object(env.bucket, f"k{number}")
    later(env, AGE_S)
    indexes = {number: device.index for number, device in env.memory.devices.items()}
    sweeper = PartSweeper(env.memory.world, env.store, env.placement, indexes, AGE_S)
    rounds = []
    for _ in range(60):
        rounds.append(await sweeper.run_once())
        later(env, WAIT_S)
    assert sum(rounds) == 14
    assert max(rounds) == 4
    assert await env.part_names() == []


async def test_a_dead_account_leaves_nothing(env: Env) -> None:
    await complete(env)
    await env.store.delete_object(env.bucket, "k")
    await env.store.delete_container(ACCOUNT, BUCKET)
    await env.store.delete_account(ACCOUNT)
    await sweep(env)
    for name in hidden_of(env.bucket):
        container = await env.store.container(ACCOUNT, name)
        assert container is None or not await env.store.list_objects(container, Query())


async def test_the_parts_on_an_idle_device_are_not_swept_again(env: Env, monkeypatch) -> None:
    indexes = {number: device.index for number, device in env.memory.devices.items()}
    sweeper = PartSweeper(env.memory.world, env.store, env.placement, indexes, AGE_S, 10 * AGE_S)
    next_upload = AsyncMock(wraps=sweeper._parts.next_upload)
    monkeypatch.setattr(sweeper._parts, "next_upload", next_upload)

    async def reads_parts_after(seconds: float) -> bool:
        later(env, seconds)
        next_upload.reset_mock()
        for _ in range(4 * len(indexes) + 8):
            await sweeper.run_once()
        return next_upload.called

    for key in "ab":
        await complete(env, key)
        swept = [await reads_parts_after(ages * AGE_S) for ages in (0, 2, 2, 10, 2)]
        assert swept == [True, True, False, True, False]


async def test_an_interrupted_sweep_continues_and_is_repeated(env: Env, monkeypatch) -> None:
    for key in "ab":
        await complete(env, key)
    indexes = {number: device.index for number, device in env.memory.devices.items()}
    sweeper = PartSweeper(env.memory.world, env.store, env.placement, indexes, AGE_S, 100 * AGE_S)
    keys = []

    async def interrupt(_bucket, key, _upload_id):
        keys.append(key)
        async with trio.open_nursery() as nursery:  # it raises the cancellation in a group
            nursery.start_soon(trio.sleep_forever)
            scope.cancel()

    monkeypatch.setattr(sweeper._reclaimer, "find", interrupt)
    for _ in range(4):  # the device is idle in the later ones
        later(env, 2 * AGE_S)
        keys.clear()
        for _ in range(4 * len(indexes) + 8):
            with trio.CancelScope() as scope:
                await sweeper.run_once()
        assert set(keys) == {"a", "b"}
