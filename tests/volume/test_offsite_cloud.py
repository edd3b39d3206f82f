"""Volumes are backed up to a real MinIO on a schedule, and an empty cloud restores them."""

import json
import random
import re
import shutil
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import requests
import trio

from atoll.metrics import read
from atoll.world import real_world
from storage.metrics import OFFSITE_SCHEDULES
from storage.volume.client import VolumeClient
from storage.volume.nbd.client import open_export
from tests.cloud.running_cloud import wait_for
from tests.distinct import distinct_bytes
from tests.minio_server import Minio, minio_server
from tests.volume.volume_cloud import PATIENCE_S, VolumeCloud, volume_cloud

pytestmark = pytest.mark.long

MIB = 2**20
SIZE_BYTES = 41 * MIB + 4096


@dataclass
class Operator:
    cloud: VolumeCloud
    minio: Minio

    def volume(self, *arguments: object, status: int = 0) -> str:
        done = self.cloud.atoll("volume", *map(str, arguments), patience_s=PATIENCE_S)
        assert done.returncode == status, done
        return done.stdout + done.stderr

    def offsite(self, command: str, status: int = 0) -> str:
        return self.volume("offsite", *command.split(), status=status)

    def json(self, command: str) -> Any:
        return json.loads(self.offsite(f"{command} --json"))

    def add_target(self, key_option: str, status: int = 0) -> str:
        (secret := self.minio.folder / "secret").write_text(self.minio.secret)
        credentials = f"--access-key {self.minio.access_key} --secret-file {secret}"
        address = f"{self.minio.url}/backups/site"
        return self.offsite(f"add-target far {address} {credentials} {key_option}", status)

    def transfer(self, pool: str, disk: str, size_bytes: int, data: bytes = b"") -> bytes:
        """Write data to the start of a disk, and return its first bytes."""

        async def run() -> bytes:
            client = VolumeClient(network := real_world().network, self.cloud.folder.root, pool)
            async with open_export(network, (await client.attach(disk, "test")).uri) as export:
                for at in range(0, len(data), 4 * MIB):
                    await export.write(at, data[at : at + 4 * MIB])
                await export.flush()
                starts = range(0, size_bytes, 4 * MIB)
                pieces = [await export.read(at, min(4 * MIB, size_bytes - at)) for at in starts]
            await client.detach(disk, "test")
            return b"".join(pieces)

        return trio.run(run)

    def health(self) -> str:
        return self.cloud.atoll("health").stdout


