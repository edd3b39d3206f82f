"""Recent writes to a name do not hide its older versions from the replicator."""

from dataclasses import replace

import pytest
import trio

from storage.device.comparison import range_of
from storage.duties.duty import free_duty
from storage.duties.failures import OUTAGE_S, FailureLog
from storage.model.mutation import WithdrawObject
from storage.proxy.engine import Attributes, Versioning
from storage.proxy.settings import EngineSettings
from storage.replica import reads
from storage.replicator.object_repair import ObjectRepair
from storage.rpc.bundles import read_bundle
from storage.rpc.service import Export
from tests.storage.memory_store import BytesBody, memory_store
from tests.storage.replicator.test_replicator import LARGE, SETTLE_S, SMALL, digests, replicator_of
from tests.storage.rpc.replica_pair import DEVICE_ID, replica_pair
from tests.storage.rpc.rpc_pair import SETTINGS


async def write(env, payload=SMALL, *, missed_by=(), versioned=Versioning.ENABLED):
    container = await env.store.container("AUTH_a", "c")
    record = await env.store.put_object(
        container, "o", Attributes("", {}, {}), BytesBody(payload), versioned=versioned
    )
    await trio.sleep(1)
    await withdraw(env, record, missed_by)
    return record


async def withdraw(env, record, devices):
    mutation = WithdrawObject(0, env.hasher("AUTH_a", "c", "o"), record.write_id, record.changed)
    for number in devices:
        await env.devices[number].replica.take([mutation], 5.0)


async def has(env, number, record):
    names = [env.hasher("AUTH_a", "c", "o")]
    _, copies = await env.devices[number].replica.read(reads.BUNDLE, 0, names)
    return any(copy.record.write_id == record.write_id for copy in copies)


@pytest.mark.parametrize("payload", [SMALL, LARGE], ids=["inline", "file"])
@pytest.mark.parametrize("missed_by", [[2], [1, 2]])
async def test_an_old_version_is_repaired(autojump_clock, payload, missed_by):
    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        old = await write(env, payload)
        await trio.sleep(2 * SETTLE_S)
        await write(env)
        await write(env)
        await withdraw(env, old, missed_by)
        assert not await has(env, 2, old)
        for number in (2, 1, 2):
            await replicator_of(env, number).run_once()
        assert await has(env, 2, old)
        assert len(await digests(env)) == 1


async def test_a_young_version_is_not_copied(autojump_clock):
    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        young, _ = await write(env), await write(env)
        await withdraw(env, young, [1, 2])
        await replicator_of(env, 2).run_once()
        assert not await has(env, 2, young)


@pytest.mark.parametrize("missed_by", [[2], [1, 2]])
async def test_a_new_disk_gets_no_vote_without_an_old_version(autojump_clock, missed_by):
    """The disk that it replaces may have been one of the two that acknowledged the version."""
    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        old = await write(env)
        replicator = replicator_of(env, 2)
        await trio.sleep(2 * SETTLE_S)
        await write(env, missed_by=[1, 2])
        await withdraw(env, old, missed_by)
        env.devices[2].replica.is_filled = False
        for _ in range(2):
            is_filled = replicator.is_filled_by(await replicator.run_once())
            assert await has(env, 2, old) or not is_filled
        assert is_filled


@pytest.mark.parametrize("voters", [3, 5])
async def test_a_young_overwrite_reaches_a_majority_before_a_new_disk_votes(autojump_clock, voters):
    """It may have replaced the only reachable copy of an acknowledged write."""
    async with memory_store(devices=voters, replicas=voters) as env:
        await env.store.create_container("AUTH_a", "c", {})
        replicator = replicator_of(env, 2)
        await trio.sleep(2 * SETTLE_S)
        young = await write(env, missed_by=range(1, voters), versioned=Versioning.OFF)
        env.devices[2].replica.is_filled = False
        if voters == 5:
            env.devices[4].replica.failed = "away"
        assert replicator.is_filled_by(await replicator.run_once())
        assert await has(env, 1, young)


