"""Volume tokens and quotas work in a cluster that still has a node of 0.4.0."""

from contextlib import ExitStack

import pytest

from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cloud.test_cloud_volume_api import MIB, Api, create_token
from tests.cloud.volume_commands import is_refused, qemu_io, volume
from tests.schedule import ROOT

RELEASED = ROOT / "build/d155c9b8/.venv/bin/atoll"

pytestmark = [
    pytest.mark.long,
    pytest.mark.skipif(not RELEASED.exists(), reason="`make test-long` builds d155c9b8"),
]


def test_an_attachment_ends_although_an_old_node_serves_it_and_revokes_its_token(tmp_path):
    cloud = RunningCloud(tmp_path / "data")
    cloud.program = [str(RELEASED)]
    with ExitStack() as stack:
        stack.callback(cloud.end)
        cloud.start("--nodes", "3", "--devices", "1", "--policy", "3")
        assert cloud.stop() == 0
    with ExitStack() as stack:
        old, new, _ = nodes = [RunningCloud(cloud.folder.node(number).root) for number in range(3)]
        old.program = cloud.program
        for node in nodes:
            stack.callback(node.end)
            node.launch("--workers", "1")
        assert all(node.comes_up() for node in nodes)
        wait_for(lambda: {device["state"] for device in new.fleet()["devices"]} == {"up"})
        token = create_token(old, "lab")
        for node, name in ((new, "a"), (old, "b")):
            Api(old, token)("create", name=name, size_bytes=MIB)
            Api(node, token)("attach", name=name, attachment="x")
        (attachment,) = volume(old, "--pool", "lab", "list")[0]["attachments"]
        uri = f"nbd+unix:///{attachment['export']}?socket={attachment['socket']}"
        qemu_io(uri, "write -D 7 0 1M")
        Api(new, token)("resize", name="a", size_bytes=7 * MIB)
        assert Api(old, token).error("resize", name="b", size_bytes=2 * MIB).startswith("507")

        volume(old, "token", "revoke", "lab")
        wait_for(lambda: is_refused(uri), 30)
        warning = new.atoll("volume", "token", "revoke", "lab").stderr
        assert warning.splitlines()[1:] == ["  atoll volume --pool lab detach b --as x --force"]
        qemu_io(volume(new, "--pool", "lab", "attach", "a")["uri"], "read -D 7 0 1M")
    assert [error for node in nodes for error in node.surprises()] == []
