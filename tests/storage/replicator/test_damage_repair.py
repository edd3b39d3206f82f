"""Damage is made whole from another replica, and the ledger shows it short until then."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import Mock

import pytest
import trio

from storage.duties.duty import free_duty
from storage.model.mutation import MarkDamaged
from storage.model.object import ObjectRecord
from storage.placement.epochs import Epochs
from storage.replica import reads
from storage.replicator import damage_repair, duty
from storage.replicator.damage_repair import DamageRepair, RepairReport
from storage.settings import StorageSettings
from tests.storage.ledger.test_ledger import LARGE, SMALL, agreed, ledger_of, made, put
from tests.storage.memory_store import MemoryStore, memory_store
from tests.storage.storage_samples import spoil
from tests.storage.stored_payloads import flip


def repair_of(env: MemoryStore, number: int) -> DamageRepair:
    replicas = {one: device.replica for one, device in env.devices.items()}
    clock = env.world.clock
    local = env.devices[number].replica
    return DamageRepair(clock, env.placement, replicas, local, free_duty(clock))


async def damage(env: MemoryStore, number: int, name: str) -> ObjectRecord:
    name_hash = env.hasher("AUTH_a", "c", name)
    replica = env.devices[number].replica
    record = await replica.read(reads.NEWEST, bytes(2) + name_hash)
    assert record is not None
    spoil(env.devices[number].index, env.devices[number].payloads, record.write_id)
    await replica.commit([MarkDamaged(0, name_hash, record.write_id)], 5.0)
    return record


@pytest.mark.parametrize("data", [SMALL, LARGE * 20], ids=["inline", "large"])
async def test_a_damaged_copy_is_made_whole(autojump_clock: object, data: bytes) -> None:
    async with memory_store(devices=3, replicas=3) as env:
        container = await made(env)
        for name in ("o", "other"):
            await put(env, container, name, data)
        for number in (0, 2):
            await damage(env, number, "o")
        assert (await agreed(env)).distances == {1: 1, 3: 1}
        assert await repair_of(env, 0).run_once() == RepairReport(repaired=1)
        assert (await agreed(env)).distances == {2: 1, 3: 1}
        assert await repair_of(env, 2).run_once() == RepairReport(repaired=1)
        counts = await agreed(env)
        assert (counts.distances, counts.short) == ({3: 2}, 0)


async def test_the_last_good_copy_may_be_damaged_as_well(autojump_clock: object) -> None:
    """Whoever copies it finds out, and has it set aside."""
    async with memory_store(devices=2, replicas=2) as env:
        await put(env, await made(env), "o", LARGE)
        record = await damage(env, 0, "o")
        flip(env.devices[1].payloads, record.write_id, 70_000)
        repair = repair_of(env, 0)
        assert await repair.run_once() == RepairReport(left=1)
        assert (await ledger_of(env).read()).lost == 1
        assert await repair.run_once() == RepairReport(left=1)  # not tried again at once


async def test_a_lasting_backlog_takes_bounded_memory(autojump_clock, monkeypatch):
    monkeypatch.setattr(damage_repair, "DAMAGES_A_ROUND", 2)
    monkeypatch.setattr(damage_repair, "RETRIES_MAX", 3)
    async with memory_store(devices=1, replicas=1) as env:
        container, repair = await made(env), repair_of(env, 0)
        for _ in range(2):  # overwriting ends the earlier damages without a repair
            for name in "abcde":
                await put(env, container, name, SMALL)
                await damage(env, 0, name)
            assert sum([(await repair.run_once()).left for _ in range(3)]) == 5
            assert len(repair._retries) == 3


async def test_a_copy_that_fails_does_not_slow_down_a_backlog(autojump_clock, monkeypatch):
    for module in (damage_repair, duty):
        monkeypatch.setattr(module, "DAMAGES_A_ROUND", 4)
    async with memory_store(devices=2, replicas=2) as env, trio.open_nursery() as nursery:
        container = await made(env)
        names = sorted("abcdefghi", key=lambda name: env.hasher("AUTH_a", "c", name))
        for name in names:
            await put(env, container, name, SMALL)
            await damage(env, 0, name)
        await damage(env, 1, names[0])
        node = SimpleNamespace(
            store=env.store,
            placement=env.placement,
            replicas=env.voters.replicas,
            devices=env.devices,
            epochs=Epochs(),
            latencies=None,
        )
        settings, budget = StorageSettings(), free_duty(env.world.clock)
        replication = duty.ReplicationDuty(env.world, node, settings, Mock(), budget)
        nursery.start_soon(replication._repair_device, 0)
        await trio.sleep(0.9 * settings.keeper_interval_s)
        assert len(await env.devices[0].replica.read(reads.DAMAGES, b"", 100)) == 1
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("has_intact_copy", [True, False])
async def test_an_older_write_repairs_nothing(autojump_clock, has_intact_copy):
    async with memory_store(devices=3, replicas=3) as env:
        container = await made(env)
        await put(env, container, "o", b"older")
        first, second = (n for n in env.placement.object(0, env.hasher("AUTH_a", "c", "o")) if n)
        env.devices[first].replica.failed = "away"
        await put(env, container, "o", SMALL)
        env.devices[first].replica.failed = None
        for number in (0,) if has_intact_copy else (0, second):
            await damage(env, number, "o")
        assert (await repair_of(env, 0).run_once()).repaired == has_intact_copy
        assert bool(await env.devices[0].replica.read(reads.DAMAGES, b"", 1)) != has_intact_copy
