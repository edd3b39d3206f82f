"""The audit reads every fragment, parity too, and what it finds is made again."""

from __future__ import annotations

from pathlib import Path

import pytest

from storage.auditor.auditor import Auditor, AuditReport
from storage.device.folder import DeviceFolder
from storage.duties.duty import free_duty
from tests.storage.proxy.erasure.erasure_env import coded, some_bytes
from tests.storage.reconstructor.reconstruction import Keeper

MIB = 1024 * 1024


@pytest.mark.parametrize("number", range(6))
async def test_a_damaged_fragment_is_found_and_made_again(number: int) -> None:
    async with coded() as store:
        record = await store.put("o", some_bytes(3 * MIB))
        before = store.archives(record.write_id)
        device = store.memory.devices[store.devices("o")[number]]
        store.rot(device.number, record.write_id, number, 500_000)

        async def audit() -> AuditReport:
            folder = DeviceFolder(store.memory.disk, Path(f"/d{device.number}"))
            duty = free_duty(store.memory.world.clock)
            auditor = Auditor(store.memory.world, device.index, folder, device.replica, duty)
            return await auditor.run_once()

        report = await audit()
        assert (report.payloads_damaged, report.failures) == (1, [])
        assert number not in store.archives(record.write_id) or (
            device.number not in store.held("o", record.write_id)
        )
        found = await Keeper(store).settle()
        assert (found.made, found.short) == (1, 0)
        assert store.archives(record.write_id) == before
        report = await audit()
        assert (report.payloads_damaged, report.failures) == (0, [])
        assert report.payload_bytes >= 3 * MIB // 4
