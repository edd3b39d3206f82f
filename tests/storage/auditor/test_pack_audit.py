"""The audit, `fsck`, the ledger and repair cover payloads in packs."""

from unittest.mock import Mock

import pytest

from atoll.world import DiskError
from atoll.world.memory_disk import MemoryFile
from storage.auditor.auditor import Auditor
from storage.auditor.pack_audit import PackAudit, range_of_pack
from storage.device.folder import DeviceFolder
from storage.device.ledger import range_states
from storage.device.pack_index import LEVEL_MAX, NAMES, TABLE
from storage.device.payload import describe_image
from storage.duties.duty import free_duty
from storage.ledger.fsck import Fsck, OpenDevice
from storage.model.index import IndexFailedError
from storage.model.mutation import TrashFragments, TrashObject
from storage.model.sums import RANGES, ring_key
from storage.replica import reads
from storage.replicator.damage_repair import DamageRepair
from tests.storage.ledger.test_ledger import agreed
from tests.storage.proxy.erasure.erasure_env import coded, some_bytes
from tests.storage.reconstructor.reconstruction import Keeper
from tests.storage.stored_payloads import flip, images, packed

COUNT = 6


@pytest.fixture(
    params=[("3", 1000), ("3", 400_000), ("ec:2+1", 800_000)], ids=["inline", "copy", "fragment"]
)
async def store(request, autojump_clock):
    policy, size_bytes = request.param
    async with coded(policy, devices=3) as store:
        appender = store.memory.devices[0].writer.appender
        appender.is_active, appender.indexed_bytes_max = True, 0
        for number in range(COUNT):
            await store.put(str(number), some_bytes(size_bytes, number))
        await agreed(store.memory)
        assert len(packed(store.memory.devices[0].index)) == COUNT
        yield store


async def audit(env, duty=None):
    device, duty = env.devices[0], duty or free_duty(env.world.clock)
    folder = DeviceFolder(env.disk, device.payloads.root.parent)
    return await Auditor(env.world, device.index, folder, device.replica, duty).run_once()


def fsck(env):
    devices = [OpenDevice(one.number, one.index, one.payloads) for one in env.devices.values()]
    return Fsck(env.placement, env.hasher, devices).run()


@pytest.mark.parametrize(
    ("damage", "count"), [("payload", 1), ("description", 1), ("truncated", 4), ("gone", COUNT)]
)
async def test_damage_is_found_counted_quarantined_and_repaired(
    store, damage, count, autojump_clock
):
    env, device = store.memory, store.memory.devices[0]
    before, (name, place) = images(device.payloads), list(packed(device.index).items())[2]
    path = device.payloads.pack_path(place.pack)
    if damage == "gone":
        env.disk.unlink(path)
    elif damage == "truncated":
        del env.disk.files[path].written[place.offset + 9 :]
    else:
        flip(device.payloads, name, 9 if damage == "payload" else -50)
    device.writer.appender.close()
    assert len(fsck(env).damages[0]) == count
    report = await audit(env)
    assert (report.payloads_damaged, report.failures) == (count, [])
    assert (name.hex() in env.disk.entries(device.payloads.quarantine)) == (damage != "gone")
    assert (await agreed(env)).short
    clock, replicas = env.world.clock, env.voters.replicas
    await DamageRepair(clock, env.placement, replicas, device.replica, free_duty(clock)).run_once()
    await Keeper(store).settle()
    assert not (await agreed(env)).short
    assert images(device.payloads) == before


async def test_damage_in_the_trash_leaves_its_pack_verified(store, autojump_clock):
    env, device = store.memory, store.memory.devices[0]
    name, place = next(iter(packed(device.index).items()))
    prefix = bytes.fromhex(describe_image(images(device.payloads)[name])["place"])
    record = await device.replica.read(reads.NEWEST, prefix)
    write = int.from_bytes(prefix[:2]), prefix[2:], record.write_id
    device.writer.trash.is_enabled = True
    device.writer.apply([[TrashObject(*write, record.changed), TrashFragments(*write)]])
    flip(device.payloads, name, 9)
    duty = free_duty(env.world.clock)
    pack_audit = PackAudit(env.world.threads, device.index, device.payloads, duty, None)
    assert await pack_audit.audit_range(range_of_pack(place.pack))


async def test_a_pack_is_read_once_in_order_and_in_large_pieces(store, monkeypatch, autojump_clock):
    offsets, read_into = [], MemoryFile.read_into

    def record_read(file, buffer, offset, **options):
        offsets.append(offset)
        return read_into(file, buffer, offset, **options)

    places = packed(store.memory.devices[0].index).values()
    monkeypatch.setattr(MemoryFile, "read_into", record_read)
    report = await audit(store.memory)
    assert report.payload_bytes == sum(place.size_bytes for place in places)
    assert offsets == sorted(offsets)
    assert len(offsets) <= COUNT / 2


async def test_packs_of_all_laps_of_the_sequence_are_read(store, autojump_clock):
    device = store.memory.devices[0]
    for sequence in (RANGES - 1, RANGES, RANGES + 1, 7 * RANGES, 9 * RANGES + 5):
        device.writer.appender.close()
        device.writer.appender._sequence = sequence - 1
        await store.put(str(sequence), some_bytes(1000))
        await agreed(store.memory)
    places = packed(device.index).values()
    assert len({place.pack for place in places}) == 6
    assert (await audit(store.memory)).payload_bytes == sum(place.size_bytes for place in places)


async def test_the_ledger_dates_a_range_only_once_the_packs_were_read(store, autojump_clock):
    env = store.memory

    def fail_in_packs(operation, path):
        if operation == "read" and "packs" in path.parts:
            raise DiskError(operation, path, "injected")

    for before, is_proven in ((fail_in_packs, False), (env.disk.before, True)):
        env.disk.before = before
        assert not (await audit(env)).payloads_damaged
        with env.devices[0].index.snapshot() as view:
            assert {one.proven_s > 0 for one in range_states(view, ring_key(0)).states} == {
                is_proven
            }


async def test_compaction_under_the_audit_is_no_damage(store, autojump_clock):
    device, duty = store.memory.devices[0], free_duty(store.memory.world.clock)
    (pack,) = device.payloads.list_packs()

    async def compact(size_bytes, _operations):
        while size_bytes and pack in device.payloads.list_packs():
            device.writer.compaction.step(LEVEL_MAX)

    duty.spend = compact
    report = await audit(store.memory, duty)
    assert device.writer.compaction.deleted
    assert (report.payloads_damaged, report.entries_damaged, report.failures) == (0, 0, [])


async def test_a_damaged_place_hides_no_other_damage_in_its_pack(store, autojump_clock):
    device = store.memory.devices[0]
    first, *_, last = packed(device.index)
    flip(device.payloads, last, 9)
    device.index.tables[TABLE].put(NAMES + first, b"rotten" * 9)
    reports = [await audit(store.memory) for _ in range(2)]
    assert reports[0].entries_damaged
    assert not any(report.failures for report in reports)
    assert last.hex() in store.memory.disk.entries(device.payloads.quarantine)


async def test_fsck_blames_no_payload_for_an_index_that_cannot_locate_it(
    store, monkeypatch, autojump_clock
):
    vanished = Mock(snapshot=Mock(side_effect=IndexFailedError("No such device")))
    monkeypatch.setattr(store.memory.devices[0].payloads, "index", vanished)
    findings = fsck(store.memory)
    assert (findings.counts.silent, findings.damages) == ({0}, {})
