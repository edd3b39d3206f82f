"""A full device converts to packs within the space that new data leaves free."""

import random
from contextlib import closing
from itertools import count

import pytest
import trio

from atoll.world.real import RealDisk
from atoll.world.simulated import simulated_world
from storage.model.mutation import Status
from storage.writer.pack_upkeep import PackUpkeep
from storage.writer.service import DiskService
from storage.writer.writer import Writer
from tests.storage.salvage.test_pack_salvage import opened, served
from tests.storage.salvage.test_salvage import empty_device
from tests.storage.storage_samples import Samples

MIB = 2**20
DISK_BYTES, FLOOR_BYTES = 48 * MIB, 20 * MIB


@pytest.mark.slow
async def test_a_full_device_converts_and_keeps_its_space(tmp_path, monkeypatch, autojump_clock):
    device, samples = empty_device(tmp_path), Samples()

    def free_bytes(*_):
        files = *device.root.glob("index/*"), *device.payloads.packs.glob("*")
        return DISK_BYTES - sum(512 * path.stat().st_blocks for path in files)

    monkeypatch.setattr(RealDisk, "free_bytes", free_bytes)
    monkeypatch.setattr(RealDisk, "total_bytes", lambda *_: DISK_BYTES)
    body, limits = random.Random(0).randbytes(60_000), {"reclaim_age_s": 60, "reserve_bytes": MIB}
    with opened(device) as index:
        writer = Writer(index, device.payloads, floor_bytes=FLOOR_BYTES, **limits)
        writer.apply([[samples.account()], [samples.container()]])
        for stored in count(0, 20):
            groups = [samples.put(str(stored + n), body) for n in range(20)]
            if writer.apply(groups)[0][0].status == Status.FULL:
                break
        before = free_bytes()
        upkeep = PackUpkeep(index, writer, DiskService(writer, simulated_world(0)), lambda: True)
        with closing(writer.appender), trio.move_on_after(30):
            await upkeep.run()
        assert upkeep.status()["is_converted"]
        assert free_bytes() > before - 3 * MIB
    assert served(device) == [body] * stored
