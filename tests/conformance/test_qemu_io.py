"""The reads that other tests of volumes rely on must notice misplaced and stale blocks."""

import subprocess

import pytest

from tests.cloud.running_cloud import wait_for
from tests.cloud.volume_commands import qemu_io
from tests.distinct import distinct_bytes


@pytest.mark.process
def test_distinct_data_is_expected_at_its_own_offset(tmp_path):
    disk, socket, ready = tmp_path / "disk", tmp_path / "socket", tmp_path / "pid"
    uri, data = f"nbd+unix:///?socket={socket}", distinct_bytes(2**16, seed=1)
    disk.write_bytes(bytes(len(data)))
    command = ["qemu-nbd", "-t", "-f", "raw", f"--socket={socket}", f"--pid-file={ready}", disk]
    with subprocess.Popen(command) as server:
        try:
            wait_for(ready.exists)
            qemu_io(uri, "write -D 1 0 8k", "write -D 1 -f 8k 56k", "read -D 1 4k 60k")
            assert disk.read_bytes() == data
            disk.write_bytes(data[4096:8192] + data[:4096] + data[8192:])
            for read in ("read -D 1 0 8k", "read -D 2 8k 4k"):
                with pytest.raises(AssertionError, match="Content mismatch"):
                    qemu_io(uri, "read -D 1 8k 56k", read)
        finally:
            server.kill()
