"""Accounts, uploads, parts and tier objects are not deleted on outdated or partial evidence."""

from contextlib import suppress
from functools import partial

import pytest
import trio

from atoll.world import wall_s
from atoll.world.simulated import SimulatedClock
from storage.model.errors import OutcomeUnknownError, UnavailableError
from storage.model.reserved import uploads_of
from storage.model.timestamp import HybridClock, process_id
from storage.proxy.engine import Attributes, Versioning
from storage.proxy.multipart.errors import NoSuchUploadError
from storage.proxy.settings import EngineSettings
from storage.proxy.store import Store
from storage.reaper.parts import PartSweeper
from storage.reaper.reaper import reap
from tests.storage.memory_store import memory_store
from tests.storage.pauses import paused
from tests.storage.proxy.moving_env import ACCOUNT, CONTAINER, Moving
from tests.storage.proxy.multipart.multipart_env import BUCKET, multipart_env
from tests.storage.proxy.test_transitions import COLD, POLICIES, sweep
from tests.storage.wrong_clocks import DAY_S, jump


@pytest.fixture
async def env():
    async with memory_store(devices=3, replicas=3, policies=POLICIES) as memory:
        await memory.store.create_container(ACCOUNT, CONTAINER, {})
        yield Moving(memory)


async def create_again(env):
    await env.store.create_container(ACCOUNT, CONTAINER, {})
    await env.put("o", b"new")


async def test_a_device_that_missed_an_accounts_return_does_not_reap_it(autojump_clock, env):
    await env.store.delete_account(ACCOUNT)
    await trio.sleep(1)
    lagging = env.memory.devices[0]
    lagging.replica.failed = "pulled"
    await create_again(env)
    lagging.replica.failed = None
    await reap(env.store, [lagging.index])
    assert await env.get("o") == b"new"


@pytest.mark.parametrize("step", ["container", "list_objects", "delete_object"])
async def test_a_slow_reaper_spares_what_a_new_account_stores(autojump_clock, env, step):
    await env.put("o", b"old")
    await env.store.delete_account(ACCOUNT)
    await trio.sleep(1)
    async with paused(partial(reap, env.store, [env.memory.devices[0].index]), env.store, step):
        await create_again(env)
    assert await env.get("o") == b"new"


async def test_a_slow_reaper_spares_an_empty_container_that_was_created_again(autojump_clock, env):
    await env.store.delete_account(ACCOUNT)
    await trio.sleep(1)
    reaper = partial(reap, env.store, [env.memory.devices[0].index])
    async with paused(reaper, env.store, "delete_container"):
        await env.store.create_container(ACCOUNT, CONTAINER, {})
    assert await env.store.container(ACCOUNT, CONTAINER)


async def test_a_slow_transition_does_not_point_to_a_swept_tier_object(autojump_clock, env):
    record, transitions = await env.put("o", b"data"), env.store.transitions

    async def move():
        with suppress(UnavailableError):
            await transitions.move(await env.container(), record, "GLACIER", COLD)

    async with paused(move, transitions, "_copy", after=True):
        await sweep(env.memory)
    assert await env.get("o") == b"data"


async def test_a_slow_sweeper_spares_the_uploads_of_a_new_bucket(autojump_clock):
    async with multipart_env(by_id=False) as env:
        await env.begin("old")
        sweeper = PartSweeper(env.memory.world, env.store, env.placement, {}, 0)
        uploads = await env.store.container(ACCOUNT, uploads_of(env.bucket))
        async with paused(partial(sweeper._sweep, uploads), env.store, "list_objects"):
            await env.store.delete_container(ACCOUNT, BUCKET)
            await env.store.create_container(ACCOUNT, BUCKET, {})
            env.bucket = await env.store.container(ACCOUNT, BUCKET)
            upload = await env.begin("new")
        assert upload.name in await env.upload_names()


