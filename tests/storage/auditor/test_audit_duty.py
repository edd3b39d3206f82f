"""The keeper's schedule of audits."""

import errno
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio

from atoll.world.simulated import simulated_world
from storage.auditor.auditor import Auditor
from storage.auditor.dates import AuditAges
from storage.auditor.duty import AuditDuty
from storage.auditor.pack_audit import PackAudit
from storage.device import probe as probes
from storage.device.folder import DeviceFolder
from storage.device.payload import describe_image
from storage.duties.budget import Budget
from storage.duties.duty import Duties, Duty, free_duty
from storage.model.index import IndexFailedError
from storage.settings import StorageSettings
from tests.storage.ledger.test_ledger import LARGE, SMALL, made, put
from tests.storage.memory_store import memory_store


def node_of(env):
    return SimpleNamespace(devices=env.devices, placement=SimpleNamespace(joining=set()))


async def test_an_audit_is_postponed_while_no_process_can_start(autojump_clock):
    folders = []

    async def probe(folder):
        folders.append(folder)
        if len(folders) == 1:
            raise BlockingIOError(errno.EAGAIN, "fork failed")

    async with memory_store(devices=1, replicas=1) as env:
        await put(env, await made(env), "small", SMALL)
        device = env.devices[0]
        device.folder = DeviceFolder(env.disk, device.payloads.root.parent)
        settings, node = StorageSettings(audit_interval_s=60), node_of(env)
        duty = AuditDuty(
            env.world, node, settings, lambda *_: None, free_duty(env.world.clock), probe
        )
        with trio.move_on_after(150):
            await duty.run()
        assert len(folders) == 2
        assert list(duty.facts) == ["device_0"]
        assert device.replica.failed is None


async def test_only_a_new_device_waits_for_its_audit(autojump_clock):
    async def probe(_folder):
        minutes.append(round((trio.current_time() - start_s) / 60))

    minutes, settings = [], StorageSettings()
    async with memory_store(devices=1, replicas=1) as env:
        device, node = env.devices[0], node_of(env)
        device.folder = DeviceFolder(env.disk, device.payloads.root.parent)
        for _ in range(2):
            start_s, duty = trio.current_time(), free_duty(env.world.clock)
            with trio.move_on_after(1000):
                await AuditDuty(env.world, node, settings, lambda *_: None, duty, probe).run()
            await put(env, await made(env), "small", SMALL)  # its policy was never audited
    assert minutes == [15, 1]


async def audit_minutes(env, joining):
    """Run the duty for 25 minutes, with an interval of 20; return when audits started."""

    async def probe(_folder):
        minutes.append(round((trio.current_time() - start_s) / 60))

    minutes, start_s, node = [], trio.current_time(), node_of(env)
    node.placement.joining, device = joining, env.devices[0]
    device.folder = DeviceFolder(env.disk, device.payloads.root.parent)
    settings, duty = StorageSettings(audit_interval_s=1190), free_duty(env.world.clock)
    with trio.move_on_after(1500):
        await AuditDuty(env.world, node, settings, lambda *_: None, duty, probe).run()
    return minutes


@pytest.mark.parametrize(("joining", "minute"), [({1}, 1), ({0}, 20)])
async def test_the_first_audit_waits_for_a_fill_up_to_an_interval(autojump_clock, joining, minute):
    async with memory_store(devices=1, replicas=1) as env:
        assert (await audit_minutes(env, joining))[0] == minute
        await put(env, await made(env), "small", SMALL)  # its policy was never audited
        assert (await audit_minutes(env, joining))[0] == 1


async def test_the_audit_of_an_unreadable_index_does_not_wait(autojump_clock, monkeypatch):
    def fail(*_):
        raise IndexFailedError("corrupt page")

    monkeypatch.setattr("storage.auditor.dates.read_proofs", fail)
    async with memory_store(devices=1, replicas=1) as env:
        assert (await audit_minutes(env, {0}))[:1] == [1]


async def test_a_probe_that_gets_no_thread_raises_an_os_error(tmp_path, monkeypatch):
    async def run_sync(*_, **__):
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(trio.to_thread, "run_sync", run_sync)
    with pytest.raises(OSError, match="new thread"):
        await probes.probe(tmp_path)


