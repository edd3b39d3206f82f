"""A node whose clock is off counts as failed until it agrees with the others again."""

from __future__ import annotations

import itertools
import math
import random
from types import SimpleNamespace
from typing import Any, cast

import pytest
import trio

from atoll.world.simulated import SimulatedClock
from storage.model.timestamp import ClockDriftError, HybridClock, milliseconds
from storage.node.clock_watch import ClockWatch, find_drift
from storage.node.peers import Known
from storage.processes.front import METRICS_PATH, Front
from storage.proxy.engine import Attributes
from storage.rpc.peer import Peer
from tests.storage.memory_store import BytesBody, memory_store

HOUR_MS = 3_600_000
LIMIT_MS = 10_000


@pytest.mark.parametrize("nodes", range(1, 6))
def test_only_a_majority_finds_a_clock_off(nodes: int) -> None:
    for ahead in itertools.product((0, LIMIT_MS, -HOUR_MS, HOUR_MS), repeat=nodes - 1):
        off = sum(abs(ms) > LIMIT_MS for ms in ahead)
        assert bool(find_drift(ahead, nodes, LIMIT_MS)) is (off > nodes / 2)
    assert find_drift([HOUR_MS] * 3, 4, LIMIT_MS) == -HOUR_MS


class Watched:
    """A node beside two others, whose clocks are right."""

    def __init__(self) -> None:
        self.clock, self.theirs = SimulatedClock(), SimulatedClock()
        self.hybrid, self.other = HybridClock(self.clock, 1), HybridClock(self.theirs, 2)
        self.known = {"b": Known(cast(Peer, None)), "c": Known(cast(Peer, None))}
        self.watch = ClockWatch(self.clock, self.hybrid, self.known, LIMIT_MS)

    def look(self) -> None:
        now_ns = self.clock.wall_ns()
        for one in self.known.values():
            one.clock_ahead_s = (self.theirs.wall_ns() - now_ns) / 1e9
            one.latest_offset_s = self.other.latest_ms / 1e3 - self.clock.monotonic_s()
            one.heard_at = trio.current_time()
        self.watch.compare()

    def look_alone(self) -> None:
        for one in self.known.values():
            one.heard_at = -math.inf
        self.watch.compare()


async def test_a_clock_that_is_off_writes_nothing_until_it_is_right() -> None:
    node = Watched()
    node.look()
    node.hybrid.now()
    node.clock.offset_ns = HOUR_MS * 10**6
    ahead = node.hybrid.now()  # before anybody noticed
    node.look()
    assert node.hybrid.drift_ms == pytest.approx(HOUR_MS, abs=1000)
    with pytest.raises(ClockDriftError):
        node.hybrid.now()
    node.clock.offset_ns = 0
    node.look_alone()
    assert node.hybrid.drift_ms == 0, "nobody finds it off"
    assert node.hybrid.now() > ahead, "and nobody says that this was refused"
    node.look()
    assert abs(milliseconds(node.hybrid.now()) - milliseconds(node.other.now())) < 1000


async def test_all_clocks_may_be_set_back_together() -> None:
    node = Watched()
    for clock in (node.clock, node.theirs):
        clock.offset_ns = HOUR_MS * 10**6
    last, _ = node.hybrid.now(), node.other.now()
    node.clock.offset_ns = node.theirs.offset_ns = 0
    node.look()
    assert node.hybrid.now() > last


async def test_timestamps_do_not_follow_a_clock_that_was_set_back_since_the_last_probe():
    node = Watched()
    last, _ = node.hybrid.now(), node.other.now()
    node.look()
    node.clock.offset_ns = -HOUR_MS * 10**6
    node.watch.compare()
    assert node.hybrid.now() > last


@pytest.mark.parametrize("size_bytes", [100, 5000, 1_100_000])
async def test_a_write_after_timestamps_went_back_spares_the_payloads_of_that_time(
    autojump_clock, size_bytes
):
    objects = {name: random.Random(name).randbytes(size_bytes) for name in ("first", "second")}
    async with memory_store(devices=3, replicas=3) as memory:
        store, clock = memory.store, memory.world.clock
        await store.create_container("a", "c", {})
        container = await store.container("a", "c")
        await trio.sleep(1)
        began_ns = clock.wall_ns()
        for name, data in objects.items():
            clock.offset_ns += began_ns - clock.wall_ns()
            memory.clock.fall_back(began_ns // 10**6 - 1)
            await store.put_object(container, name, Attributes("", {}, {}), BytesBody(data))
            await trio.sleep(1)
        for name, data in objects.items():
            async with (await store.get_object(container, name))[1] as payload:
                assert b"".join([bytes(one) async for one in payload.read(0, size_bytes)]) == data


async def test_clients_are_sent_away_meanwhile() -> None:
    async def door(scope: Any, receive: Any, send: Any) -> None:
        await send({"type": "http.response.start", "status": 200, "headers": []})

    async def ask(path: bytes) -> int:
        answers: list[Any] = []

        async def send(message: Any) -> None:
            answers.append(message)

        scope = {"type": "http", "raw_path": path, "headers": [], "query_string": b"", "method": ""}
        await front(cast(Any, scope), cast(Any, None), send)
        return int(answers[0]["status"])

    clock = cast(HybridClock, SimpleNamespace(drift_ms=0))
    front = Front(door, door, lambda _: "", lambda: b"", clock=clock)
    assert [await ask(path) for path in (b"/v1/a", b"/bucket", b"/healthcheck")] == [200] * 3
    clock.drift_ms = -HOUR_MS
    assert [await ask(path) for path in (b"/v1/a", b"/bucket", b"/healthcheck")] == [503] * 3
    assert await ask(METRICS_PATH) == await ask(b"/minio/health/live") == 200
