"""Blocks come straight from the fragments of other nodes, and through the store if those fail."""

import os
import signal
from pathlib import Path

import pytest

from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cloud.volume_commands import ask, run

MIB = 2**20
SIZES = {"packed": MIB, "files": 8 * MIB}


@pytest.mark.long
def test_an_erasure_coded_volume_is_read_block_by_block(tmp_path):
    cloud, uris = RunningCloud(tmp_path / "data"), {}
    nodes = [RunningCloud(cloud.folder.node(one).root) for one in range(3)]

    def fio(name, kind):
        job = f"--rw={kind} --bs=4k --iodepth=32 --verify=crc32c --verify_state_save=0"
        run("fio", "--name=job", "--ioengine=nbd", f"--uri={uris[name]}", *job.split())

    def fill(name):
        ask(nodes[0], lambda it: it.create(name, SIZES[name]))
        uris[name] = ask(nodes[0], lambda it: it.attach(name, "guest")).uri
        fio(name, "write")
        ask(nodes[0], lambda it: it.flatten(name))

    def read_bytes():
        return sum(int(Path(f"/proc/{pid}/io").read_text().split()[1]) for pid in pids)

    def amplification(name):
        before = read_bytes()
        fio(name, "randread")
        return (read_bytes() - before) / SIZES[name]

    try:
        shape = "--nodes 3 --devices 1 --workers 1 --policy 3 --policy coded=ec:2+1"
        cloud.start("--services", "storage", *shape.split())
        assert nodes[0].atoll("volume", "policy", "coded", patience_s=300).returncode == 0
        for name in SIZES:
            fill(name)
        wait_for(lambda: not any(list(one.storage.devices.glob("*/open/*")) for one in nodes), 120)
        pids = [one.pid("nbd") for one in nodes]
        wait_for(lambda: all(1 <= amplification(name) < 1.2 for name in SIZES), 30)
        for number in (signal.SIGSTOP, signal.SIGKILL):
            for pid in pids[1:]:
                os.kill(pid, number)
            fio("files", "randread")
        wait_for(lambda: all(one.pid("nbd") not in (None, *pids) for one in nodes[1:]))
        pids = [one.pid("nbd") for one in nodes]
        wait_for(lambda: 1 <= amplification("files") < 1.2, 90)
    finally:
        cloud.end()
