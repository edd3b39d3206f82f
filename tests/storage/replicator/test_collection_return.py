"""A device that is no voter of a container any more forgets it, once the others have it all."""

from __future__ import annotations

from functools import partial

import pytest
import trio

import storage.container.server
from storage.duties.duty import free_duty
from storage.model.container import ContainerRecord
from storage.model.listing import Query
from storage.model.mutation import DropCollection, Mutation, PutContainer, PutRow, WithdrawRow
from storage.model.shards import Shard, ShardMap, with_map
from storage.model.sums import TABLE, Sum, read_sum
from storage.model.version_rows import VersionQuery
from storage.placement.epochs import Epochs
from storage.placement.voters import Placement
from storage.proxy.engine import Attributes, Versioning
from storage.replica import reads
from storage.replica.interface import ReadNotOfferedError, ReplicaFailedError
from storage.replicator import collection_return
from storage.replicator.collection_return import CollectionReturn
from storage.replicator.losses import record_loss
from storage.writer.recount import count_sums
from tests.storage.duties.test_failing_items import broken, failed_items
from tests.storage.memory_store import BytesBody, MemoryStore, build_ring, memory_store
from tests.storage.pauses import paused
from tests.storage.proxy.moving_env import ACCOUNT, CONTAINER, moving

PLAIN = Attributes("text/plain", {}, {})
NAMES = [f"o{number}" for number in range(8)]


async def container_of(env: MemoryStore) -> ContainerRecord:
    found = await env.store.container("a", "c")
    assert found is not None
    return found


async def fill(env: MemoryStore) -> None:
    """Make a container with versions on all four devices, a deletion among them."""
    await env.store.create_container("a", "c", {})
    container = await container_of(env)
    for name in NAMES:
        for versioned in (Versioning.OFF, Versioning.ENABLED):
            body = BytesBody(name.encode())
            await env.store.put_object(container, name, PLAIN, body, versioned=versioned)
    await env.store.delete_version(container, NAMES[0], b"null")


def leave(env: MemoryStore) -> int:
    """Have three devices vote instead of four; return which one left."""
    ring = build_ring(4, 3)
    objects = {0: build_ring(4, 4)}
    env.placement.adopt(Placement(ring, ring, objects, env.placement.known))
    voters = env.placement.container(env.hasher("a", "c"))
    (left,) = env.devices.keys() - set(voters)
    return left


async def forget(env: MemoryStore, number: int) -> int:
    replicas = {one: device.replica for one, device in env.devices.items()}
    duty, local = free_duty(env.world.clock), env.devices[number].replica
    return await CollectionReturn(
        env.store, env.placement, replicas, local, duty, Epochs()
    ).run_once()


def rows_on(env: MemoryStore, number: int, container: ContainerRecord) -> int:
    with env.devices[number].index.snapshot() as snapshot:
        return sum(bytes(key).startswith(container.id) for key, _ in snapshot.scan("rows", b""))


def check_sums(env: MemoryStore) -> None:
    """See that what a device says of its ranges is what it has."""
    for device in env.devices.values():
        with device.index.snapshot() as snapshot:
            counted = count_sums(snapshot)
            for key, _ in snapshot.scan(TABLE, b""):
                assert read_sum(snapshot, bytes(key)) == counted.get(bytes(key), Sum())


