"""The ledger says what the disks say, whatever happens to them; an independent count compares."""

from __future__ import annotations

import random
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
import trio

from storage.auditor.auditor import Auditor
from storage.device.folder import DeviceFolder
from storage.duties.duty import free_duty
from storage.ledger.copy_count import CopyCounts
from storage.ledger.fsck import Findings, Fsck, OpenDevice
from storage.ledger.ledger import LOOK_AGAIN_S, Ledger
from storage.ledger.remote_devices import Elsewhere
from storage.model.container import ContainerRecord
from storage.model.errors import StoreError
from storage.model.fragments import file_name
from storage.model.listing import Query
from storage.model.mutation import DropFragments, MarkDamaged, MarkFragmentDamaged, WithdrawObject
from storage.model.object import POLICY_SIZE_BYTES, Where
from storage.model.row import STORAGE_CLASS
from storage.model.sums import RANGES
from storage.model.tiers import tier_object_of
from storage.model.timestamp import Timestamp
from storage.proxy.engine import Attributes, Versioning
from storage.replica import reads
from storage.replica.interface import ReplicaFailedError
from tests.distinct import distinct_bytes
from tests.storage.memory_store import BytesBody, MemoryStore, memory_store
from tests.storage.storage_samples import spoil
from tests.storage.stored_payloads import flip, lose

PLAIN = Attributes("text/plain", {}, {})
SMALL, LARGE = b"few bytes", distinct_bytes(76_800)


async def put(
    env: MemoryStore,
    container: ContainerRecord,
    name: str,
    data: bytes,
    versioned: Versioning = Versioning.OFF,
) -> None:
    await env.store.put_object(
        container, name, PLAIN, BytesBody(data), size_bytes=len(data), versioned=versioned
    )


async def made(env: MemoryStore, name: str = "c") -> ContainerRecord:
    await env.store.create_container("AUTH_a", name, {})
    container = await env.store.container("AUTH_a", name)
    assert container is not None
    return container


def ledger_of(env: MemoryStore) -> Ledger:
    return Ledger(env.placement, {one: device.replica for one, device in env.devices.items()})


def fsck(env: MemoryStore) -> Findings:
    devices = [
        OpenDevice(one.number, one.index, one.payloads)
        for one in env.devices.values()
        if one.replica.failed is None
    ]
    return Fsck(env.placement, env.hasher, devices).run()


async def agreed(env: MemoryStore, ledger: Ledger | None = None) -> CopyCounts:
    """Return what the ledger says, once it was compared with the disks."""
    counts = await (ledger or ledger_of(env)).read()
    counted = fsck(env)
    assert counted.damages == {}
    assert counts.distances == counted.counts.distances
    for reported, found in zip(counts.rings, counted.counts.rings, strict=True):
        assert (reported.name, reported.copies) == (found.name, found.copies)
    return counts


async def test_all_is_whole(autojump_clock: object) -> None:
    async with memory_store(devices=4, replicas=3) as env:
        container = await made(env)
        for number in range(20):
            await put(env, container, f"o{number}", LARGE if number % 4 == 0 else SMALL)
        await env.store.delete_object(container, "o3")
        counts = await agreed(env)
        assert (counts.short, counts.lost, counts.distances) == (0, 0, {3: 19})


async def test_a_device_that_is_away(autojump_clock: object) -> None:
    async with memory_store(devices=3, replicas=3) as env:
        container = await made(env)
        for number in range(10):
            await put(env, container, f"o{number}", SMALL)
        ledger = ledger_of(env)
        assert (await ledger.read()).distances == {3: 10}
        gone = await ledger.read(away=[1])
        assert (gone.distances, gone.lost) == ({2: 10}, 0)
        assert gone.short > 0
        env.devices[1].replica.failed = "away"
        await put(env, container, "later", SMALL)
        counts = await agreed(env, ledger)
        assert counts.distances == {2: 11}
        assert counts.silent == {1}
        env.devices[1].replica.failed = None
        counts = await agreed(env, ledger)
        assert counts.distances == {2: 1, 3: 10}
        assert counts.short == 2  # that of the object, and that of its container


async def test_what_one_device_has_alone_keeps_it(autojump_clock: object) -> None:
    async with memory_store(devices=3, replicas=1) as env:
        container = await made(env)
        for number in range(30):
            await put(env, container, f"o{number}", SMALL)
        without = [(await ledger_of(env).read(away=[number])).lost for number in env.devices]
        assert sum(without) == 30
        assert all(without)


