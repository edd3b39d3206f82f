"""Reads follow the measured latencies: around a slow device, and back when it has recovered."""

import random
from collections import Counter
from contextlib import asynccontextmanager
from statistics import median

import pytest
import trio

from storage.model.latency import FRESH_S, Meter
from storage.model.listing import Query
from storage.proxy.agreement.request_scope import RequestScope, request_scope
from storage.proxy.agreement.voters import OPTIONAL_S_MAX, Voters
from storage.proxy.engine import Attributes
from storage.replica import reads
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
async def cluster(policy, network, devices=4):
    async with memory_store(devices=devices, replicas=3, policies=[policy]) as memory:
        await memory.store.create_container("a", "c", {})
        container = await memory.store.container("a", "c")
        await memory.store.put_object(container, "o", PLAIN, BytesBody(DATA))
        for number, device in memory.devices.items():
            memory.voters.replicas[number] = Remote(network, number, device.replica)
        yield memory, container


async def get(store, container, stop=SIZE_BYTES):
    request_scope.set(RequestScope())  # background work would also renew the container's lease
    async with (await store.get_object(container, "o"))[1] as payload:
        assert b"".join([bytes(one) async for one in payload.read(0, stop)]) == DATA[:stop]


async def get_range(store, container):
    await get(store, container, 100)


async def head(store, container):
    request_scope.set(RequestScope())
    assert (await store.object(container, "o")).size_bytes == SIZE_BYTES


async def listing(store, container):
    assert len(await store.list_objects(container, Query())) == 1


async def account_summary(store, _):
    assert (await store.accounts.summary("a"))[1].objects == 1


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
@pytest.mark.parametrize("stalled_count", [1, 3], ids=["hedged", "awaited"])
@pytest.mark.parametrize(("policy", "read"), [("3", head), ("3", get), ("ec:2+2", get_range)])
async def test_devices_are_used_soon_after_a_stall(autojump_clock, policy, read, stalled_count):
    async def travel(number):
        await trio.sleep_until(resumes_s if number in stalled else 0)
        await Network.travel(network, number)

    async def keep_reading():
        while trio.current_time() < resumes_s:
            await read(memory.store, container)
            await trio.sleep(0.05)

    async with cluster(policy, network := Network()) as (memory, container):
        for _ in range(2):  # the first reads try all devices
            network.requests.clear()
            await durations(10, read, memory.store, container)
        usual = network.requests.copy()
        stalled = sorted(memory.devices, key=lambda one: -usual[one])[:stalled_count]
        network.travel, resumes_s = travel, trio.current_time() + 0.7
        async with trio.open_nursery() as nursery:
            for _ in range(8):
                nursery.start_soon(keep_reading)
        await trio.sleep_until(resumes_s + 1)
        network.requests.clear()
        await durations(10, read, memory.store, container)
        assert all(network.requests[one] >= 0.8 * count for one, count in usual.items())


@pytest.mark.sample(clients=[20])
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


@pytest.mark.sample(policy=["ec:2+2"])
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


@pytest.mark.parametrize("policy", ["3", "ec:2+2"])
@pytest.mark.parametrize("read", [get, listing, account_summary])
async def test_reads_succeed_when_all_devices_become_slow(autojump_clock, policy, read):
    async with cluster(policy, network := Network()) as (memory, container):
        await durations(4, get, memory.store, container)
        network.usual_s = lambda: 2.0
        with trio.fail_after(40):  # the longest needs 13 to 15 round trips, depending on the hedges
            await read(memory.store, container)


async def test_fragments_that_are_late_together_count_as_one_hedge(autojump_clock):
    async with cluster("ec:3+4", network := Network(), devices=7) as (memory, container):
        for number in memory.placement.fragments(0, memory.hasher("a", "c", "o"))[:4]:
            network.extra_s[number] = 3600
        hung, network.extra_s = network.extra_s, Counter()
        _, opening = await memory.store.get_object(container, "o")
        network.extra_s = hung
        with trio.fail_after(5):
            async with opening:
                pass


async def test_a_silent_voter_that_no_majority_needs_is_remembered(autojump_clock):
    network = Network(lambda: 0.0001)
    network.extra_s[2] = 3600
    voters = Voters({number: Remote(network, number) for number in range(3)}, 1.0)

    async def ask(replica):
        await network.travel(replica.number)
        return replica.number

    _, *later_s = await durations(5, lambda: voters.read(range(3), ask, skips_slow=True))
    assert max(later_s) < FAST_S


async def put_without(memory, container, number, name):
    memory.devices[number].replica.failed = "for one write"
    await memory.store.put_object(container, name, PLAIN, BytesBody(b"new"))
    memory.devices[number].replica.failed = None


@pytest.mark.parametrize("slow", [(0,), (1,), (2,), (0, 1), (0, 1, 2)])
async def test_merged_pages_wait_only_for_a_majority(autojump_clock, monkeypatch, slow):
    async def read(remote, what, *arguments):
        await trio.sleep(5 if what is reads.PAGE and remote.number in slow else FAST_S)
        return await remote._inner.read(what, *arguments)

    async def list_all():
        entries = await memory.store.list_objects(container, Query())
        assert [one.name for one in entries] == ["0", "1", "2", "o"]

    async with cluster("3", Network(), devices=3) as (memory, container):
        for number in range(3):
            await put_without(memory, container, number, str(number))
        monkeypatch.setattr(Remote, "read", read, raising=False)
        first_s, *later_s = await durations(3, list_all)
        assert len(slow) > 1 or (first_s < 2 and max(later_s) < 0.05)


async def test_an_account_is_read_without_a_slow_device_unless_it_is_needed(autojump_clock):
    async def count():
        return (await memory.store.accounts.summary("a"))[1].objects

    async with cluster("3", network := Network(), devices=3) as (memory, container):
        network.extra_s[0] = 5
        with trio.fail_after(3 * OPTIONAL_S_MAX):
            assert await count() == 1
        assert max(await durations(3, count)) < 0.05

        await put_without(memory, container, 2, "p")
        memory.devices[1].replica.failed = "only the slow device knows of the write"
        assert await count() == 2


@pytest.mark.parametrize("probe_s", [0.002, 0.05])
@pytest.mark.parametrize("local", [1, 2], ids=["data", "parity"])
async def test_a_fast_local_fragment_causes_no_decoding(
    autojump_clock, monkeypatch, local, probe_s
):
    async with cluster("ec:2+1", Network(), devices=3) as (memory, container):
        numbers = list(memory.placement.fragments(0, memory.hasher("a", "c", "o")))
        own, link, now_s = numbers.pop(local), Meter(), trio.current_time()
        for _ in range(4):
            link.record(now_s - probe_s, now_s)
        memory.voters.replicas[own] = memory.devices[own].replica
        memory.voters.latencies.links.update(dict.fromkeys(numbers, link))
        monkeypatch.setattr("storage.proxy.erasure.reading.code", None)
        await durations(6, get_range, memory.store, container)
