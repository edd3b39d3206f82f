"""The soak fails on planted bugs, and leaves what is needed to diagnose them."""

import os
import re
import subprocess
import sys
from tempfile import TemporaryDirectory

import pytest

from tests.released.test_released_upgrade import IS_BUILT

pytestmark = [
    pytest.mark.long,
    pytest.mark.process,
    pytest.mark.root,
    pytest.mark.skipif(not IS_BUILT, reason="`make test-long` builds the releases"),
]

# The backup's hashes are those of the wrong data, so its own rehearsal would pass.
WRONG_BYTE = """
from storage.volume.nbd.client import ExportClient

read = ExportClient.read

async def read_with_a_flipped_bit(self, offset, size_bytes):
    data = bytearray(await read(self, offset, size_bytes))
    data[-1] ^= 1
    return memoryview(data)

ExportClient.read = read_with_a_flipped_bit
"""
DESCRIPTOR_LEAK = """
import os
from atoll.world.real import RealDisk

def free_bytes(self, path):
    space = os.fstatvfs(os.open(path, os.O_RDONLY))
    return space.f_bavail * space.f_frsize

RealDisk.free_bytes = free_bytes
"""
# It begins after the first measurement, whose time depends on the machine.
SLOWDOWN = """
from pathlib import Path
import trio
from storage.proxy.listings.shards import ShardReader

entries, timeline = ShardReader.entries, Path(__file__).parent / "output/timeline.txt"

async def slower_entries(*arguments):
    if "latency of listing" in timeline.read_text():
        await trio.sleep(0.02)
    return await entries(*arguments)

ShardReader.entries = slower_entries
"""


@pytest.mark.parametrize(
    ("bug", "duration", "message"),
    [
        (WRONG_BYTE, ("--minutes=10",), "volume restored: .* Pattern verification failed"),
        (DESCRIPTOR_LEAK, ("--minutes=10",), "descriptors of .* kept growing"),
        (SLOWDOWN, ("--minutes=0", "--rounds=2"), "latency of listing has grown"),
    ],
    ids=["byte", "leak", "slowdown"],
)
def test_a_planted_bug_is_found(tmp_path, bug, duration, message):
    (tmp_path / "sitecustomize.py").write_text(bug)
    output = tmp_path / "output"
    options = *duration, "--events", "restore_backups", "--output", output
    with TemporaryDirectory() as disks:
        environment = os.environ | {"PYTHONPATH": str(tmp_path), "TMPDIR": disks}
        command = [sys.executable, "-m", "tests.soak", *options]
        assert subprocess.run(command, env=environment, timeout=1800, check=False).returncode == 1
    assert re.search(f"FAILED .*{message}", (output / "timeline.txt").read_text())
    for name in ("plots.png", "status.json", "node-5.stderr"):
        assert (output / name).stat().st_size