@pytest.mark.parametrize("data", [SMALL, LARGE], ids=["inline", "file"])
async def test_a_damaged_copy_is_missed(autojump_clock: object, data: bytes) -> None:
    async with memory_store(devices=2, replicas=2) as env:
        container = await made(env)
        for name in "ab":
            await put(env, container, name, data)
        name_hash = env.hasher("AUTH_a", "c", "a")
        for number, distances in ((0, {1: 1, 2: 1}), (1, {0: 1, 2: 1})):
            device = env.devices[number]
            record = await device.replica.read(reads.NEWEST, bytes(POLICY_SIZE_BYTES) + name_hash)
            assert record is not None
            spoil(device.index, device.payloads, record.write_id)
            await device.replica.commit([MarkDamaged(0, name_hash, record.write_id)], 5.0)
            counts = await agreed(env)
            assert (counts.distances, counts.short) == (distances, 1)
        assert counts.lost == 1


async def test_undiscovered_damage_is_found_by_the_count_alone(autojump_clock: object) -> None:
    async with memory_store(devices=2, replicas=2) as env:
        container = await made(env)
        await put(env, container, "o", LARGE)
        device = env.devices[1]
        record = await device.replica.read(reads.NEWEST, bytes(2) + env.hasher("AUTH_a", "c", "o"))
        assert record is not None
        flip(device.payloads, record.write_id, 70_000)
        assert (await ledger_of(env).read()).short == 0
        found = fsck(env)
        assert (found.counts.short, found.counts.distances) == (1, {1: 1})
        [(number, asks)] = found.damages.items()
        await env.devices[number].replica.commit(asks, 5.0)  # as the command has the device do
        assert (await agreed(env)).short == 1


async def test_a_broken_entry_is_missed_once_the_audit_has_found_it(
    autojump_clock: object,
) -> None:
    async with memory_store(devices=2, replicas=2) as env:
        container = await made(env)
        for name in "abc":
            await put(env, container, name, SMALL)
        device = env.devices[0]
        table = device.index.tables["objects"]
        table.put(table.keys[1], table.values[table.keys[1]][:-1] + b"\xff")
        assert fsck(env).counts.distances == {1: 1, 2: 2}
        folder = DeviceFolder(env.disk, Path("/d0"))
        duty = free_duty(env.world.clock)
        auditor = Auditor(env.world, device.index, folder, device.replica, duty)
        report = await auditor.run_once()
        assert report.entries_damaged
        assert report.failures == []
        assert (await ledger_of(env).read()).short == 1


async def test_parity_counts(autojump_clock: object) -> None:
    async with memory_store(devices=7, replicas=3, policies=["ec:4+2"]) as env:
        container = await made(env)
        for number in range(5):
            await put(env, container, f"o{number}", LARGE * 8)
        await put(env, container, "small", SMALL)
        assert (await agreed(env)).distances == {3: 6}
        name_hash = env.hasher("AUTH_a", "c", "o0")
        own = env.placement.fragments(0, name_hash)
        record = await env.devices[own[0]].replica.read(reads.NEWEST, bytes(2) + name_hash)
        assert record is not None
        assert record.location.where == Where.FRAGMENTS
        losses = ((5, {2: 1, 3: 5}), (4, {1: 1, 3: 5}), (0, {0: 1, 3: 5}))  # parity first
        for number, distances in losses:
            ask = MarkFragmentDamaged if number == 5 else DropFragments
            if ask is MarkFragmentDamaged:
                payloads = env.devices[own[number]].payloads
                lose(payloads, file_name(record.write_id, number))
            group = [ask(0, name_hash, record.write_id, number)]
            await env.devices[own[number]].replica.commit(group, 5.0)
            counts = await agreed(env)
            assert (counts.distances, counts.short) == (distances, 1)
        assert counts.rings[-1].copies[min(counts.rings[-1].short)] == 3


Hurt = Callable[[MemoryStore, ContainerRecord, random.Random], Awaitable[None]]


async def fail(env: MemoryStore, _: ContainerRecord, rng: random.Random) -> None:
    device = env.devices[rng.randrange(len(env.devices))]
    away = [one for one in env.devices.values() if one.replica.failed]
    if device.replica.failed or away:
        for one in away:
            one.replica.failed = None
    else:
        device.replica.failed = "away"


async def write(env: MemoryStore, container: ContainerRecord, rng: random.Random) -> None:
    versioned = rng.choice([Versioning.OFF, Versioning.ENABLED])
    data = rng.choice([SMALL, LARGE, LARGE * 5])
    await put(env, container, f"o{rng.randrange(12)}", data, versioned)