async def test_a_new_disk_copies_an_old_version_without_a_majority(autojump_clock):
    async with memory_store(devices=4, replicas=4) as env:
        await env.store.create_container("AUTH_a", "c", {})
        old, replicator = await write(env), replicator_of(env, 2)
        await trio.sleep(2 * SETTLE_S)
        await write(env)
        await withdraw(env, old, [2])
        env.devices[2].replica.is_filled = False
        env.devices[3].replica.failed = "away"
        assert replicator.is_filled_by(await replicator.run_once())
        assert await has(env, 2, old)


async def test_a_history_that_exceeds_a_message_is_repaired(autojump_clock):
    settings = EngineSettings(inline_size_bytes_max=65536)
    async with memory_store(devices=3, replicas=3, settings=settings) as env:
        await env.store.create_container("AUTH_a", "c", {})
        for _ in range(130):
            last = await write(env, LARGE[:65536])
        await withdraw(env, last, [2])
        await trio.sleep(2 * SETTLE_S)
        async with replica_pair() as seen:
            seen.exports[0] = Export(DEVICE_ID, env.devices[0].replica)
            local, other = env.devices[2].replica, env.devices[1].replica
            replicas, duty = {0: seen.remote, 1: other, 2: local}, free_duty(env.world.clock)
            repair = ObjectRepair(env.store, env.placement, replicas, local, duty)
            names = [env.hasher("AUTH_a", "c", name) for name in "op"]
            await repair.bring(seen.remote, 0, [range_of(names[0])], lambda _: True, last.changed)
            assert await has(env, 2, last)
            expected = await env.devices[0].replica.read(reads.BUNDLE, 0, names)
            assert sum(len(copy.payload) for copy in expected[1]) > 8 * 2**20
            assert await read_bundle(seen.remote, 0, names) == expected


async def test_too_many_versions_do_not_keep_other_objects_from_repair(autojump_clock):
    async with memory_store(devices=3, replicas=3) as env:
        await env.store.create_container("AUTH_a", "c", {})
        container = await env.store.container("AUTH_a", "c")
        for _ in range(20):
            padded = Attributes("", {"padding": "x" * 4000}, {})
            last = await env.store.put_object(
                container, "o", padded, BytesBody(SMALL), versioned=Versioning.ENABLED
            )
        await trio.sleep(1)
        await withdraw(env, last, [2])
        names, local = ["o", *map(str, range(8))], env.devices[2].replica
        hashes = {name: env.hasher("AUTH_a", "c", name) for name in names}
        assert min(hashes.values()) < hashes["o"] < max(hashes.values())
        for name in names[1:]:
            attributes = Attributes("", {}, {})
            record = await env.store.put_object(container, name, attributes, BytesBody(SMALL))
            await trio.sleep(1)
            await local.take([WithdrawObject(0, hashes[name], record.write_id, record.changed)], 5)
        await trio.sleep(2 * SETTLE_S)
        async with replica_pair(settings=replace(SETTINGS, message_bytes_max=70_000)) as seen:
            seen.exports[0] = Export(DEVICE_ID, env.devices[0].replica)
            replicas = {0: seen.remote, 1: env.devices[1].replica, 2: local}
            duty = free_duty(env.world.clock)
            repair = ObjectRepair(env.store, env.placement, replicas, local, duty)
            ranges = sorted(set(map(range_of, hashes.values())))
            reports = []

            async def repair_for_a_minute():
                for _ in range(3):
                    reports.append(await repair.bring(seen.remote, 0, ranges, lambda _: True, now))
                    await trio.sleep(OUTAGE_S / 2)

            failures, now = FailureLog("replicator", env.world.clock), env.clock.now()
            with trio.fail_after(2 * OUTAGE_S):  # a duty that fails as a whole is restarted
                await failures.supervise(repair_for_a_minute)
        assert [(report.brought, report.failed) for report in reports] == [(8, 1), (0, 1), (0, 1)]
        (failure,) = failures.report()
        assert failure["item"] == "the versions of object AUTH_a/c/o"
