"""`atoll bucket restore` as a process: killed, at a quota, on a full disk, and without a node."""

import os
import subprocess
import sys

import pytest

from storage.buckets.connection import remote_endpoint, run_connected
from tests.cloud import conftest as cloud_fixtures
from tests.cloud import test_cloud_full_disk as full_disk
from tests.cloud.running_cloud import wait_for
from tests.storage.buckets.accident import contents, protected

pytestmark = [pytest.mark.long, pytest.mark.slow]
cloud, small_disk = cloud_fixtures.cloud, full_disk.small_disk
KEYS = [f"many/{number:03}" for number in range(100)]


class User:
    """Runs `atoll bucket` against a node, on a bucket in which a mistake has happened."""

    def __init__(self, node):
        keys = {name: text for name, text in node.credentials().items() if name.startswith("AWS_")}
        url = f"http://127.0.0.1:{node.port}"
        self._variables = {**os.environ, **keys, "AWS_ENDPOINT_URL": url}
        self._endpoint = remote_endpoint(url, keys)
        self.time, self.before, self.after = run_connected(self._endpoint, self._make_mistake)

    async def _make_mistake(self, connection):
        accident = await protected(connection, part_size_bytes=5 * 2**20, more_keys=KEYS)
        await accident.happen()
        for key in KEYS:
            await accident.bucket.request("DELETE", key)
        return accident.time, accident.expected, await contents(accident.bucket)

    def contents(self):
        return run_connected(self._endpoint, lambda to: contents(to.bucket("photos")))

    def start(self, *words):
        command = [sys.executable, "-m", "atoll", "bucket", *words]
        streams = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        return subprocess.Popen(command, env=self._variables, text=True, **streams)

    def start_restore(self):
        return self.start("restore", "photos", "--to", self.time, "--yes")


def finish(process, status=0):
    try:
        output, _ = process.communicate(timeout=120)
    finally:
        process.kill()
    sys.stdout.write(output)
    assert process.returncode == status, output
    return output


def test_a_quota_a_killed_command_and_a_dead_node(cluster):
    user, s3 = User(cluster.nodes[0]), cluster.nodes[0].s3()

    def restored():
        return s3.list_objects_v2(Bucket="photos", Prefix="many/")["KeyCount"]

    def versions():
        return len(s3.list_object_versions(Bucket="photos", Prefix="many/")["Versions"])

    finish(user.start("set", "photos", "--quota", str(10 * 2**20 + 240_000)))
    output = finish(user.start_restore(), 1)
    assert "stopped at many/" in output
    assert "Raise the quota" in output
    undo = next(line for line in output.splitlines() if line.startswith("To undo"))
    count = restored()
    assert count > 0
    finish(user.start("set", "photos", "--quota", "1G"))

    process = user.start_restore()
    wait_for(lambda: restored() > count)
    process.kill()
    finish(process, -9)
    count = restored()
    assert count < len(KEYS)

    process = user.start_restore()
    wait_for(lambda: restored() > count + 8)  # more than the killed command had under way
    with cluster.nodes[1].paused():  # unlike a killed node, it is not restarted
        assert process.poll() is None
        finish(process)
        assert user.contents() == user.before
    assert versions() == 2 * len(KEYS)
    finish(user.start(*undo.partition("atoll bucket ")[2].split(), "--yes"))
    assert user.contents() == user.after


@pytest.mark.root
@pytest.mark.parametrize("small_disk", [full_disk.mount_tmpfs], indirect=True)
def test_a_full_disk(small_disk, cloud):
    cloud.start(*full_disk.FLAGS)
    user = User(cloud)
    spare = small_disk / "spare"
    spare.write_bytes(bytes(17 * 2**20))
    output = finish(user.start_restore(), 1)
    assert "stopped at parts: the store answered 507" in output
    spare.unlink()
    finish(user.start_restore())
    assert user.contents() == user.before
