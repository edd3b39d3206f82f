"""Policy moves while other keepers overtake the mover, and while devices change."""

from functools import partial

import pytest
import trio

from storage.duties.duty import free_duty
from storage.fleet.move_orders import Order, end_order, find_order, tell_state
from storage.ledger.ledger import Ledger
from storage.model.container import Move, Stage
from storage.model.errors import UnavailableError
from storage.model.mutation import TrashObject, WithdrawObject
from storage.placement.voters import Placement, Way
from storage.replica import reads
from storage.replicator.handoff_return import HandoffReturn
from storage.replicator.replicator import Replicator
from tests.storage.memory_store import build_ring
from tests.storage.pauses import paused
from tests.storage.proxy.moving_env import ACCOUNT, CONTAINER, PLAIN, moving
from tests.storage.reconstructor.reconstruction import Keeper

DATA = bytes(range(250)) * 8


def placement(env, devices, *change):
    """Return a placement that has all objects on the first devices, or as few as they need."""
    known, listings = env.store.policies, build_ring(len(env.memory.devices), 3)
    rings = {one.number: build_ring(max(devices, one.width), one.width) for one in known.all}
    return Placement(listings, listings, rings, known, *change)


async def put_on(env, is_wanted):
    """Store an object whose voters satisfy a condition, and return its name."""
    container, locate = await env.container(), env.store.records.writes.name
    name = next(n for n in map(str, range(99)) if is_wanted(locate(container, n).voters))
    await env.put(name, DATA)
    return name


async def hand_on(env):
    memory = env.memory
    for replica in memory.voters.replicas.values():
        duty = free_duty(memory.world.clock)
        await HandoffReturn(
            memory.placement, memory.voters.replicas, replica, duty, memory.store.collector
        ).run_once()


@pytest.mark.parametrize(
    ("step", "last"), [("_note_move", "one"), ("_carry", "three"), ("_remove", "three")]
)
async def test_an_overtaken_mover_changes_nothing(autojump_clock, step, last):
    async with moving() as env:
        await env.put("o", DATA)
        await env.order("two")
        slow = env.mover()
        async with paused(slow.run_once, slow, step):
            await env.move("two")
            await env.move(last)
        assert await env.get("o") == DATA
        assert env.store.policies.name_of((await env.container()).policy) == last


async def test_an_overtaken_mover_spares_a_new_container_of_the_same_name(autojump_clock):
    async with moving() as env:
        await env.order("two")
        slow = env.mover()
        async with paused(slow.run_once, slow, "_clear"):
            await env.move("two")
            await env.store.delete_container(ACCOUNT, CONTAINER)
            await env.store.create_container(ACCOUNT, CONTAINER, {})
            await env.put("o", DATA)
        assert await env.get("o") == DATA


async def test_an_overtaken_mover_leaves_the_next_order_alone(autojump_clock):
    async with moving() as env:
        await env.order("two")
        await tell_state(env.store, Order(ACCOUNT, CONTAINER, 1), "waits")
        await end_order(env.store, Order(ACCOUNT, CONTAINER, 1))
        assert await find_order(env.store, ACCOUNT, CONTAINER) == Order(ACCOUNT, CONTAINER, 2)


async def test_a_name_that_moves_to_a_device_that_was_scanned_is_carried(autojump_clock):
    async with moving(policy="one") as env:
        name = await put_on(env, lambda voters: 0 not in voters)
        await env.order("two")
        mover = env.mover()
        async with paused(mover.run_once, mover, "_visit", after=True):
            env.memory.placement.adopt(placement(env, 1))
            await hand_on(env)
        await mover.run_once()
        assert (await env.container()).move is None
        assert await env.get(name) == DATA


