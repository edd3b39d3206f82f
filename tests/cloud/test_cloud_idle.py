"""An idle node hardly wakes, but serves and reports at once, and still replaces a hung process."""

import os
import signal
import time
from pathlib import Path

import pytest

from atoll.metrics import exposition
from tests.cloud.running_cloud import wait_for
from tests.cloud.volume_commands import qemu_io, volume

pytestmark = pytest.mark.long


def sleeps(pid):
    def switches():
        return Path(f"/proc/{pid}/status").read_text().partition("voluntary_ctxt_switches")[2]

    before = switches()
    time.sleep(2)
    return switches() == before


def test_an_idle_node_wakes_for_requests_commands_and_silence(cloud):
    cloud.start("--services", "storage", "--set", "supervisor.silence_s_max=21")
    volume(cloud, "create", "disk", "--size", "64M")
    uri, keeper = volume(cloud, "attach", "disk")["uri"], cloud.pid("keeper")
    qemu_io(uri, "write 0 4k")
    assert [view["name"] for view in volume(cloud, "top", "--interval", "1")] == ["disk"]
    wait_for(lambda: b'volume="disk"' in exposition(cloud.folder.metrics))
    for wake in (lambda: qemu_io(uri, "read 0 4k"), lambda: cloud.atoll("keeper", "resume")):
        wait_for(lambda: sleeps(keeper), 120)
        wake()
        assert not any(sleeps(keeper) for _ in range(2))
    wait_for(lambda: sleeps(keeper), 120)
    os.kill(keeper, signal.SIGSTOP)
    wait_for(lambda: not Path(f"/proc/{keeper}").exists(), 60)