async def slow_audits(env, seconds, restarts=1):
    """Run audits that are always due, and in which a payload takes ten seconds."""

    async def probe(_folder):
        return None

    for device in env.devices.values():
        device.folder = DeviceFolder(env.disk, device.payloads.root.parent)
    clock, node = env.world.clock, node_of(env)
    for _ in range(restarts):
        duty = Duty("auditor", clock, Budget(clock, len(LARGE) / 10))
        settings = StorageSettings(audit_interval_s=1)
        audits = AuditDuty(env.world, node, settings, lambda *_: None, duty, probe)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(duty.run, audits.run)
            await trio.sleep(seconds)
            failures, progress = duty.failure_logs[0].report(), duty.progress.facts()
            nursery.cancel_scope.cancel()
    return failures, progress


@pytest.fixture(params=["files", "packs"])
async def filled(monkeypatch, request):
    """Three devices with six payloads each, and the list of the payloads that were audited."""
    audited, audit = [], Auditor._audit_payload

    async def record_audit(self, prefix, record, report):
        if record.name == "poison":
            raise ZeroDivisionError
        is_settled = await audit(self, prefix, record, report)
        audited.append((self._replica.number, record.name))
        return is_settled

    def record_span(self, span):
        description = describe_image(self._payloads.read_image(span[0][1]))
        audited.append((int(self._payloads.root.parent.name[1:]), description["name"]))
        return []

    if request.param == "files":
        monkeypatch.setattr("storage.proxy.objects.stored.PACKED_BYTES_MAX", 0)
    monkeypatch.setattr(PackAudit, "_find_damage", record_span)
    monkeypatch.setattr(Auditor, "_audit_payload", record_audit)
    async with memory_store(devices=3, replicas=3) as env:
        container = await made(env)
        for device in env.devices.values():
            device.writer.appender.size_bytes_max = 1
        for name in "abcdef":
            await put(env, container, name, LARGE)
        yield env, container, audited


async def test_restarts_keep_no_device_and_no_payload_from_its_audit(filled, autojump_clock):
    env, _, audited = filled
    failures, progress = await slow_audits(env, 25, restarts=3)
    assert sorted(audited) == [(device, name) for device in range(3) for name in "abcdef"]
    assert not failures
    assert progress["percent"] < 100


async def test_a_range_that_fails_is_reported_and_the_others_are_audited(filled, autojump_clock):
    env, container, audited = filled
    await put(env, container, "poison", SMALL)
    failures, _ = await slow_audits(env, 65)
    assert len(set(audited)) == 18
    assert [failure["item"][:15] for failure in failures] == [
        f"device {number}, range" for number in range(3)
    ]


async def test_the_default_limits_allow_a_pass_over_24_large_disks_in_a_week(autojump_clock):
    world, settings, piece_bytes = simulated_world(0), StorageSettings(), 10**11
    limits = settings.keeper_bytes_per_s(24), settings.keeper_operations_per_s_max
    budget = Budget(world.clock, *limits)
    duties = Duties(world, Path("/paused.json"), budget, settings.audit_bytes_per_s_max)

    async def read_disk():
        with duties["auditor"].part() as duty:
            for _ in range(20 * 10**12 // piece_bytes):
                await duty.spend(piece_bytes, 2 * piece_bytes // 2**20)

    async with trio.open_nursery() as nursery:
        for _ in range(24):
            nursery.start_soon(read_disk)
    assert trio.current_time() < 7 * 86400 < settings.audit_interval_s / 4


async def test_an_audit_is_overdue_until_it_has_run_and_restarts_do_not_hide_that(autojump_clock):
    async def overdue_after(seconds):
        ages = AuditAges(env.world.clock, env.devices, interval_s=600)
        with trio.move_on_after(seconds):
            await ages.run()
        return ages.overdue

    async with memory_store(devices=1, replicas=1) as env:
        await put(env, await made(env), "o", LARGE)
        assert await overdue_after(800) == []
        assert await overdue_after(1100) == [0]
        await slow_audits(env, 15)
        assert await overdue_after(800) == []
        assert await overdue_after(300) == [0]
