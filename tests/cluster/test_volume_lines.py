"""Nodes with one device each flush over lines. What was answered outlives the owner's copy."""

import os
import signal
import subprocess

import pytest

from storage.volume.model import Mode
from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cloud.volume_commands import ask, qemu_io

BLOCKS = 6000


@pytest.mark.long
def test_the_mirrors_have_all_that_was_answered(tmp_path):
    cloud, said = RunningCloud(tmp_path / "data"), tmp_path / "said"
    owner, *mirrors = (RunningCloud(cloud.folder.node(one).root) for one in range(3))
    places = [f"-P {1 + one % 255} {4 * one}k 4k" for one in range(BLOCKS)]

    def answered():
        return said.read_text().count("wrote 4096/4096")

    def go_on():
        goal = min(BLOCKS, answered() + 500)
        wait_for(lambda: answered() >= goal, 120)

    try:
        cloud.start("--services", "storage", "--nodes", "3", "--devices", "1", "--workers", "1")
        ask(owner, lambda it: it.create("disk", 2**30))
        uri = ask(owner, lambda it: it.attach("disk", "guest")).uri
        serving, pids = owner.pid("nbd"), [one.pid("nbd") for one in mirrors]
        writes = [f"-cwrite {one}" for one in places]
        with (
            said.open("w") as out,
            subprocess.Popen(["qemu-io", "-fraw", *writes, uri], stdout=out),
        ):
            for pid in pids:
                go_on()
                os.kill(pid, signal.SIGSTOP)
                go_on()
                os.kill(pid, signal.SIGCONT)
            go_on()
            for path in owner.storage.devices.glob("*/open/*"):
                path.unlink()
            os.kill(serving, signal.SIGKILL)
        taken = ask(mirrors[0], lambda it: it.attach("disk", "taken", Mode.TAKE_OVER)).uri
        qemu_io(taken, *(f"read {one}" for one in places[: answered()]))
    finally:
        cloud.end()
