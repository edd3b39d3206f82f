"""A new user loses half of a bucket to `aws s3 sync --delete`, and gets it back."""

import json
import sys
from datetime import UTC, datetime

import pytest

from tests.clients.s3.bench import MIB, contents, random_bytes

pytestmark = [pytest.mark.long, pytest.mark.process]


def test_half_of_a_bucket_is_deleted_and_restored(bench, shared_cloud, s3):
    def aws(*arguments):
        return bench.run(bench.installed("awscli", "aws"), "s3", *arguments)

    def local(*arguments):
        done = shared_cloud.atoll("bucket", *arguments)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def remote(*arguments):
        return bench.run(sys.executable, "-m", "atoll", "bucket", *arguments)

    def etags():
        return {one["Key"]: one["ETag"] for one in s3.list_objects_v2(Bucket="undo")["Contents"]}

    tree = bench.folder / "tree"
    files = [tree / f"földer {number % 3}" / f"{number}+%.bin" for number in range(40)]
    for number, path in enumerate(files):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(random_bytes(17 * MIB if number == 2 else 1000 * number, number))
    original = contents(tree)
    local("create", "undo", "--keep-deleted", "7d")
    aws("sync", "tree", "s3://undo")
    original_etags, time = etags(), datetime.now(UTC).isoformat()

    for path in files[::2]:
        path.unlink()
    files[1].write_bytes(b"overwritten")
    (tree / "new").write_bytes(b"new")
    aws("sync", "--delete", "tree", "s3://undo")
    assert json.loads(remote("show", "undo", "--json"))["objects"] == 21

    assert "21 to restore" in remote("restore", "undo", "--to", time, "--dry-run")
    assert "1 deleted, 0 skipped, 19 unchanged" in local("restore", "undo", "--to", time, "--yes")
    aws("sync", "s3://undo", "down")
    assert contents(bench.folder / "down") == original
    assert etags() == original_etags
    assert "0 skipped, 41 unchanged" in local("restore", "undo", "--to", time)
