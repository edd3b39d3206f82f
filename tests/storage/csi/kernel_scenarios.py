"""What test_csi_kernel.py runs in its guest: `python -m MODULE SCENARIO PORT`."""

import mmap
import os
import signal
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

import grpc
import pytest

from tests.cloud.running_cloud import ATOLL, wait_for
from tests.cloud.volume_commands import run
from tests.conformance.blocks import Blocks
from tests.storage.csi.driver import BLOCK, FILES, MIB, WITHOUT_NBD, running_driver

EXT4 = FILES | {"mount": {"fs_type": "ext4"}}
RAW, DIRECT, CACHED = Blocks(seed=1), Blocks(seed=2), Blocks(seed=3, size_bytes=16 * MIB)
OVERWRITTEN = Blocks(seed=4, base=RAW)
SMALL, OTHER = Blocks(seed=5, size_bytes=4 * MIB), Blocks(seed=6, size_bytes=4 * MIB)
PF_MEMALLOC_NOIO = 0x80000


def sysfs(path):
    number = path.stat().st_rdev or path.stat().st_dev
    return Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve()


def counter(device, file, column):
    return int((device / file).read_text().split()[column])


def is_io_flusher(pid):
    flags = []
    for file in Path(f"/proc/{pid}/task").glob("*/stat"):
        with suppress(FileNotFoundError, ProcessLookupError):  # an idle thread has exited
            flags.append(int(file.read_text().rpartition(")")[2].split()[6]))
    return flags and all(value & PF_MEMALLOC_NOIO for value in flags)


def start_writer(blocks, path, *options):
    return subprocess.Popen(blocks.command(path, *options), stdout=subprocess.DEVNULL)


def wait_for_progress(devices, column=6):
    """Wait until each device has written a further MiB, or with column 2, read one."""
    goals = {device: counter(device, "stat", column) + MIB // 512 for device in devices}
    wait_for(lambda: all(counter(d, "stat", column) > goal for d, goal in goals.items()), 120)


def kill_connector(host, devices, column=1):
    """Kill it while each device has writes in flight, or with column 0, reads."""
    os.kill(host.connector.pid, signal.SIGSTOP)
    wait_for(lambda: all(counter(device, "inflight", column) for device in devices))
    host.connector.kill()


def check_that_writes_fail(path):
    with (
        os.fdopen(os.open(path, os.O_WRONLY | os.O_DIRECT), "wb", buffering=0) as file,
        pytest.raises(OSError, match="Input/output error"),
    ):
        file.write(mmap.mmap(-1, 4096))


def restarts(host):
    host.create("raw", RAW.size_bytes)
    host.create("ext4", 128 * MIB)
    host.create("xfs")
    raw, ext4, xfs = host.mount("raw", BLOCK), host.mount("ext4", EXT4), host.mount("xfs")
    devices = [sysfs(path) for path in (raw, ext4, xfs)]
    assert all(device.name.startswith("nbd") for device in devices)
    assert is_io_flusher(host.connector.pid)
    writers = [start_writer(RAW, raw), *(start_writer(DIRECT, p / "direct") for p in (ext4, xfs))]
    wait_for_progress(devices)
    kill_connector(host, devices)
    writers.append(start_writer(CACHED, ext4 / "cached", "--direct=0"))
    host.connector.start()
    start_s = time.monotonic()
    wait_for_progress(devices)
    print(f"I/O resumed after {time.monotonic() - start_s:.1f} s")  # noqa: T201
    host.connector.stop()
    assert all(writer.poll() is None for writer in writers[:3])
    host.connector.start()
    host.expand("raw", 80 * MIB)
    host.expand("ext4", 256 * MIB)
    host.expand("xfs", 640 * MIB)
    assert [writer.wait(300) for writer in writers] == [0] * 4
    for name, size_mib in (("raw", 80), ("ext4", 220), ("xfs", 560)):
        assert host.usage(name).total >= size_mib * MIB
    OVERWRITTEN.write(raw, "--end_fsync=0")  # acknowledged, but never flushed
    read = ["dd", f"if={xfs}/direct", "of=/mnt/read", "iflag=direct", "bs=8M"]
    with subprocess.Popen(read) as reader:
        wait_for_progress(devices[2:], column=2)
        kill_connector(host, devices[2:], column=0)
        host.connector.start()
    assert reader.returncode == 0
    for name in ("raw", "ext4", "xfs"):
        host.unmount(name)
    assert "I/O error" not in run("dmesg")


def device_numbers(host):
    for name in ("fenced", "removed", "heir", "open"):
        host.create(name, SMALL.size_bytes)
    fenced, removed = host.mount("fenced", BLOCK), host.mount("removed", BLOCK)
    for path in (fenced, removed):
        SMALL.write(path)
    host.controller("ControllerUnpublishVolume", volume_id="fenced", node_id=host.id)
    check_that_writes_fail(fenced)
    # An administrator frees a device, so that its record outlives it.
    run("nbd-client", "-d", f"/dev/{sysfs(removed).name}")
    wait_for(lambda: not (sysfs(removed) / "backend").exists())
    heir = host.mount("heir", BLOCK)
    assert sysfs(heir) == sysfs(removed) != sysfs(fenced)
    with Path("/dev", sysfs(host.mount("open", BLOCK)).name).open("wb", buffering=0) as file:
        file.write(SMALL.data)  # it stays in the page cache
        with pytest.raises(grpc.RpcError, match="still open"):
            host.unmount("open")
        with pytest.raises(grpc.RpcError, match="still open"):
            host.mount("open", BLOCK)
        host.connector.kill()
        host.connector.start()
    host.unmount("removed")
    OTHER.write(heir)
    check_that_writes_fail(fenced)
    for name in ("fenced", "heir", "open"):
        host.unmount(name)
    SMALL.check(path := host.mount("open", BLOCK, readonly=True))
    with pytest.raises(OSError, match=r"Read-only|not permitted"):
        path.write_bytes(OTHER.data)
    host.unmount("open")


def from_fallback(host):
    host.create("moved", 32 * MIB)
    SMALL.write((path := host.mount("moved", EXT4)) / "file")
    assert sysfs(path).name.startswith("loop")
    assert is_io_flusher(run("pidof", "nbdfuse").strip())
    host.connector.kill()
    host.connector.program = ATOLL
    host.connector.start()
    host.unmount("moved")
    SMALL.check(host.mount("moved", EXT4) / "file")
    assert sysfs(path).name.startswith("nbd")
    host.unmount("moved")


def main(scenario, port):
    connector = WITHOUT_NBD if scenario == "from_fallback" else ATOLL
    with running_driver("/mnt", [port], 1, connector, "10.0.2.2") as (host,):
        globals()[scenario](host)
    assert not [*Path("/sys/block").glob("nbd*/backend"), *Path("/sys/block").glob("loop*/loop")]
    assert not list(host.folder.glob("boot-*/*"))


if __name__ == "__main__":
    main(*sys.argv[1:])
