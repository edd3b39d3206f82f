"""A store on a real FUSE file system works, or else refuses to start and says what is missing."""

import subprocess
import sys
from contextlib import closing
from random import Random

import pytest

from atoll.supervisor.forks import forking
from atoll.world import DiskError, real_world
from tests.atoll.world.fuse import fuse_mount
from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cloud.test_cloud_s3 import s3_client
from tests.cloud.volume_commands import volume

pytestmark = pytest.mark.process

CRASH = """
import os, pathlib, sys
from atoll.world import real_world
real_world().disk.create(pathlib.Path(sys.argv[1])).write(b"half an upload")
os._exit(0)
"""


@pytest.mark.long
def test_objects_and_volumes_work_and_a_restart_deletes_unfinished_files(tmp_path):
    bodies = {str(size): Random(size).randbytes(size) for size in (100, 100_000, 6_000_000)}
    with fuse_mount(tmp_path) as mounted:
        cloud = RunningCloud(mounted / "data")
        try:
            cloud.start("--workers", "1")
            with closing(s3_client(cloud, cloud.credentials())) as s3:
                s3.create_bucket(Bucket="photos")
                for key, body in bodies.items():
                    s3.put_object(Bucket="photos", Key=key, Body=body)
            assert cloud.stop() == 0
            folder = mounted / "data/devices/d0/payload/ff"
            subprocess.run([sys.executable, "-c", CRASH, folder], check=True, timeout=60)
            (leftover,) = folder.glob(".*")
            cloud.start("--workers", "1")
            wait_for(lambda: not leftover.exists())
            with closing(s3_client(cloud, cloud.credentials())) as s3:
                for key, body in bodies.items():
                    assert s3.get_object(Bucket="photos", Key=key)["Body"].read() == body
            volume(cloud, "create", "disk", "--size", "8M")
            uri = volume(cloud, "attach", "disk")["uri"]
            (source := tmp_path / "source").write_bytes(Random(0).randbytes(8 * 2**20))
            subprocess.run(["nbdcopy", "--flush", source, uri], check=True, timeout=60)
            copy = subprocess.check_output(["nbdcopy", uri, "-"], timeout=60)
            assert copy == source.read_bytes()
        finally:
            cloud.end()
        assert cloud.surprises() == []


async def test_a_folder_without_sockets_is_named(tmp_path):
    with pytest.raises(DiskError, match=f"create a Unix socket in the file system at {tmp_path}"):
        async with forking(tmp_path / "missing" / "forks.sock", "", real_world().disk):
            pass


@pytest.mark.long
def test_the_start_names_what_is_missing(tmp_path):
    with fuse_mount(tmp_path, "-o", "direct_io") as mounted:
        cloud = RunningCloud(mounted / "data")
        try:
            result = cloud.atoll("up", "--detach", "--services=storage", "--listen=127.0.0.1:0")
        finally:
            cloud.atoll("down")
    assert result.returncode == 2
    assert "file system lacks shared memory maps (mmap): No such device" in result.stderr
