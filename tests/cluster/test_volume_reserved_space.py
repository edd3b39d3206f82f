"""Objects and thin volumes fill real disks, and leave a reserved volume its space."""

import os
import subprocess

import pytest
from botocore.exceptions import ClientError

from storage.device.held_space import FILE
from tests.cloud.running_cloud import wait_for
from tests.cloud.volume_commands import ask, run, volume
from tests.cluster.small_disks import nodes_on_disks

pytestmark = [pytest.mark.long, pytest.mark.sandbox]

MIB = 2**20
DISK_MIB, VOLUME_MIB, OBJECT_MIB = 1024, 256, 16


def fill(s3, prefix):
    """Store objects until one is refused; return the MiB that were stored."""
    body = os.urandom(OBJECT_MIB * MIB)
    for stored_mib in range(0, DISK_MIB, OBJECT_MIB):
        try:
            s3.put_object(Bucket="filling", Key=f"{prefix}/{stored_mib}", Body=body)
        except ClientError as error:
            if error.response["ResponseMetadata"]["HTTPStatusCode"] != 507:
                raise
            return stored_mib
    pytest.fail("no object was refused")


def overwrite_command(node, name):
    uri = ask(node, lambda client: client.attach(name, "guest")).uri
    job = "--rw=randwrite --bs=256k --iodepth=4 --end_fsync=1 --verify=crc32c --verify_state_save=0"
    return ["fio", "--name=job", "--ioengine=nbd", f"--uri={uri}", "--randrepeat=0", *job.split()]


def test_a_reserved_volume_can_be_overwritten_in_a_full_cluster(tmp_path):
    with nodes_on_disks(tmp_path, DISK_MIB * MIB) as nodes:
        first, second, third = nodes
        files = [node.storage.volumes / FILE for node in nodes]
        volume(first, "create", "reserved", "--size", f"{VOLUME_MIB}M")
        wait_for(lambda: all(file.exists() for file in files), 60)
        (s3 := second.s3()).create_bucket(Bucket="filling")
        assert fill(s3, "before")

        volume(third, "create", "thin", "--size", "1G", "--overcommit")
        thin = subprocess.run(overwrite_command(third, "thin"), capture_output=True, timeout=120)
        assert b"No space left" in thin.stdout + thin.stderr

        command = overwrite_command(first, "reserved")
        for number in range(2):
            run(*command, patience_s=300)
            fill(s3, f"between-{number}")

        ask(first, lambda client: client.detach("reserved", "guest"))
        ask(first, lambda client: client.delete("reserved"))
        wait_for(lambda: not any(file.exists() for file in files), 120)
        wait_for(lambda: fill(s3, "after"), 120)
