"""The keeper's schedule of audits."""

import errno
from types import SimpleNamespace

import pytest
import trio

from storage.auditor.duty import AuditDuty
from storage.device import probe as probes
from storage.device.folder import DeviceFolder
from storage.duties.duty import free_duty
from storage.settings import StorageSettings
from tests.storage.keeper.test_ledger import SMALL, made, put
from tests.storage.memory_store import memory_store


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
        settings, node = StorageSettings(audit_interval_s=60), SimpleNamespace(devices=env.devices)
        duty = AuditDuty(
            env.world, node, settings, lambda *_: None, free_duty(env.world.clock), probe
        )
        with trio.move_on_after(150):
            await duty.run()
        assert len(folders) == 2
        assert list(duty.facts) == ["device_0"]
        assert device.replica.failed is None


async def test_a_probe_that_gets_no_thread_raises_an_os_error(tmp_path, monkeypatch):
    async def run_sync(*_, **__):
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(trio.to_thread, "run_sync", run_sync)
    with pytest.raises(OSError, match="new thread"):
        await probes.probe(tmp_path)
