"""A guest runs while control or the store vouches for it, and not otherwise."""

import os
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
import trio

from atoll.agent import liveness
from atoll.world import real_world
from compute.agent import watchdog
from compute.agent.lease import Lease
from compute.driver.interface import Phase
from tests.compute.rigs import CLOUD, PATIENCE_S, QemuRig, guest


@pytest.fixture
def rig(tmp_path: Path, tiny_image: Path) -> Iterator[QemuRig]:
    rig = QemuRig(tmp_path, tiny_image)
    yield rig
    rig.close()


@pytest.mark.sandbox
@pytest.mark.slow
async def test_only_a_guest_without_lease_and_disk_is_frozen(
    rig: QemuRig, tmp_path: Path, nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def become(*phases: Phase) -> None:
        await trio.sleep(3 * watchdog.ROUND_S)  # in which it could do wrong
        with trio.fail_after(PATIENCE_S):
            while tuple([(await driver.find())[one.id].phase for one in guests]) != phases:
                await trio.sleep(0.1)

    monkeypatch.setattr(watchdog, "ROUND_S", 0.25)
    monkeypatch.setattr(liveness, "COMPUTE", replace(liveness.COMPUTE, lease_s=3600))
    lease, taken = Lease(tmp_path, real_world()), rig.new_disk()
    guests = guest(rig.new_disk()), guest(taken)
    async with rig.open("compute/guests") as driver:
        for one in guests:
            await driver.start(CLOUD, one, {})
        lease.renew()
        nursery.start_soon(watchdog.watch, tmp_path, real_world())
        rig.lose(taken)
        await become(Phase.READY, Phase.READY)
        os.utime(tmp_path / "compute" / "lease", (0, 0))
        await become(Phase.READY, Phase.SILENT)
        lease.renew()
        await become(Phase.READY, Phase.SILENT)
        assert "frozen" in (await driver.find())[guests[1].id].reason
        rig.serve(taken)
        await become(Phase.READY, Phase.READY)
        for one in guests:
            await driver.forget(one.id)