@pytest.mark.parametrize("policy", ["one", "two"], ids=["newcomer", "emptied"])
async def test_a_device_that_may_lack_names_does_not_stand_in_for_a_silent_one(
    autojump_clock, policy
):
    async with moving(policy=policy) as env:
        await env.store.containers.move(await env.container(), Move(Stage.SOON, 0))
        devices = env.memory.devices
        env.memory.placement.adopt(placement(env, 2))
        if policy == "one":
            env.memory.placement.adopt(placement(env, 2, placement(env, 1), Way(joined=1)))
        container = await env.container()
        devices[0].replica.is_filled = policy == "one"
        devices[1].replica.failed = "pulled"
        with pytest.raises(UnavailableError, match="is silent"):
            await env.mover()._carry(container)


async def test_a_move_ends_although_records_name_a_removed_device(autojump_clock):
    async with moving(devices=7, policy="coded") as env:
        name = await put_on(env, lambda voters: 6 in voters)
        env.memory.placement.adopt(placement(env, 6))
        await hand_on(env)
        await Keeper(env).sweep()
        await env.order("two")
        mover = env.mover()
        async with paused(mover.run_once, mover, "_clear"):
            del mover._replicas[6]
        assert (await env.container()).move is None
        assert await env.get(name) == DATA


async def test_a_late_copy_does_not_separate_an_amended_record_from_its_payload(autojump_clock):
    async with moving() as env:
        record = await env.put("o", DATA)
        await env.store.containers.move(await env.container(), Move(Stage.NOW, 2))
        container, migration = await env.container(), env.store.migration
        await migration.carry(container, "o")
        writes = env.store.records.writes
        old, new = writes.name(container, "o"), writes.target(container.moved, "o")
        amend = partial(env.store.amend_object, container, "o", lambda _: PLAIN)
        async with paused(amend, writes, "send"):
            await migration.copy(old, new, record, None, is_listed=False)
        await trio.sleep(1)
        assert await env.get("o") == DATA


async def test_the_old_records_of_a_moved_name_need_no_repair(autojump_clock):
    """Or a ring change would wait for the move to clear them, and the move for the ring change."""
    async with moving() as env:
        memory = env.memory
        name = env.store.records.writes.name(await env.container(), "o")
        replicas = [memory.voters.replicas[number] for number in name.voters]
        await env.put("o", DATA)
        await env.store.containers.move(await env.container(), Move(Stage.NOW, 2))
        await trio.sleep(1)
        (record,) = await replicas[0].read(reads.RECORDS, name.prefix)
        await env.store.migration.carry(await env.container(), "o")
        await trio.sleep(1)
        for replica in replicas[1:]:  # as if only the first had taken that write
            await replica.take([WithdrawObject(0, name.hash, record.write_id, record.changed)], 5)
        await trio.sleep(600)
        cluster = memory.world, env.store, memory.placement, memory.voters.replicas
        for replica in replicas:
            replicator = Replicator(*cluster, replica, free_duty(memory.world.clock), 1)
            assert (await replicator.run_once()).records_failed == 0
        assert await env.get("o") == DATA


async def test_a_step_that_fails_is_fenced_only_once(autojump_clock):
    async def record(stage):
        fenced.append(stage)

    async with moving() as env:
        fenced, env.at, mover = [], record, env.mover()
        await env.order("two")
        env.memory.devices[0].replica.failed = "pulled"
        for _ in range(3):
            await mover.run_once()
        assert (await env.container()).move.stage is Stage.DONE
        assert fenced == [Stage.SOON, Stage.NOW, Stage.DONE]


async def test_an_old_copy_that_is_removed_late_does_not_look_lost(autojump_clock, monkeypatch):
    async def take_late(group, *arguments):
        if any(isinstance(one, TrashObject) for one in group):
            await trio.sleep(1)
            lost.append((await Ledger(memory.placement, memory.voters.replicas).read()).lost)
        return await take(group, *arguments)

    async with moving(policy="coded") as env:
        memory, lost = env.memory, []
        await env.put("o", DATA)
        voter = env.store.records.writes.name(await env.container(), "o").voters[0]
        take = memory.devices[voter].replica.take
        monkeypatch.setattr(memory.devices[voter].replica, "take", take_late)
        await env.move("two")
        assert (lost, env.left_in("coded")) == ([0], [])