def back_up(operator: Operator, key: Path) -> tuple[bytes, bytes]:
    """Return the final content of a standalone volume, and the start of a Cinder volume."""
    cloud, draw = operator.cloud, random.Random(0).randbytes
    operator.add_target(f"--new-key-file {key}")
    operator.volume("create", "disk", "--size", SIZE_BYTES)
    compressible = distinct_bytes((SIZE_BYTES - 32 * MIB) // 2).hex().encode()
    data = draw(12 * MIB) + bytes(20 * MIB) + compressible
    operator.transfer("default", "disk", 0, data)
    operator.offsite("schedule disk far --last 2 --every 5s")
    wait_for(lambda: operator.json("schedules")[0]["rehearsed_s"], PATIENCE_S)
    cloud.kill("keeper")
    data = operator.transfer("default", "disk", SIZE_BYTES, draw(MIB))
    first = operator.json("list far")[-1]["id"]
    wait_for(lambda: operator.json("list far")[0]["parent"] > first[17:], PATIENCE_S)
    operator.offsite("schedule disk far --last 2 --daily 1")

    volume = cloud.make("volume", size=1, name="db", metadata={"role": "primary"})
    cloud.do("POST", f"volumes/{volume['id']}/action", {"os-set_bootable": {"bootable": True}})
    image = {"os-set_image_metadata": {"metadata": {"hw_firmware_type": "uefi"}}}
    cloud.do("POST", f"volumes/{volume['id']}/action", image)
    start = operator.transfer("cinder", volume["id"], 8 * MIB, draw(5 * MIB))
    snapshot = cloud.make("snapshot", volume_id=volume["id"])
    operator.offsite("schedule db far --cinder --hourly 24")
    wait_for(lambda: all(one["backup_s"] for one in operator.json("schedules")), PATIENCE_S)

    # A revert replaces the disk. The schedule follows, and its next backup is incremental.
    cloud.do("POST", f"volumes/{volume['id']}/action", {"revert": {"snapshot_id": snapshot["id"]}})
    disk = cloud.settled(f"volumes/{volume['id']}")["provider_id"]
    assert disk != volume["id"]
    wait_for(lambda: cloud.atoll("volume", "offsite", "run", "db", "far").stdout, PATIENCE_S)
    (backup,) = [one for one in operator.json("list far") if one["subject"]["disk"] == disk][-1:]
    assert backup["new_bytes"] == 0
    return data, start


def fail_a_backup(operator: Operator) -> None:
    operator.volume("snapshot", "disk", "monday")
    assert "has snapshots" in operator.volume("delete", "disk", status=2)
    operator.volume("delete", "disk", "--with-snapshots")
    assert "the volume was deleted" in operator.offsite("run disk far", 2)
    wait_for(lambda: "the backup of volume disk to far failed" in operator.health(), PATIENCE_S)
    variables = operator.cloud.credentials()
    (url,) = re.findall(r"^Dashboard +(\S+)$", operator.cloud.screen, re.MULTILINE)
    with requests.Session() as browser:
        browser.headers["sec-fetch-site"] = "same-origin"
        browser.post(f"{url}/sign-in", {"user": "admin", "password": variables["OS_PASSWORD"]})
        page = browser.get(f"{url}/operator/backups").text
    for text in ("the volume was deleted", "On time", "keeps 24 hourly"):
        assert text in page
    wait_for(lambda: read(operator.cloud.folder.metrics, OFFSITE_SCHEDULES).get(("failed",)))
    operator.offsite("unschedule disk far")
    wait_for(lambda: "backup" not in operator.health(), PATIENCE_S)


def test_a_new_cloud_restores_what_a_deleted_one_backed_up(tmp_path: Path) -> None:
    key, wrong_key = tmp_path / "key", tmp_path / "wrong"
    wrong_key.write_text("00" * 32)
    with minio_server(tmp_path / "minio") as minio:
        (s3 := minio.client()).create_bucket(Bucket="backups")
        with volume_cloud(tmp_path / "old", "admin", "dashboard") as cloud:
            data, start = back_up(Operator(cloud, minio), key)
            fail_a_backup(Operator(cloud, minio))
        shutil.rmtree(tmp_path / "old")

        with volume_cloud(tmp_path / "new") as cloud:
            operator = Operator(cloud, minio)
            assert "wrong key" in operator.add_target(f"--key-file {wrong_key}", 2)
            operator.add_target(f"--key-file {key}")
            operator.offsite("restore far disk again")
            assert operator.transfer("default", "again", SIZE_BYTES) == data

            volume_id = operator.json("restore far db database --cinder")["volume"]
            volume = cloud.settled(f"volumes/{volume_id}")
            assert (volume["name"], volume["size"], volume["bootable"]) == ("database", 1, "true")
            assert volume["metadata"] == {"role": "primary"}
            assert volume["volume_image_metadata"] == {"hw_firmware_type": "uefi"}
            assert operator.transfer("cinder", volume["provider_id"], 8 * MIB) == start

            operator.offsite("rehearse far db")
            for chunk in s3.list_objects_v2(Bucket="backups", Prefix="site/chunks/")["Contents"]:
                stored = s3.get_object(Bucket="backups", Key=chunk["Key"])["Body"].read()
                s3.put_object(Bucket="backups", Key=chunk["Key"], Body=stored[:-1])
            assert "is damaged" in operator.offsite("restore far disk broken", 2)
            assert "broken" not in operator.volume("list")


def test_a_locked_target_restores_after_every_object_was_deleted_by_name(tmp_path):
    key, data = tmp_path / "key", random.Random(0).randbytes(5 * MIB)
    with minio_server(tmp_path / "minio") as minio, volume_cloud(tmp_path / "cloud") as cloud:
        operator, s3 = Operator(cloud, minio), minio.client()
        minio.mc("mb", "--with-lock", "m/backups")
        operator.add_target(f"--new-key-file {key}")
        operator.volume("create", "disk", "--size", len(data))
        operator.transfer("default", "disk", 0, data)
        operator.offsite("schedule disk far --last 1")
        operator.offsite("run disk far")
        minio.mc("retention", "set", "--default", "compliance", "1d", "m/backups")
        first = operator.offsite("run disk far").split()[0]
        operator.offsite("run disk far")
        assert "is locked until" in operator.offsite(f"forget far {first}", 2)
        operator.offsite("unschedule disk far")
        operator.offsite("remove-target far")

        versions = s3.list_object_versions(Bucket="backups")["Versions"]
        assert len(versions) == 9, (
            "the marker, two chunks with their hashes, and the two locked backups"
        )
        for version in versions:
            s3.delete_object(Bucket="backups", Key=version["Key"])
            with suppress(s3.exceptions.ClientError):
                s3.delete_object(
                    Bucket="backups", Key=version["Key"], VersionId=version["VersionId"]
                )
        operator.add_target(f"--key-file {key}")
        operator.offsite("restore far disk again")
        assert operator.transfer("default", "again", len(data)) == data
