"""Nodes of 8d4f489d and of today mirror, close and read each other's volumes."""

from contextlib import ExitStack

import pytest

from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cloud.volume_commands import qemu_io, volume
from tests.schedule import ROOT

RELEASED = ROOT / "build/8d4f489d/.venv/bin/atoll"

pytestmark = [
    pytest.mark.long,
    pytest.mark.skipif(not RELEASED.exists(), reason="`make test-long` builds 8d4f489d"),
]


@pytest.mark.parametrize("tls", ["true", "false"])
def test_a_volume_moves_between_two_versions(tmp_path, tls):
    cloud, writes = RunningCloud(tmp_path / "data"), []
    cloud.program = [str(RELEASED)]
    try:
        cloud.start("--nodes", "3", "--devices", "1", "--policy", "3", "--policy", "coded=ec:2+1")
        assert cloud.stop() == 0
    finally:
        cloud.end()
    with ExitStack() as stack:
        old, new, _ = nodes = [RunningCloud(cloud.folder.node(number).root) for number in range(3)]
        old.program = cloud.program
        for node in nodes:
            stack.callback(node.end)
            node.folder.config_file.write_text(f"[nodes]\ntls = {tls}\n")
            node.launch("--workers", "1")
        assert all(node.comes_up() for node in nodes)
        wait_for(lambda: {device["state"] for device in new.fleet()["devices"]} == {"up"})
        assert new.folder.node_certificate.exists() == (tls == "true")
        assert old.atoll("volume", "policy", "coded", patience_s=300).returncode == 0
        volume(old, "create", "disk", "--size", "64M")
        for turn, node in enumerate((new, old, new)):
            start = turn * 2**24
            more = [f"-P {block + 1} {start + block * 4096} 4k" for block in range(40)]
            more.append(f"-D {turn + 1} {start + 2**20} 12M")
            uri = volume(node, "attach", "disk")["uri"]
            qemu_io(uri, *(f"read {one}" for one in writes), *(f"write {one}" for one in more))
            assert all(any(one.storage.devices.glob("*/open/*")) for one in nodes)
            writes += more
            assert node.atoll("volume", "detach", "disk").returncode == 0
            wait_for(lambda: not any(cloud.folder.root.glob("*/devices/*/open/*")), 120)
    assert [error for node in nodes for error in node.surprises()] == []
