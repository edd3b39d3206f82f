"""Encrypted volumes in a real cloud, whose files are searched for what a guest wrote."""

import json
import os
from contextlib import suppress

import pytest

from tests.cloud.running_cloud import wait_for
from tests.cloud.volume_commands import files_with, is_refused, qemu_io, run, volume
from tests.distinct import distinct_bytes
from tests.minio_server import minio_server
from tests.volume.test_offsite_cloud import Operator
from tests.volume.test_volume_cloud import inside
from tests.volume.volume_cloud import volume_cloud

pytestmark = [pytest.mark.long, pytest.mark.process]

WRITES = "write -P 0xa7 0 5M", "write -P 0xa7 5M 4k", "write -P 0xa7 7000000 999"
WRITES += ("write -D 3 8M 4M",)
READS = [write.replace("write", "read") for write in WRITES]
PLAINTEXT = b"\xa7" * 64


def evict(folder):
    for path in folder.rglob("*"):
        with suppress(OSError), path.open("rb") as file:
            os.fdatasync(file)
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def test_no_command_leaves_plaintext(cloud, tmp_path):
    cloud.start()
    data = cloud.folder.root
    assert volume(cloud, "create", "disk", "--size", "16M", "--encrypted")["is_encrypted"]
    qemu_io(volume(cloud, "attach", "disk")["uri"], *WRITES)
    (snapshot,) = volume(cloud, "snapshot", "disk", "s")["snapshots"]
    volume(cloud, "clone", "disk@s", "clone")
    volume(cloud, "backup", "disk", "b")
    volume(cloud, "rehearse", "b")
    volume(cloud, "restore", "b", "restored")
    volume(cloud, "export", "disk", image := str(tmp_path / "image"))
    volume(cloud, "import", "imported", image, "--encrypted")
    assert "plaintext" in cloud.atoll("volume", "export", "disk", "-", "--format=qcow2").stderr
    volume(cloud, "detach", "disk")
    wait_for(lambda: not any(data.glob("devices/*/open/*")), 120)
    for name in ("clone", "restored", "imported"):
        qemu_io(uri := volume(cloud, "attach", name)["uri"], *READS)
    for size in ("4k", "64k", "1M"):  # uncached reads have their own paths
        evict(cloud.storage.devices)
        qemu_io(uri, *(f"read -D 3 {at}M {size}" for at in range(8, 12)))
    run("qemu-img", "compare", image, snapshot["uri"])
    assert files_with(PLAINTEXT, data) == []

    secrets = (path := data / "cluster.json").read_text()
    path.write_text(json.dumps(json.loads(secrets) | {"encryption_secrets": ["0" * 64]}))
    assert is_refused(uri)
    for command in ("attach disk", "clone disk new", "restore b new --partial", "backup disk c"):
        done = cloud.atoll("volume", *command.split())
        assert (done.returncode, "master key" in done.stderr) == (2, True), done.stderr
    assert len(volume(cloud, "list")) == 4
    path.write_text(secrets)
    qemu_io(uri, *READS)

    volume(cloud, "import", "plain", image)
    assert files_with(PLAINTEXT, data), "the search must be able to find it"


def test_an_off_site_backup_is_restored_encrypted(cloud, tmp_path):
    cloud.start()
    volume(cloud, "create", "disk", "--size", "16M", "--encrypted")
    qemu_io(volume(cloud, "attach", "disk")["uri"], *WRITES)
    with minio_server(tmp_path / "minio") as minio:
        minio.client().create_bucket(Bucket="backups")
        (operator := Operator(cloud, minio)).add_target(f"--new-key-file {tmp_path}/key")
        operator.offsite("schedule disk far --last 2")
        for command in ("run disk far", "rehearse far disk", "restore far disk again"):
            operator.offsite(command)
    qemu_io(volume(cloud, "attach", "again")["uri"], *READS)
    assert files_with(PLAINTEXT, tmp_path) == []


def test_the_setting_encrypts_cinders_volumes_and_the_commands(tmp_path):
    (data := tmp_path / "data").mkdir()
    (data / "atoll.toml").write_text("[storage]\nvolume_encryption = true\n")
    with volume_cloud(data) as cloud:
        assert volume(cloud, "create", "disk", "--size", "16M")["is_encrypted"]
        assert not volume(cloud, "create", "p", "--size", "16M", "--no-encrypted")["is_encrypted"]
        first = cloud.make("volume", size=1, imageRef=cloud.image(distinct_bytes(2**23, seed=1)))
        assert inside(cloud, first, *WRITES)
        snapshot = cloud.make("snapshot", volume_id=first["id"])
        backup = cloud.make("backup", volume_id=first["id"])
        for source in ({"snapshot_id": snapshot["id"]}, {"backup_id": backup["id"]}):
            assert inside(cloud, cloud.make("volume", **source), *READS, "read -D 1 7M 1M")
        plain = cloud.make("volume", size=1, volume_type="__DEFAULT__")
        assert inside(cloud, plain, "write -D 2 0 1M")
        copy = cloud.make("volume", source_volid=plain["id"])
        assert inside(cloud, copy, "read -D 2 0 1M", *WRITES)
    assert files_with(PLAINTEXT, data) == []