async def delete(env: MemoryStore, container: ContainerRecord, rng: random.Random) -> None:
    entries = await env.store.list_objects(container, Query())
    if entries:
        await env.store.delete_object(container, rng.choice(entries).name)


async def hurt(env: MemoryStore, _: ContainerRecord, rng: random.Random) -> None:
    """Have one device lose a copy, as an audit finds it, or a record as nothing should."""
    device = env.devices[rng.randrange(len(env.devices))]
    if device.replica.failed:
        return
    page = [
        mark
        for number in range(RANGES)
        if (mark_page := await device.replica.read(reads.MARKS, 0, number, b""))
        for mark in mark_page.marks
    ]
    if page:
        mark = rng.choice(page)
        lose = WithdrawObject(0, mark.name_hash, mark.payload_id, Timestamp(mark.changed))
        damage = MarkDamaged(0, mark.name_hash, mark.payload_id)
        spoil(device.index, device.payloads, mark.payload_id)
        await device.replica.commit([rng.choice([lose, damage])], 5.0)


@pytest.mark.slow
@pytest.mark.parametrize("policy", ["3", "ec:2+2"])
@pytest.mark.parametrize("seed", range(4))
@pytest.mark.sample(seed=[0])
async def test_ledger_and_disks_agree(autojump_clock: object, seed: int, policy: str) -> None:
    rng = random.Random(seed)
    async with memory_store(seed=seed, devices=5, replicas=3, policies=[policy]) as env:
        container, ledger = await made(env), ledger_of(env)
        for _ in range(12):
            for act in rng.choices([write, write, write, delete, hurt, fail], k=4):
                with suppress(StoreError):
                    await act(env, container, rng)
            await agreed(env, ledger)


async def test_fsck_finds_a_record_whose_tier_object_is_missing() -> None:
    policies = ("hot=3", "cold=ec:2+1,class=GLACIER")
    async with memory_store(devices=4, replicas=3, policies=policies) as env:
        container, archived = await made(env), Attributes("", {}, {STORAGE_CLASS: "GLACIER"})
        for name in ("kept", "lost"):
            record = await env.store.put_object(container, name, archived, BytesBody(LARGE))
        await trio.testing.wait_all_tasks_blocked()
        others = {number: Elsewhere(one.replica) for number, one in env.devices.items()}
        remote = Fsck(env.placement, env.hasher, [], others=others)
        assert fsck(env).dangling == (await trio.to_thread.run_sync(remote.run)).dangling == 0

        target = tier_object_of(record)
        tier = await env.store.container("AUTH_a", target.container)
        await env.store.delete_object(tier, target.name)
        await trio.testing.wait_all_tasks_blocked()
        for findings in (fsck(env), await trio.to_thread.run_sync(remote.run)):
            assert (findings.dangling, findings.dangling_names) == (1, ["AUTH_a/c/lost"])

        await env.store.delete_object(container, "lost")
        assert fsck(env).dangling == 0


@pytest.mark.parametrize("stays_short", [False, True])
async def test_a_stream_of_writes_in_progress_is_no_shortage(autojump_clock, stays_short) -> None:
    async with memory_store(devices=3, replicas=3) as env, trio.open_nursery() as nursery:
        container = await made(env)

        async def put_two_copies(name: str) -> None:
            env.devices[1].replica.failed = "late"
            await put(env, container, name, SMALL)
            env.devices[1].replica.failed = None

        async def write() -> None:
            for name in "abcde":
                await put_two_copies(name)
                await trio.sleep(LOOK_AGAIN_S)
                await put(env, container, name, SMALL)

        if stays_short:
            await put_two_copies("short")
        nursery.start_soon(write)
        await trio.sleep(LOOK_AGAIN_S / 2)
        assert len((await ledger_of(env).read()).rings[-1].short) == stays_short


async def test_a_range_whose_entries_cannot_be_read_is_not_whole(autojump_clock, monkeypatch):
    async with memory_store(devices=3, replicas=3) as env:
        container = await made(env)
        await put(env, container, "a", SMALL)
        env.devices[1].replica.failed = "late"
        await put(env, container, "a", LARGE)
        env.devices[1].replica.failed = None
        timeout = AsyncMock(side_effect=ReplicaFailedError(0, "no answer in time"))
        monkeypatch.setattr("storage.ledger.ledger.marks_of", timeout)
        counts = await ledger_of(env).read()
        assert (len(counts.rings[-1].short), counts.lost) == (1, 0)
