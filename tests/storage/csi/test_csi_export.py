"""A loop device on an export, with an NBD server that fails on demand."""

import pytest
import trio

from atoll.disk_file.programs import daemon_command, start_program
from storage.csi.fallback import scratch_device
from tests.storage.csi.driver import MIB

pytestmark = pytest.mark.sandbox


async def test_flushes_and_forced_writes_reach_the_server(tmp_path):
    (image := tmp_path / "image").write_bytes(bytes(MIB))
    fault = {"event": "flush_to_disk", "iotype": "flush", "errno": 5}
    source = {"driver": "file", "filename": str(image)}
    source = {"driver": "blkdebug", "image": source, "inject-error": [fault]}
    server = [*daemon_command(source, "nbd", is_read_only=False), "--pidfile=pid"]
    (folder := tmp_path / "client").mkdir()
    client = {"driver": "nbd", "server": {"type": "unix", "path": "../nbd"}}
    async with trio.open_nursery() as nursery:
        await start_program(nursery, server, tmp_path / "pid")
        async with scratch_device(client, folder) as device:
            write = ["dd", "if=/dev/urandom", f"of={device}", "bs=4k", "count=1", "oflag=direct"]
            await trio.run_process(write)
            for option in ("conv=fsync", "oflag=dsync"):
                done = await trio.run_process([*write, option], capture_stderr=True, check=False)
                assert b"Input/output error" in done.stderr
        nursery.cancel_scope.cancel()
