"""The files through which Xen and vSphere use disks. No hypervisor takes part."""

import os
import signal
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import pytest

from atoll.errors import OperatorError
from atoll.world import real_world
from compute.driver.adapted.adapters import Adapters
from compute.driver.adapted.driver import adapt
from tests.cloud.running_cloud import wait_for
from tests.compute.rigs import QemuRig, new_id
from tests.conformance import faulty_fuse
from tests.conformance.blocks import Blocks

pytestmark = pytest.mark.sandbox


@pytest.fixture
def rig(tmp_path):
    with closing(QemuRig(tmp_path, Path())) as rig:
        yield rig


@pytest.fixture
def folder(tmp_path):
    """A guest's folder, whose path is too long for a socket."""
    (folder := tmp_path / ("long" * 20) / new_id()).mkdir(parents=True)
    return folder


@pytest.fixture
def adapters(folder):
    adapters = Adapters(real_world().disk, folder)
    yield adapters
    for device_id in adapters.ids():
        adapters.remove(device_id)
    assert not list(folder.iterdir())


def stored(disk, tmp_path):
    return tmp_path / "served" / f"{disk.id[:8]}.raw"


@pytest.mark.parametrize("direct", [1, 0])
def test_a_disk_stores_every_block(rig, adapters, tmp_path, direct):
    disk, blocks = rig.new_disk(), Blocks(seed=1)
    file = adapters.serve(disk)
    blocks.write(file, f"--direct={direct}")
    blocks.check(stored(disk, tmp_path))
    blocks.check(file)


def test_an_adapter_survives_its_server_but_not_its_nbdfuse(rig, adapters, folder, tmp_path):
    disk, blocks = rig.new_disk(), Blocks(seed=2, size_bytes=4 << 20)
    file = adapters.serve(disk)
    rig.lose(disk)
    rig.serve(disk)
    blocks.write(file)
    blocks.check(stored(disk, tmp_path))
    assert adapters.is_running(disk.id)
    assert not (folder / f"{disk.id}.nbd").stat().st_mode & 0o022, "other users can connect"
    os.kill(int((folder / f"{disk.id}.fuse.pid").read_text()), signal.SIGKILL)
    wait_for(lambda: not adapters.is_running(disk.id))


async def test_the_driver_opens_only_if_the_proof_passes(tmp_path, monkeypatch):
    await adapt(Mock(errors=()), tmp_path, real_world())
    faulty_fuse.install(tmp_path, monkeypatch)
    with pytest.raises(OperatorError, match=faulty_fuse.REFUSAL):
        await adapt(Mock(errors=()), tmp_path, real_world())
    (tmp_path / "nbdfuse").write_text("#!/bin/sh\necho 'fuse: device not found' >&2\n")
    with pytest.raises(OperatorError, match=r"self-test .* failed: fuse: device not found"):
        await adapt(Mock(errors=()), tmp_path, real_world())
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(OperatorError, match="need qemu-storage-daemon, which is not installed"):
        await adapt(Mock(errors=()), tmp_path, real_world())
    assert "atoll-proof" not in Path("/proc/self/mountinfo").read_text()