@pytest.mark.parametrize("versioned", [Versioning.OFF, Versioning.ENABLED])
async def test_an_abort_spares_the_parts_of_an_object_that_is_not_listed_yet(
    autojump_clock, versioned
):
    async with multipart_env() as env:
        upload, writes = await env.begin("o"), env.store.records.writes
        parts, send = [await env.part(upload, 1, b"data")], writes.send

        async def lose_rows(target, requests, *arguments, **options):
            if target.container.name != BUCKET:
                return await send(target, requests, *arguments, **options)
            await env.memory.devices[0].replica.commit([requests[0]], 5)
            raise OutcomeUnknownError("the record is stored, but its rows are not")

        writes.send = lose_rows
        with pytest.raises(OutcomeUnknownError):
            await env.complete(upload, parts, versioned=versioned)
        with suppress(NoSuchUploadError):
            await env.multipart.abort(env.bucket, "o", upload.id)
        assert await env.get("o") == b"data"


async def test_a_reaper_with_a_fast_clock_spares_what_a_new_account_stores(autojump_clock, env):
    await env.put("o", b"old")
    await env.store.delete_account(ACCOUNT)
    await trio.sleep(1)
    memory, fast = env.memory, SimulatedClock()
    jump(fast, DAY_S)
    clock = HybridClock(fast, process_id(1, 0, 0))
    store = Store(
        memory.world, clock, memory.hasher, memory.placement, memory.voters, EngineSettings()
    )
    async with paused(partial(reap, store, [memory.devices[0].index]), store, "delete_object"):
        await create_again(env)
        jump(memory.world.clock, DAY_S)  # so that the devices accept its tombstone
    assert await env.get("o") == b"new"


async def test_a_jump_of_the_clock_spares_the_tier_object_of_a_running_transition(
    autojump_clock, env
):
    record, memory = await env.put("o", b"data"), env.memory
    move = partial(env.store.transitions.move, await env.container(), record, "GLACIER", COLD)
    indexes = {number: device.index for number, device in memory.devices.items()}
    sweeper = PartSweeper(memory.world, env.store, memory.placement, indexes, 0)
    async with paused(move, env.store._amendments, "rewrite"):
        jump(memory.world.clock, DAY_S)
        for _ in range(8):
            await sweeper.run_once()
    assert await env.get("o") == b"data"


async def test_a_jump_of_the_clock_spares_parts_that_have_no_upload_yet(autojump_clock):
    """An import stores its parts that way."""
    async with multipart_env() as env:
        upload, memory = await env.begin("o"), env.memory
        await env.part(upload, 1, b"data")
        await env.store.delete_object(
            await env.store.container(ACCOUNT, uploads_of(env.bucket)), upload.name
        )
        indexes = {number: device.index for number, device in memory.devices.items()}
        sweeper = PartSweeper(memory.world, env.store, env.placement, indexes, 7200)
        jump(memory.world.clock, DAY_S)
        assert sum([await sweeper.run_once() for _ in range(20)]) == 0
        await trio.sleep(7201)
        assert sum([await sweeper.run_once() for _ in range(20)]) == 0
        await trio.sleep(1201)
        assert await sweeper.run_once() == 1


async def test_an_abort_waits_for_a_running_completion_after_a_jump_of_the_clock(autojump_clock):
    async with multipart_env() as env:
        upload = await env.begin("o")
        parts = [await env.part(upload, 1, b"data")]
        async with paused(partial(env.complete, upload, parts), env.store, "put_composite"):
            jump(env.memory.world.clock, DAY_S)
            with trio.move_on_after(5):
                await env.multipart.abort(env.bucket, "o", upload.id)
        assert await env.get("o") == b"data"


async def test_a_node_that_hears_no_other_spares_the_parts_of_what_it_takes_for_expired(
    autojump_clock,
):
    async with multipart_env() as env:
        memory, clock = env.memory, env.memory.world.clock
        expiry = {"x-delete-at": str(int(wall_s(clock)) + DAY_S)}
        upload = await env.multipart.create(env.bucket, "o", Attributes("", {}, expiry))
        await env.complete(upload, [await env.part(upload, 1, b"data")])
        indexes = {number: device.index for number, device in memory.devices.items()}
        sweeper = PartSweeper(memory.world, env.store, env.placement, indexes, 7200)
        env.store.time._peers = lambda: [None]
        jump(clock, 2 * DAY_S)
        await trio.sleep(7201)
        for _ in range(20):
            await sweeper.run_once()
            await trio.sleep(1201)
        jump(clock, -2 * DAY_S)
        assert await env.get("o") == b"data"
