"""Reads follow the measured latencies: around a slow device, and back when it has recovered."""

import random
from collections import Counter
from contextlib import asynccontextmanager
from statistics import median

import pytest
import trio

from storage.model.latency import FRESH_S
from storage.model.listing import Query
from storage.proxy.agreement.voters import Voters
from storage.proxy.engine import Attributes
from tests.storage.memory_store import BytesBody, memory_store

PLAIN = Attributes("text/plain", {}, {})
SIZE_BYTES = 1_100_000
DATA = random.Random(1).randbytes(SIZE_BYTES)
FAST_S = 0.002


class Network:
    """Counts and delays the requests to each device."""

    def __init__(self, usual_s=lambda: FAST_S):
        self.usual_s = usual_s
        self.extra_s = Counter()
        self.requests = Counter()

    async def travel(self, number):
        self.requests[number] += 1
        await trio.sleep(self.usual_s() + self.extra_s[number])


class Remote:
    """A replica, or one of its open payloads, whose reads cross the network."""

    is_local, is_reachable, has_mail = False, True, False

    def __init__(self, network, number, inner=None):
        self._network, self.number, self._inner = network, number, inner

    def __getattr__(self, name):
        async def call(*arguments):
            await self._network.travel(self.number)
            answer = await method(*arguments)
            return Remote(self._network, self.number, answer) if "open" in name else answer

        method = getattr(self._inner, name)
        return call if name.startswith(("read", "open")) else method


@asynccontextmanager
async def cluster(policy, network):
    async with memory_store(devices=4, replicas=3, policies=[policy]) as memory:
        await memory.store.create_container("a", "c", {})
        container = await memory.store.container("a", "c")
        await memory.store.put_object(container, "o", PLAIN, BytesBody(DATA))
        for number, device in memory.devices.items():
            memory.voters.replicas[number] = Remote(network, number, device.replica)
        yield memory, container


async def get(store, container, stop=SIZE_BYTES):
    async with (await store.get_object(container, "o"))[1] as payload:
        assert b"".join([bytes(one) async for one in payload.read(0, stop)]) == DATA[:stop]


async def get_range(store, container):
    await get(store, container, 100)


async def listing(store, container):
    assert len(await store.list_objects(container, Query())) == 1


async def durations(count, read, *arguments):
    found = []
    for _ in range(count):
        began_s = trio.current_time()
        await read(*arguments)
        found.append(trio.current_time() - began_s)
    return found


@pytest.mark.slow
@pytest.mark.parametrize(
    ("policy", "read"), [("3", listing), ("3", get), ("ec:2+2", get), ("ec:2+2", get_range)]
)
async def test_a_slow_device_is_avoided_until_it_recovers(autojump_clock, policy, read):
    async with cluster(policy, network := Network()) as (memory, container):
        healthy_s = median(await durations(10, read, memory.store, container))
        assert memory.voters.latencies.hedged_reads == 0
        [(busiest, requests)] = network.requests.most_common(1)
        network.extra_s[busiest] = 0.25
        impaired = await durations(50, read, memory.store, container)
        assert median(impaired) < 1.3 * healthy_s
        assert max(impaired) < 0.1
        assert max(impaired[-15:]) < 3 * healthy_s

        network.extra_s.clear()
        network.requests.clear()
        await trio.sleep(FRESH_S)
        await durations(10, read, memory.store, container)
        assert network.requests[busiest] >= 0.9 * requests


@pytest.mark.slow
@pytest.mark.parametrize("clients", [1, 20])
@pytest.mark.parametrize("spread", [0.3, 1.5])
async def test_equal_devices_get_at_most_five_percent_more_requests(
    autojump_clock, spread, clients
):
    draw = random.Random(0)
    network = Network(lambda: FAST_S * draw.lognormvariate(0, spread))
    voters = Voters({number: Remote(network, number) for number in range(3)}, 1.0)
    async with trio.open_nursery() as nursery:
        for _ in range(clients):
            read = voters.read, range(3), lambda replica: network.travel(replica.number)
            nursery.start_soon(durations, 1000 // clients, *read)
    assert 2000 <= network.requests.total() <= 2100


@pytest.mark.slow
@pytest.mark.parametrize("policy", ["3", "ec:2+2"])
async def test_payloads_cost_at_most_five_percent_more_requests(autojump_clock, policy):
    async with cluster(policy, network := Network()) as (memory, container):
        await get(memory.store, container)
        needed, draw = network.requests.total(), random.Random(0)
        network.usual_s = lambda: FAST_S * draw.lognormvariate(0, 1)
        await durations(149, get, memory.store, container)
        assert network.requests.total() <= 1.05 * 150 * needed


@pytest.mark.slow
async def test_a_lossy_link_does_not_show_in_the_99th_percentile(autojump_clock):
    network, draw = Network(), random.Random(0)
    voters = Voters({number: Remote(network, number) for number in range(3)}, 1.0)

    async def ask(replica):
        network.extra_s[0] = 0.2 * (draw.random() < 0.1)
        await network.travel(replica.number)

    assert sorted(await durations(1000, voters.read, range(3), ask))[990] < 3 * FAST_S


@pytest.mark.parametrize("policy", ["3", "ec:2+2"])
async def test_a_late_device_finishes_the_download_of_a_deleted_object(autojump_clock, policy):
    async with cluster(policy, network := Network()) as (memory, container):
        async with (await memory.store.get_object(container, "o"))[1] as payload:
            for path in [one for one in memory.disk.files if "payload" in one.parts]:
                memory.disk.unlink(path)
            network.usual_s = lambda: 0.5
            assert b"".join([bytes(one) async for one in payload.read(0, len(DATA))]) == DATA
        assert memory.voters.latencies.payloads.hedges


async def test_replicas_that_differ_are_reconciled_without_the_slow_one(autojump_clock):
    async with cluster("3", network := Network()) as (memory, container):
        slow, lagging, _ = memory.placement.object(0, memory.hasher("a", "c", "o"))
        network.extra_s[slow] = 0.2
        await durations(5, memory.store.object, container, "o")
        memory.devices[lagging].replica.failed = "for one write"
        await memory.store.put_object(container, "o", PLAIN, BytesBody(b"new"))
        memory.devices[lagging].replica.failed = None
        with trio.fail_after(0.1):
            assert (await memory.store.object(container, "o")).size_bytes == 3