async def test_a_device_that_left_forgets_what_it_had(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(storage.container.server, "DROPPED_ROWS_MAX", 3)
    async with memory_store(devices=4, replicas=4) as env:
        await fill(env)
        container, left = await container_of(env), leave(env)
        counters = await env.store.counters(container)
        versions = await env.store.list_versions(container, VersionQuery())
        for number in env.devices:
            await forget(env, number)
            assert (rows_on(env, number, container) == 0) is (number == left)
        assert await env.devices[left].replica.read(reads.CONTAINER, env.hasher("a", "c")) is None
        assert await env.store.counters(container) == counters
        assert await env.store.list_versions(container, VersionQuery()) == versions
        check_sums(env)


async def test_an_unfilled_device_drops_what_it_is_about_to_vote_on(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """It may have been restored from an old copy, and a ring change waits for it."""
    async with memory_store(devices=4, replicas=4) as env:
        await fill(env)
        container, left = await container_of(env), leave(env)
        monkeypatch.setattr(collection_return, "awaited_ranges", collection_return.foreign_ranges)
        local, duty = env.devices[left].replica, free_duty(env.world.clock)
        local.is_filled = False
        replicas = env.voters.replicas
        await CollectionReturn(
            env.store, env.placement, replicas, local, duty, Epochs()
        ).drop_awaited()
        assert rows_on(env, left, container) == 0


async def test_nothing_is_forgotten_that_a_voter_lacks() -> None:
    async with memory_store(devices=4, replicas=4) as env:
        await fill(env)
        container, left = await container_of(env), leave(env)
        behind = env.placement.container(env.hasher("a", "c"))[0]
        env.devices[behind].replica.failed = "it is away"
        assert await forget(env, left) == 0
        await env.store.put_object(container, "later", PLAIN, BytesBody(b"x"))
        assert rows_on(env, left, container) > 0
        env.devices[behind].replica.failed = None
        await forget(env, left)
        assert rows_on(env, left, container) == 0
        listed = [one.name for one in await env.store.list_objects(container, Query())]
        assert listed == ["later", *NAMES]


async def test_a_row_that_only_the_one_who_left_has_is_listed_first() -> None:
    async with memory_store(devices=4, replicas=4) as env:
        await fill(env)
        container, left = await container_of(env), leave(env)
        name_hash = env.hasher("a", "c")
        row = await env.devices[left].replica.read(reads.ROW, container.id, NAMES[1])
        assert row is not None
        asks: list[Mutation] = [
            WithdrawRow(env.hasher("a"), name_hash, container.id, NAMES[1], row.timestamp)
        ]
        for number in env.placement.container(name_hash):
            await env.devices[number].replica.commit(asks, 1)
        assert len(await env.store.list_objects(container, Query())) == len(NAMES) - 1
        await forget(env, left)
        assert len(await env.store.list_objects(container, Query())) == len(NAMES)
        assert rows_on(env, left, container) > 0
        await forget(env, left)
        assert rows_on(env, left, container) == 0


async def test_a_former_voter_that_missed_a_move_does_not_unlist_an_object(autojump_clock):
    """Its own record of the container names the old policy, which no longer has the object."""
    async with moving() as env:
        memory, container = env.memory, await env.container()
        await env.put("o", b"acknowledged")
        owner = memory.hasher(ACCOUNT), memory.hasher(ACCOUNT, CONTAINER)
        voters = memory.placement.container(owner[1])
        left = min(memory.devices.keys() - set(voters))
        await env.move("two")
        row = await memory.devices[voters[0]].replica.read(reads.ROW, container.id, "o")
        replica, newer = memory.devices[left].replica, row._replace(timestamp=memory.clock.now())
        await replica.take([PutContainer(*owner, container, is_decided=True)], 5.0)
        await replica.take([PutRow(*owner, container.id, "o", newer)], 5.0)  # never acknowledged
        assert rows_on(memory, left, container)
        for _ in range(2):
            await forget(memory, left)
            assert await env.names() == ["o"]
        assert rows_on(memory, left, container) == 0


@pytest.fixture
async def former(autojump_clock):
    """A store whose device `left` has lost its vote on `container`."""
    async with memory_store(devices=4, replicas=4) as env:
        await env.store.create_container("a", "c", {})
        env.container = await container_of(env)
        await env.store.put_object(env.container, "o", PLAIN, BytesBody(b"x"))
        await trio.sleep(1)
        env.left = leave(env)
        env.voter = env.devices[env.placement.container(env.hasher("a", "c"))[-1]].replica
        yield env


async def is_kept(env):
    await forget(env, env.left)
    return rows_on(env, env.left, env.container) > 0


@pytest.mark.parametrize("is_missing", [False, True], ids=["outdated", "missing"])
async def test_a_container_stays_until_every_voter_has_its_record(
    former, is_missing, autojump_clock
):
    owner = former.hasher("a"), former.hasher("a", "c")
    newer = former.container._replace(changed=former.clock.now())
    put = PutContainer(*owner, newer, is_decided=True)
    for replica in set(former.voters.replicas.values()) - {former.voter}:
        await replica.take([put], 5)
    if is_missing:
        await former.voter.take([DropCollection(owner[1], former.container.latest)], 5)
    assert await is_kept(former)
    await former.voter.take([put], 5)
    await forget(former, former.left)  # repairs the voter's rows
    await trio.sleep(1)
    assert not await is_kept(former)
    assert rows_on(former, former.voter.number, former.container) == 1


async def test_a_container_that_another_pass_has_dropped_is_skipped(former, autojump_clock):
    async def slow_pass():
        assert await forget(former, former.left) == 0

    async with paused(slow_pass, CollectionReturn, "_return"):
        assert not await is_kept(former)


async def test_a_device_that_fails_before_the_deletion_ends_its_pass(former, autojump_clock):
    async def failing_pass():
        with pytest.raises(ReplicaFailedError, match="pulled"):
            await forget(former, former.left)

    local = former.devices[former.left].replica
    async with paused(failing_pass, local, "take"):
        local.failed = "pulled"
    local.failed = None
    assert not await is_kept(former)


async def test_a_container_stays_if_its_check_fails_unexpectedly(former, autojump_clock):
    former.voter.read = broken
    items = await failed_items(former, lambda: forget(former, former.left))
    assert former.hasher("a", "c").hex() in items
    assert rows_on(former, former.left, former.container) == 1


async def test_a_container_that_changes_after_the_comparison_stays(autojump_clock):
    async def drop():
        assert await forget(env, left) == 0

    async with memory_store(devices=4, replicas=4) as env:
        await fill(env)
        container, left = await container_of(env), leave(env)
        local, rows = env.devices[left].replica, rows_on(env, left, container)
        async with paused(drop, local, "take"):
            changed = container._replace(changed=env.clock.now())
            await local.take([PutContainer(env.hasher("a"), env.hasher("a", "c"), changed)], 5)
        assert rows_on(env, left, container) == rows > 0


async def read_without_losses(replica, what, *arguments):
    if what is reads.ACCEPTED_LOSS:
        raise ReadNotOfferedError(replica.number, "0.4.0")
    return await type(replica).read(replica, what, *arguments)


@pytest.mark.parametrize(
    "doubt", ["", "silent", "unfilled", "accepted loss", "edited rings", "older release"]
)
@pytest.mark.parametrize("write", ["creation", "update"])
async def test_a_failed_write_goes_unless_voters_may_have_lost_it(
    former, write, doubt, autojump_clock
):
    owner, local = (
        (former.hasher("a"), former.hasher("a", "c")),
        former.devices[former.left].replica,
    )
    if write == "creation":
        for replica in former.voters.replicas.values():
            await replica.take([DropCollection(owner[1], former.container.latest)], 5)
    failed = former.container._replace(changed=former.clock.now())
    await local.take([PutContainer(*owner, failed)], 5)
    former.placement.epoch = 0 if doubt == "edited rings" else 1
    if doubt == "accepted loss":
        await record_loss(former.store, former.voter)
    if doubt == "older release":
        former.voter.read = partial(read_without_losses, former.voter)
    former.voter.is_filled = doubt != "unfilled"
    former.voter.failed = "pulled" if doubt == "silent" else None
    await forget(former, former.left)
    assert await local.read(reads.CONTAINER, owner[1]) == (failed if doubt else None)


async def test_the_last_copy_of_a_listing_with_rows_stays(former, autojump_clock):
    name_hash, former.placement.epoch = former.hasher("a", "c"), 1
    for number in former.placement.container(name_hash):
        drop = DropCollection(name_hash, former.container.latest)
        await former.devices[number].replica.take([drop], 5)
    assert await is_kept(former)


async def test_the_last_copy_of_a_shard_map_stays(autojump_clock):
    """A bucket that was split has no rows of its own, and so looks like a failed creation."""
    async with memory_store(devices=4, replicas=4) as env:
        await env.store.create_container("a", "c", {})
        owner, container = (env.hasher("a"), env.hasher("a", "c")), await container_of(env)
        shards = ShardMap((Shard(b"", 1), Shard(b"m", 2)), next_number=3)
        root = with_map(container, shards, env.clock.now())
        await trio.sleep(1)
        left, env.placement.epoch = leave(env), 1
        local = env.devices[left].replica
        await local.take([PutContainer(*owner, root, is_decided=True)], 5)
        for number in env.placement.container(owner[1]):
            await env.devices[number].replica.take([DropCollection(owner[1], container.latest)], 5)
        await forget(env, left)
        assert await local.read(reads.CONTAINER, owner[1]) == root
