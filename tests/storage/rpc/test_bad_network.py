"""A network that delays, cuts, flips bits and resets: answers are right, or errors, and in time."""

from __future__ import annotations

import random
from typing import Any

import pytest
import trio
import trio.testing

from atoll.world import Stream
from atoll.world.simulated import MemoryNetwork, simulated_world
from storage.model.mutation import ACCEPTED, PutObject
from storage.model.object import object_prefix
from storage.replica import reads
from storage.replica.interface import ReplicaFailedError
from storage.rpc.errors import RpcError
from storage.writer.client import CommitUnknownError, DeviceUnavailableError
from tests.storage.rpc.replica_pair import replica_pair
from tests.storage.rpc.rpc_pair import SETTINGS, pair
from tests.storage.storage_samples import Samples

DEADLINE_S = 2.0
CALLS = 300


class BadStream:
    def __init__(self, stream: Stream, rng: random.Random, weather: dict[str, bool]) -> None:
        self._stream = stream
        self._rng = rng
        self._weather = weather
        self.aclose = stream.aclose

    async def _pass(self, data: bytes) -> bytes:
        if not self._weather["bad"] or not data:
            return data
        await trio.sleep(self._rng.random() * 0.002)
        fate = self._rng.random()
        if fate < 0.003:
            await self._stream.aclose()
            raise ConnectionResetError("the network cut it")
        if fate < 0.006:
            flipped = bytearray(data)
            flipped[self._rng.randrange(len(data))] ^= 1 << self._rng.randrange(8)
            return bytes(flipped)
        if fate < 0.007:
            await trio.sleep_forever()  # everything after this is lost
        return data

    async def send(self, data: Any, /) -> None:
        whole = bytes(data)
        step = self._rng.randrange(1, 20_000) if self._weather["bad"] else len(whole)
        for start in range(0, len(whole), step):
            await self._stream.send(await self._pass(whole[start : start + step]))

    async def receive(self) -> bytes:
        return await self._pass(await self._stream.receive())


class BadNetwork(MemoryNetwork):
    """Connections from here on are bad while the weather is."""

    def __init__(self, seed: int) -> None:
        super().__init__()
        self.rng = random.Random(seed)
        self.weather = {"bad": True}

    async def connect(self, address: str) -> Stream:
        return BadStream(await super().connect(address), self.rng, self.weather)


@pytest.mark.parametrize("seed", range(8))
@pytest.mark.sample(seed=[0, 1, 2])
async def test_calls(seed: int, autojump_clock: trio.testing.MockClock) -> None:
    network = BadNetwork(seed)
    simulated = simulated_world(seed)
    world = type(simulated)(
        simulated.clock, simulated.random, simulated.disk, network, simulated.threads
    )
    fine = failed = 0
    async with pair(world) as made:

        async def call(number: int) -> None:
            nonlocal fine, failed
            await trio.sleep(number * 0.02)
            method = "echo" if number % 2 else "echo_later"
            data = network.rng.randbytes(network.rng.choice((0, 10, 5000, 50_000)))
            began = trio.current_time()
            try:
                reply = await made.peer.call(method, (number,), DEADLINE_S, data)
            except RpcError:
                failed += 1
            else:
                fine += 1
                assert (reply.value, bytes(reply.data)) == ((number,), data)
            assert trio.current_time() - began <= DEADLINE_S + SETTINGS.tick_s

        async with trio.open_nursery() as nursery:
            for number in range(CALLS):
                nursery.start_soon(call, number)
        assert fine + failed == CALLS
        assert fine > CALLS // 10
        network.weather["bad"] = False
        await trio.sleep(3 * SETTINGS.reconnect_s_max + SETTINGS.silence_s_max)
        assert (await made.peer.call("echo", (1,), DEADLINE_S)).value == (1,)


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.sample(seed=[0, 1])
async def test_commits_say_what_happened(seed: int, autojump_clock: trio.testing.MockClock) -> None:
    """What was accepted is there, what was surely not sent is not."""
    network = BadNetwork(100 + seed)
    simulated = simulated_world(seed)
    world = type(simulated)(
        simulated.clock, simulated.random, simulated.disk, network, simulated.threads
    )
    async with replica_pair(world) as seen:
        told: dict[str, str] = {}

        async def put(number: int) -> None:
            name = f"o{number}"
            group = seen.made.put(name, b"x" * network.rng.randrange(2000))
            await trio.sleep(number * 0.05)
            try:
                found = await seen.remote.commit(group, DEADLINE_S)
                told[name] = "there" if found == [ACCEPTED] * len(group) else "?"
            except DeviceUnavailableError:
                told[name] = "not there"
            except CommitUnknownError:
                told[name] = "unknown"
            try:
                record = await seen.remote.read(
                    reads.NEWEST, object_prefix(0, Samples.name_hash(name))
                )
            except ReplicaFailedError:
                return
            put = group[0]
            assert isinstance(put, PutObject)
            assert record in (put.record, None)

        async with trio.open_nursery() as nursery:
            for number in range(CALLS):
                nursery.start_soon(put, number)
        assert len(told) == CALLS
        assert "?" not in told.values()
        for name, outcome in told.items():
            record = await seen.local.read(reads.NEWEST, object_prefix(0, Samples.name_hash(name)))
            if outcome != "unknown":
                assert (record is not None) == (outcome == "there"), name
        assert "there" in told.values()
