"""Avoiding a straggler does not cost an object its tolerance for the loss of a zone."""

from collections import Counter

import pytest
import trio

from ring import Ring
from ring.builder import Builder
from storage.model.fragments import map_of
from tests.storage.memory_store import BytesBody, memory_store
from tests.storage.proxy.test_slow_replica import PLAIN, found

ZONES, DELAY_S = 3, 0.5


def zoned_ring(devices, replicas):
    builder = Builder(4, replicas)
    for number in range(devices):
        zone = 1 + number % ZONES
        builder.add_device(
            region=1, zone=zone, node=f"127.0.0.{zone}", port=6200, device=f"d{number}", weight=1.0
        )
    builder.rebalance(1, 0.0)
    return Ring.load(builder.dump())


def make_straggler(memory, number):
    async def create_slowly(*arguments):
        await trio.sleep(DELAY_S)
        return await create(*arguments)

    replica = memory.devices[number].replica
    create, replica.create_payload = replica.create_payload, create_slowly
    memory.voters.latencies.uploads.record(number, 0.0, 10.0, trio.current_time())


@pytest.mark.parametrize("size_bytes", [5000, 1_100_000])
@pytest.mark.parametrize(
    ("devices", "stragglers", "waits"), [(9, [0, 3, 6], True), (6, [0], True), (9, [0], False)]
)
async def test_each_zone_keeps_two_of_six_fragments(
    autojump_clock, monkeypatch, devices, stragglers, waits, size_bytes
):
    monkeypatch.setattr("tests.storage.memory_store.build_ring", zoned_ring)
    async with memory_store(devices=devices, replicas=3, policies=["ec:4+2"]) as memory:
        await memory.store.create_container("a", "c", {})
        container = await found(memory)
        for number in stragglers:
            make_straggler(memory, number)
        for name in "abcd":
            began_s = trio.current_time()
            body = BytesBody(bytes(size_bytes))
            record = await memory.store.put_object(container, name, PLAIN, body)
            assert waits or trio.current_time() - began_s < DELAY_S
            holders = map_of(record).devices
            zones = Counter(number % ZONES for number in holders if number is not None)
            assert zones == {0: 2, 1: 2, 2: 2}
