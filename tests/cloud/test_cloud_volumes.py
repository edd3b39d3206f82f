"""`atoll volume` in a real cloud, with the clients that people have: QEMU's, libnbd's and fio."""

from __future__ import annotations

import json
import os
import shlex
import shutil
import subprocess
from collections.abc import AsyncIterator
from contextlib import suppress
from pathlib import Path
from unittest.mock import ANY

import pytest
import trio
from blake3 import blake3

from atoll.world import real_world
from storage.node.running import read_config
from storage.services.opening import open_store
from storage.volume import loans
from storage.volume.client import VolumeClient
from storage.volume.errors import VolumeError
from storage.volume.images import HEAD_BYTES, judge
from storage.volume.model import SCRATCH_POOL, Origin
from storage.volume.printing import attach_lines
from tests.cloud.running_cloud import ATOLL, RunningCloud, wait_for
from tests.cloud.swift_client import SwiftClient, log_in
from tests.cloud.volume_commands import ask, is_refused, options, qemu_io, run, volume
from tests.distinct import distinct_bytes

MIB = 2**20


@pytest.mark.long
@pytest.mark.slow
def test_the_manual_is_true(cloud: RunningCloud, tmp_path: Path) -> None:
    cloud.start()
    volume(cloud, "create", "disk", "--size", "64M")
    uri = volume(cloud, "attach", "disk")["uri"]
    image, copy = tmp_path / "image", tmp_path / "copy"
    image.write_bytes(distinct_bytes(10_240_000))
    run("qemu-img", "resize", "-f", "raw", str(image), "64M")
    run("nbdcopy", "--flush", str(image), uri)
    volume(cloud, "snapshot", "disk", "monday")
    qemu_io(uri, "write -D 5 -f 0 1M", "discard 1M 1M")
    taken = volume(cloud, "clone", "disk@monday", "test")
    assert taken["size_bytes"] == 64 * MIB
    run("qemu-img", "compare", str(image), volume(cloud, "attach", "test")["uri"])
    (monday,) = volume(cloud, "list")[0]["snapshots"]
    run("qemu-img", "convert", "-f", "raw", "-O", "qcow2", monday["uri"], str(copy))
    run("qemu-img", "compare", "-F", "qcow2", str(image), str(copy))
    qemu_io(uri, "read -D 5 0 1M", "read -P 0 1M 1M")
    assert json.loads(run("nbdinfo", "--json", uri))["exports"][0]["export-size"] == 64 * MIB
    for arguments, reason in (
        (("delete", "disk"), "monday"),
        (("create", "disk", "--size", "1G"), "already"),
        (("create", "huge", "--size", "255T"), "free space"),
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
def test_fio_finds_what_it_wrote(running: RunningCloud) -> None:
    ask(running, lambda it: it.create("disk", 64 * MIB))
    uri = ask(running, lambda it: it.attach("disk", "fio")).uri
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
def test_guests_outlive_the_process_that_serves_them(cloud: RunningCloud, tmp_path: Path) -> None:
    """What a guest does while the process is killed is all there, and it sees no error."""
    cloud.start()
    volume(cloud, "create", "disk", "--size", "64M")
    uri = volume(cloud, "attach", "disk")["uri"]
    commands = []
    for offset in range(0, 1000 * 2**16, 2**16):
        (source := tmp_path / str(offset)).write_bytes(distinct_bytes(2**16, 1, offset))
        commands += ["-c", f"write -s {source} {offset} 64k", "-c", "flush"]
    with (tmp_path / "output").open("w") as file:  # blocked on a full pipe, it would not reconnect
        guest = subprocess.Popen(
            ["qemu-io", "--image-opts", options(uri), *commands], stdout=file, stderr=file
        )
    try:
        for _ in range(3):
            wait_for(
                lambda: ask(cloud, lambda it: it.get("disk")).clients or guest.poll() is not None
            )
            cloud.kill("nbd")
        guest.wait(timeout=120)
    finally:
        guest.kill()
        guest.wait()
    output = (tmp_path / "output").read_text()
    assert (guest.returncode, output.count("wrote 65536/65536")) == (0, 1000), output[-2000:]
    qemu_io(uri, "read -D 1 0 64000k")


@pytest.mark.slow
def test_other_machines_need_tls_and_the_secret(running: RunningCloud, tmp_path: Path) -> None:
    ask(running, lambda it: it.create("far", 64 * MIB))
    made = ask(running, lambda it: it.attach("far", "tcp", is_remote=True))
    uri, image = made.uri or "", tmp_path / "image"
    image.write_bytes(distinct_bytes(3 * MIB))
    run("nbdcopy", "--flush", str(image), uri)
    words = shlex.split(next(one for one in attach_lines("far", made) if "qemu-system" in one))
    run(
        "qemu-img",
        "compare",
        "--object",
        words[3],
        "--image-opts",
        words[5],
        f"driver=file,filename={image}",
    )
    assert is_refused(uri.replace("nbds:", "nbd:").partition("?")[0])
    assert is_refused(uri.replace(made.export, "far:" + "0" * 32))
    assert is_refused(uri, "--list")


@pytest.mark.long
def test_images_go_in_and_out(running: RunningCloud, tmp_path: Path) -> None:
    raw, qcow2 = tmp_path / "a, b:c.raw", tmp_path / "image.qcow2"
    raw.write_bytes(bytes(MIB) + distinct_bytes(1_024_256))
    volume(running, "import", "first", str(raw))
    volume(running, "export", "first", str(qcow2))
    run("qemu-img", "compare", "-F", "qcow2", str(raw), str(qcow2))
    atoll, data = f"{shlex.join(ATOLL)} volume", f"--data {running.storage.root}"
    run("sh", "-c", f"{atoll} export first - --format qcow2 {data} | {atoll} import next - {data}")
    run("sh", "-c", f"{atoll} export next - {data} | cat > {tmp_path}/back")
    assert (tmp_path / "back").read_bytes().rstrip(b"\0") == raw.read_bytes().rstrip(b"\0")
    before = qcow2.read_bytes()
    assert running.atoll("volume", "export", "next", str(qcow2)).returncode == 2
    assert qcow2.read_bytes() == before
    qcow2.write_bytes(before[: len(before) // 2])
    assert "cut off" in running.atoll("volume", "import", "half", str(qcow2)).stderr
    command = shlex.split(f"{atoll} export next - {data}")
    with subprocess.Popen(command, stdout=subprocess.PIPE) as ended:
        ended.stdout.read(1)
        ended.terminate()
        assert ended.wait(120)
    assert ask(running, lambda it: it.get("next")).snapshots == ()


@pytest.mark.long
def test_killed_commands_leave_nothing_in_the_way(cloud: RunningCloud, tmp_path: Path) -> None:
    cloud.start()
    (image := tmp_path / "image").write_bytes(distinct_bytes(MIB, seed=7))
    volume(cloud, "import", "whole", str(image))
    (killer := tmp_path / "qemu-img").write_text("#!/bin/sh\nkill -9 $PPID\n")
    killer.chmod(0o755)
    for words in (("import", "half", image), ("export", "whole", tmp_path / "half")):
        command = ["env", f"PATH={tmp_path}", *ATOLL, "volume", *words]
        assert subprocess.call([*command, "--data", cloud.storage.root]) == -9
    assert [(one["name"], one["snapshots"]) for one in volume(cloud, "list")] == [("whole", [])]
    assert not (tmp_path / "half").exists()
    volume(cloud, "import", "half", str(image))
    scratch = VolumeClient(real_world().network, cloud.storage.root, SCRATCH_POOL)
    wait_for(lambda: not trio.run(scratch.volumes), 300)
    qemu_io(volume(cloud, "attach", "half")["uri"], "read -D 7 0 1M")


@pytest.mark.process
@pytest.mark.parametrize(
    ("flags", "reason"),
    [
        ("-f qcow2 -u -b other -F raw", "backing file"),
        ("-f qcow2 -o data_file=other", "data file"),
        ("-f vmdk -o subformat=monolithicFlat", "VMDK"),
    ],
)
def test_images_that_name_files_are_refused(tmp_path: Path, flags: str, reason: str) -> None:
    run("sh", "-c", f"cd {tmp_path} && qemu-img create {flags} image 1M")
    with pytest.raises(VolumeError, match=reason):
        judge((tmp_path / "image").read_bytes()[:HEAD_BYTES], MIB, None)


@pytest.mark.long
def test_backups_are_rehearsed_and_restored(cloud: RunningCloud) -> None:
    cloud.start("--set", "storage.volume_rehearsal_interval_s=5")
    volume(cloud, "create", "disk", "--size", "1G")
    qemu_io(volume(cloud, "attach", "disk")["uri"], "write -D 3 5M 1M")
    assert volume(cloud, "backup", "disk", "monday")["new_bytes"] == 4 * MIB
    wait_for(lambda: volume(cloud, "backups")[0]["rehearsed_s"], 120)
    volume(cloud, "restore", "monday", "again")
    volume(cloud, "limit", "again", "--iops", "100", "--bytes", "50M")
    qemu_io(volume(cloud, "attach", "again")["uri"], "read -D 3 5M 1M")
    usage = volume(cloud, "usage", "disk")
    assert usage == {"disk": {"used_bytes": MIB, "unique_bytes": MIB, "open_bytes": ANY}}
    assert volume(cloud, "quota", "2G")["provisioned_bytes"] == 2048 * MIB
    assert "quota" in cloud.atoll("volume", "restore", "monday", "third").stderr


@pytest.mark.long
def test_a_partial_restore_says_what_is_missing(cloud: RunningCloud) -> None:
    cloud.start()
    volume(cloud, "create", "disk", "--size", "8M")
    qemu_io(volume(cloud, "attach", "disk")["uri"], "write -D 3 0 4M", "write -D 4 4M 4M")
    volume(cloud, "backup", "disk", "monday")
    assert volume(cloud, "restore", "monday", "whole", "--partial")["missing"] == []
    with SwiftClient(cloud, log_in(cloud)) as client:
        chunk = blake3(distinct_bytes(4 * MIB, seed=3)).hexdigest()
        assert client.delete(f"/volume-backups/chunks/{chunk}").status == 204
    assert cloud.atoll("volume", "restore", "monday", "rest").returncode == 2
    done = cloud.atoll("volume", "restore", "monday", "rest", "--partial", "--json")
    (gap,) = json.loads(done.stdout)["missing"]
    assert (done.returncode, gap["offset"], gap["size_bytes"]) == (1, 0, 4 * MIB)
    qemu_io(volume(cloud, "attach", "rest")["uri"], "read -P 0 0 4M", "read -D 4 4M 4M")


@pytest.mark.long
def test_qemu_boots_from_a_clone_while_its_server_dies(cloud: RunningCloud, tmp_path: Path) -> None:
    cloud.start()
    volume(cloud, "import", "image", str(Path(__file__).parents[2] / "build" / "tiny.qcow2"))
    volume(cloud, "clone", "image", "disk")
    made, console = ask(cloud, lambda it: it.attach("disk", "guest")), tmp_path / "console"
    disk = shlex.split(next(one for one in attach_lines("disk", made) if "qemu-system" in one))[2:]
    machine = ("-accel", "tcg", "-m", "256", "-display", "none", "-nic", "none")
    console.touch()
    command = ["qemu-system-x86_64", *machine, "-serial", f"file:{console}", "-monitor", "stdio"]
    with subprocess.Popen(
        [*command, *disk], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL
    ) as guest:
        try:
            for _ in range(300):
                wait_for(lambda: ask(cloud, lambda it: it.get("disk")).clients, 120)
                with pytest.raises(subprocess.TimeoutExpired):
                    guest.wait(4)
                cloud.kill("nbd")
                if b"tiny: ready" in console.read_bytes():
                    break
            for _ in range(60):  # it listens to the button only a while after it is ready
                with suppress(subprocess.TimeoutExpired, BrokenPipeError):
                    os.write(guest.stdin.fileno(), b"system_powerdown\n")
                    guest.wait(5)
        finally:
            guest.kill()
    assert b"tiny: ready" in console.read_bytes()
    assert guest.returncode == 0
    assert b"I/O error" not in console.read_bytes()
    volume(cloud, "export", "disk", str(tmp_path / "after"))
    after = (tmp_path / "after").read_bytes()
    root = after[int.from_bytes(after[470:474], "little") * 512 :]  # the second partition
    (tmp_path / "root").write_bytes(root)
    assert root[1024 + 52], "the count of mounts"
    run("e2fsck", "-f", "-n", str(tmp_path / "root"))


@pytest.mark.long
def test_a_full_device_gives_room_back(cloud: RunningCloud) -> None:
    folder = cloud.storage.root
    folder.mkdir()
    if subprocess.run(
        ["mount", "-t", "tmpfs", "-o", "size=480M", "tmpfs", folder], check=False
    ).returncode:
        pytest.skip("cannot mount")
    try:
        cloud.start()
        volume(cloud, "create", "disk", "--size", "1G", "--overcommit")
        uri = volume(cloud, "attach", "disk")["uri"]
        with pytest.raises(AssertionError, match="No space left"):
            qemu_io(uri, "write -D 1 0 1M", "write -P 1 1M 399M")
        qemu_io(uri, "discard 1M 399M", "write -P 2 1M 60M", "read -D 1 0 1M")
        # In small steps, because the volume still takes space in the background.
        with (folder / "other").open("wb", buffering=0) as other:
            while shutil.disk_usage(folder).free > 8 * MIB:
                other.write(bytes(MIB))
        volume(cloud, "detach", "disk")
        volume(cloud, "delete", "disk")
        wait_for(lambda: shutil.disk_usage(folder).free > 60 * MIB, 120)
    finally:
        cloud.end()
        run("umount", "--lazy", str(folder))


@pytest.mark.long
def test_volumes_are_covered_by_what_covers_objects(cloud: RunningCloud) -> None:
    policies = ("--policy", "3", "--policy", "cold=ec:2+1")
    settings = ("--set", "storage.write_deadline_s=5", "--set", "storage.trash_age_s=0")
    cloud.start("--workers", "1", "--devices", "4", *policies, *settings)
    devices, reads = cloud.storage.devices, ("read -D 1 0 8M", "read -D 2 8M 1M")
    ask(cloud, lambda it: it.create("disk", 64 * MIB))
    uri = ask(cloud, lambda it: it.attach("disk", "guest")).uri or ""
    qemu_io(uri, "write -D 1 0 8M")
    ask(cloud, lambda it: it.flatten("disk"))
    wait_for(lambda: not list(devices.glob("*/open/*")), 120)
    for path in sorted(devices.glob("*/payload/??/*"))[:2]:
        with path.open("r+b") as file:
            file.seek(MIB)
            file.write(b"rot")
    qemu_io(uri, reads[0])
    wait_for(lambda: cloud.atoll("fsck").returncode == 0, 300)
    moved = cloud.atoll("volume", "policy", "cold", patience_s=600)
    assert moved.returncode == 0, moved.stderr
    assert sum(path.stat().st_size for path in devices.glob("*/payload/??/*")) < 13 * MIB
    qemu_io(uri, "write -D 2 8M 1M")
    cloud.kill("nbd")
    ask(cloud, lambda it: it.get("disk"))
    qemu_io(uri, *reads)
    device = next(devices.glob("*/open/*")).parents[1]
    assert (
        "safe to remove" in cloud.atoll("device", "drain", device.name[1:], patience_s=600).stdout
    )
    assert not list(device.glob("open/*"))
    qemu_io(uri, *reads)


@pytest.mark.long
def test_a_volume_begins_with_an_object_of_parts(running: RunningCloud) -> None:
    async def part(number: int) -> AsyncIterator[bytes]:
        yield distinct_bytes(20 * MIB, seed=number, offset=(number - 1) * 20 * MIB)

    async def work(client: VolumeClient) -> None:
        data = running.storage.root
        async with open_store(real_world(), data, read_config(data)) as store:
            account = store.service("image")
            upload_id = await (image := account.multipart("data", "raw")).begin()
            for number in (1, 2):
                await image.write(upload_id, number, part(number))
            await image.complete(upload_id)
            await client.create("lent", 64 * MIB, Origin("image", "data", "raw"))
            await loans.discard(account, "data", "raw")
            uri = (await client.attach("lent", "guest")).uri or ""
            is_lent = True
            with trio.fail_after(300):
                while is_lent:
                    is_lent = bool(await account.list("data"))
                    qemu_io(uri, "read -D 1 0 20M", "read -D 2 20M 20M", "read -P 0 40M 24M")
                    await trio.sleep(10)

    ask(running, work)
