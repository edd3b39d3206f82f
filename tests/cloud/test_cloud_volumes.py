"""`atoll volume` in a real cloud, with the clients that people have: QEMU's, libnbd's and fio."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest
from running_cloud import RunningCloud, wait_for
from volume_commands import ask, options, run, volume

MIB = 2**20


@pytest.mark.slow
def test_the_manual_is_true(cloud: RunningCloud, tmp_path: Path) -> None:
    cloud.start()
    volume(cloud, "create", "disk", "--size", "64M")
    uri = volume(cloud, "attach", "disk")["uri"]
    image, copy = tmp_path / "image", tmp_path / "copy"
    image.write_bytes(bytes(range(256)) * 40_000)
    run("qemu-img", "resize", "-f", "raw", str(image), "64M")
    run("nbdcopy", "--flush", str(image), uri)
    volume(cloud, "snapshot", "disk", "monday")
    run("qemu-io", "-f", "raw", "-c", "write -P 5 -f 0 1M", "-c", "discard 1M 1M", uri)
    taken = volume(cloud, "clone", "disk@monday", "test")
    assert taken["size_bytes"] == 64 * MIB
    run("qemu-img", "compare", str(image), volume(cloud, "attach", "test")["uri"])
    (monday,) = volume(cloud, "list")[0]["snapshots"]
    run("qemu-img", "convert", "-f", "raw", "-O", "qcow2", monday["uri"], str(copy))
    run("qemu-img", "compare", "-F", "qcow2", str(image), str(copy))
    run("qemu-io", "-f", "raw", "-c", "read -P 5 0 1M", "-c", "read -P 0 1M 1M", uri)
    assert json.loads(run("nbdinfo", "--json", uri))["exports"][0]["export-size"] == 64 * MIB
    for arguments, reason in (
        (("delete", "disk"), "monday"),
        (("create", "disk", "--size", "1G"), "already"),
        (("resize", "disk", "1M"), "never shrink"),
        (("clone", "disk@friday", "x"), "no snapshot"),
    ):
        done = cloud.atoll("volume", *arguments)
        assert done.returncode == 2
        assert reason in done.stderr
    shown = cloud.atoll("volume", "attach", "disk").stdout
    assert uri in shown
    assert "qemu-system-x86_64" in shown


@pytest.mark.slow
def test_fio_finds_what_it_wrote(cloud: RunningCloud) -> None:
    cloud.start()
    volume(cloud, "create", "disk", "--size", "64M")
    uri = volume(cloud, "attach", "disk")["uri"]
    job = ("--name=x", "--ioengine=nbd", f"--uri={uri}", "--size=32M", "--iodepth=16")
    run(
        "fio",
        *job,
        "--rw=randwrite",
        "--bsrange=512-64k",
        "--verify=crc32c",
        "--fsync=50",
        "--verify_state_save=0",
    )


@pytest.mark.slow
def test_guests_outlive_the_process_that_serves_them(cloud: RunningCloud) -> None:
    """What a guest does while the process is killed is all there, and it sees no error."""
    cloud.start()
    volume(cloud, "create", "disk", "--size", "64M")
    uri = volume(cloud, "attach", "disk")["uri"]
    writes = [f"write -P {1 + i % 250} {i * 64}k 64k" for i in range(1000)]
    flushes = [command for one in writes for command in (one, "flush")]
    commands = [part for command in flushes for part in ("-c", command)]
    guest = subprocess.Popen(
        ["qemu-io", "--image-opts", options(uri), *commands],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    try:
        for _ in range(3):
            wait_for(
                lambda: ask(cloud, lambda it: it.get("disk")).clients or guest.poll() is not None
            )
            cloud.kill("nbd")
        output, _ = guest.communicate(timeout=120)
    finally:
        guest.kill()
    assert (guest.returncode, output.count("wrote 65536/65536")) == (0, 1000), output[-2000:]
    reads = [f"read -P {1 + i % 250} {i * 64}k 64k" for i in range(1000)]
    commands = [part for command in reads for part in ("-c", command)]
    assert "failed" not in run("qemu-io", "-f", "raw", *commands, uri)
