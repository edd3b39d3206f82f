"""Reads that start together share their messages, and get the answers that they would get alone."""

from collections.abc import AsyncIterator
from typing import Any

import pytest
import trio
from trio.testing import MockClock, assert_no_checkpoints, wait_all_tasks_blocked

from atoll.cohort import is_alone, join
from atoll.concurrency import gather
from storage.proxy.agreement.batching import KEYS_MAX, PATIENCE_S, Batching
from storage.proxy.agreement.leases import LEASE_S
from storage.proxy.engine import Attributes
from storage.replica import reads
from storage.replica.interface import ReplicaFailedError
from tests.storage.memory_store import BytesBody, MemoryStore, memory_store
from tests.storage.rpc.replica_pair import replica_pair

NAMES = [f"o{number}" for number in range(6)]


async def put(memory: MemoryStore, name: str, data: bytes) -> None:
    container = await memory.store.container("a", "c")
    await memory.store.put_object(container, name, Attributes("", {}, {}), BytesBody(data))


@pytest.fixture
async def memory() -> AsyncIterator[MemoryStore]:
    async with memory_store(devices=3, replicas=3) as memory:
        await memory.store.create_container("a", "c", {})
        for name in NAMES:
            await put(memory, name, name.encode())
        yield memory


async def get_together(memory: MemoryStore, names: list[str]) -> dict[str, bytes]:
    container, bodies = await memory.store.container("a", "c"), {}

    async def get(name: str) -> None:
        if opened := await memory.store.get_object(container, name):
            async with opened[1] as payload:
                bodies[name] = payload.whole

    async with trio.open_nursery() as nursery:
        for name in names:
            nursery.start_soon(get, name)
    return bodies


def watch(memory: MemoryStore, refused: Any = None) -> list[Any]:
    """Record the reads of objects on all devices, and fail one kind."""
    seen = []
    for device in memory.devices.values():

        async def read(what: Any, *arguments: Any, usual: Any = device.replica.read) -> Any:
            if what is refused:
                raise ReplicaFailedError(0, "refused")
            if what is not reads.CONTAINER:
                seen.append(what)
            return await usual(what, *arguments)

        device.replica.read = read
    return seen


async def test_each_device_is_read_once(memory: MemoryStore) -> None:
    seen = watch(memory)
    assert await get_together(memory, [*NAMES, "absent"]) == {n: n.encode() for n in NAMES}
    assert seen == [reads.STANDINGS] * 3


async def test_reads_under_an_expired_lease_share_a_batch(
    memory: MemoryStore, autojump_clock: MockClock
) -> None:
    await trio.sleep(LEASE_S)
    seen = watch(memory)
    lookups = await gather(lambda name: memory.store.look_up("a", "c", name), NAMES * 2)
    assert [lookup.record.name for lookup in lookups] == NAMES * 2
    assert len(seen) < len(NAMES * 2)


async def test_a_lone_request_waits_for_no_batch() -> None:
    batching = Batching(lambda voters, keys: trio.sleep_forever())
    join(1, is_quiet=True)
    with assert_no_checkpoints():
        assert await batching.read((1, 2, 3), b"a") is None
    join(1)
    assert not is_alone()


async def test_the_tasks_of_a_lone_request_share_a_batch(memory: MemoryStore) -> None:
    seen = watch(memory)
    join(1, is_quiet=True)
    await get_together(memory, NAMES)
    assert seen == [reads.STANDINGS] * 3


async def test_names_of_a_failed_batch_are_read_alone(memory: MemoryStore) -> None:
    watch(memory, refused=reads.STANDINGS)
    assert await get_together(memory, NAMES) == {name: name.encode() for name in NAMES}


async def test_a_lagging_device_does_not_decide(
    memory: MemoryStore, autojump_clock: MockClock
) -> None:
    for number, device in memory.devices.items():
        device.replica.failed = "away"
        for name in NAMES[:3]:
            await put(memory, name, b"%d" % number)
        device.replica.failed = None
        expected = {name: name.encode() for name in NAMES} | dict.fromkeys(
            NAMES[:3], b"%d" % number
        )
        assert await get_together(memory, NAMES) == expected


async def test_no_read_joins_a_batch_under_way_or_waits_for_a_cancelled_one() -> None:
    scopes, leaders, sizes, answers = {}, [], [], []

    async def stall(voters: Any, keys: list[bytes]) -> Any:
        leaders.append(scopes[keys[0]])
        sizes.append(len(keys))
        await trio.sleep_forever()

    async def read(key: bytes) -> None:
        with trio.CancelScope() as scopes[key]:
            answers.append(await batching.read((1, 2, 3), key))

    batching = Batching(stall)
    async with trio.open_nursery() as nursery:
        for numbers in (range(KEYS_MAX + 2), range(100, 103)):
            for number in numbers:
                nursery.start_soon(read, bytes([number]))
            await wait_all_tasks_blocked()
        assert sorted(sizes) == [2, 3, KEYS_MAX]
        for scope in leaders:
            scope.cancel()
    assert answers == [None] * (KEYS_MAX + 2)


async def test_names_of_a_batch_that_hangs_are_read_alone(autojump_clock: MockClock) -> None:
    """If one voter hangs and another is too old for batches, only single reads get a majority."""
    batching, answers = Batching(lambda voters, keys: trio.sleep_forever()), []

    async def read(key: bytes) -> None:
        answers.append(await batching.read((1, 2, 3), key))

    with trio.fail_after(2 * PATIENCE_S):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(read, b"a")
            nursery.start_soon(read, b"b")
    assert answers == [None, None]


async def test_an_older_node_gets_no_batch(autojump_clock: MockClock) -> None:
    async with replica_pair() as seen:
        await seen.remote.read(reads.NEWEST, b"prefix")
        assert await seen.remote.read(reads.STANDINGS, [], 0) == []
        link = seen.pair.peer._small
        link.hello = link.hello._replace(features=frozenset())
        with pytest.raises(ReplicaFailedError, match="does not offer standings"):
            await seen.remote.read(reads.STANDINGS, [], 0)
        assert seen.remote.is_reachable
