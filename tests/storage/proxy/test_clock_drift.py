"""A node whose clock is off is unavailable: its clients are told so, and may go elsewhere."""

from __future__ import annotations

import pytest

from atoll.world import Clock
from atoll.world.simulated import SimulatedClock
from storage.model.errors import UnavailableError
from storage.model.listing import Query
from storage.model.mutation import ACCEPTED, PutRow, Status, WithdrawRow
from storage.model.row import Row
from storage.model.timestamp import HybridClock, at_milliseconds, process_id
from storage.proxy.engine import Attributes
from storage.proxy.settings import EngineSettings
from storage.proxy.store import Store
from storage.replica import reads
from tests.storage.memory_store import BytesBody, MemoryStore, memory_store

HOUR_NS = 3600 * 10**9


def another_process(env: MemoryStore, wall: Clock | None = None) -> Store:
    """Return the engine of a process that has seen no timestamp yet; its node may have a clock."""
    clock = HybridClock(wall or env.world.clock, process_id(1, 0, 0))
    return Store(env.world, clock, env.hasher, env.placement, env.voters, EngineSettings())


async def test_a_clock_that_is_an_hour_behind() -> None:
    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        env.world.clock.offset_ns = -HOUR_NS  # type: ignore[attr-defined]
        behind = another_process(env)
        with pytest.raises(UnavailableError, match="apart"):
            await behind.update_account("AUTH_a", {"x-account-meta-a": "b"})
        with pytest.raises(UnavailableError):
            await behind.create_container("AUTH_a", "c", {"x-container-meta-a": "b"})


async def test_a_report_from_the_future_is_taken_back() -> None:
    """The keeper wrote it whose node had its clock an hour ahead, and only its own disk took it."""
    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        found = await env.store.account("AUTH_a")
        assert found is not None
        account_hash = env.hasher("AUTH_a")
        wrong = Row(at_milliseconds(env.world.clock.wall_ns() // 10**6 + 3_600_000), False, 7, 7)
        ask = PutRow(account_hash, account_hash, found[0].id, "c", wrong)
        (refused,) = await env.devices[1].replica.commit([ask], 5.0)
        assert refused.status == Status.AHEAD
        env.world.clock.offset_ns = HOUR_NS  # type: ignore[attr-defined]
        assert await env.devices[0].replica.commit([ask], 5.0) == [ACCEPTED]
        env.world.clock.offset_ns = 0  # type: ignore[attr-defined]
        await env.store.update_container("AUTH_a", "c", {"x-container-meta-a": "b"})
        found = await env.store.account("AUTH_a")
        assert found is not None
        assert (found[1].rows, found[1].size_bytes) == (1, 0)


async def test_who_is_behind_takes_nothing_back() -> None:
    """Two devices have what the account was told; one that was emptied answers first."""
    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        account = await env.store.account("AUTH_a")
        container = await env.store.container("AUTH_a", "c")
        assert account is not None
        assert container is not None
        account_hash, owner_id = env.hasher("AUTH_a"), account[0].id
        (entry,) = await env.store.list_containers("AUTH_a", Query())
        assert entry.row is not None
        lost = WithdrawRow(account_hash, account_hash, owner_id, "c", entry.row.timestamp)
        assert await env.devices[0].replica.commit([lost], 5.0) == [ACCEPTED]
        await env.store.put_object(container, "o", Attributes("", {}, {}), BytesBody(b"1"))

        env.devices[1].replica.failed = "it is slow"
        clock = SimulatedClock()
        clock.offset_ns = -HOUR_NS
        with pytest.raises(UnavailableError, match="apart"):
            await another_process(env, clock).accounts.collect()
        env.devices[1].replica.failed = None
        assert await env.store.accounts.collect() > 0
        for device in env.devices.values():
            assert (await device.replica.read(reads.COUNTERS, owner_id)).size_bytes == 1
