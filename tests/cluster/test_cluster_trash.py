"""With the bugs of `deletion_bugs.py`, a real cluster loses nothing, and raises the alert."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from botocore.exceptions import ClientError

from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cloud.swift_client import SwiftClient
from tests.cluster.running_cluster import RunningNode
from tests.distinct import distinct_bytes

pytestmark = [pytest.mark.process, pytest.mark.long]

FLAGS = (
    *("--nodes", "3", "--devices", "3", "--workers", "1"),
    *("--policy", "coded=ec:2+1,default", "--policy", "cold=3,class=GLACIER"),
    *("--set", "storage.reconstruction_interval_s=2"),
    *("--set", "storage.keeper_nice=0"),
    *("--set", "supervisor.ready_deadline_s=300"),
)
PATIENCE_S = 120
OBJECTS = {str(size): distinct_bytes(size, size) for size in (100, 20_000, 300_000, 3_000_000)}
LARGE = OBJECTS["3000000"]


class BuggyCluster(RunningCloud):
    def __init__(self, folder, signals):
        super().__init__(folder / "data")
        (folder / "sitecustomize.py").write_text("import tests.cluster.deletion_bugs")
        path = f"{folder}:{Path(__file__).parents[2]}"
        self.is_forked, self.signals = False, signals
        self._environment |= {"PYTHONPATH": path, "SIGNALS": str(signals), "ATOLL_INTERPRETED": "1"}
        self.nodes = [RunningNode(self, index) for index in range(3)]

    def total(self, fact):
        roles = (role for node in self.nodes for role in node.status()["roles"])
        return sum(role["status"].get(fact, 0) for role in roles)

    def await_signal(self, signal):
        wait_for((self.signals / signal).exists, PATIENCE_S)

    @contextmanager
    def stalled(self, name):
        try:
            self.await_signal(f"{name} stalled")
            yield
        finally:
            (self.signals / f"{name} resumed").touch()

    def run(self, *command):
        done = self.atoll(*command, patience_s=PATIENCE_S)
        assert done.returncode == 0, done.stdout + done.stderr
        return done


@pytest.fixture(scope="module")
def signals():
    with TemporaryDirectory() as folder:
        Path(folder).chmod(0o1777)  # a cluster that root starts runs as another user
        yield Path(folder)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, signals):
    cluster = BuggyCluster(tmp_path_factory.mktemp("trash"), signals)
    try:
        cluster.start(*FLAGS)
        for node in cluster.nodes:
            node.refresh()
        assert "trash_restored" not in cluster.atoll("health", "--json").stdout
        yield cluster
    finally:
        cluster.end()
    assert cluster.surprises() == []


@pytest.fixture
def s3(cluster):
    with closing(cluster.nodes[0].s3()) as client:
        yield client


@pytest.fixture
def check(cluster):
    """Return a function that reads objects through another node, and expects the alert."""
    before = cluster.total("trash_restores")

    def check(bucket, objects):
        with closing(cluster.nodes[1].s3()) as s3:
            for key, data in objects.items():
                assert s3.get_object(Bucket=bucket, Key=key)["Body"].read() == data
            assert {one["Key"] for one in s3.list_objects(Bucket=bucket)["Contents"]} == set(
                objects
            )
        wait_for(lambda: cluster.total("trash_restores") > before)
        assert "trash_restored" in cluster.atoll("health", "--json").stdout
        events = [one for one in cluster.events() if "restored from the trash" in one["event"]]
        assert any(bucket in one["container"] for one in events)

    return check


def put_all(s3, bucket, **options):
    for key, data in OBJECTS.items():
        s3.put_object(Bucket=bucket, Key=key, Body=data, **options)


def upload(s3, bucket, key, data):
    """Upload a part; return the arguments that name the upload, and those that complete it."""
    names = {"Bucket": bucket, "Key": key}
    names["UploadId"] = s3.create_multipart_upload(**names)["UploadId"]
    part = {"PartNumber": 1, "ETag": s3.upload_part(**names, PartNumber=1, Body=data)["ETag"]}
    return names, {**names, "MultipartUpload": {"Parts": [part]}}


def test_a_fast_clock_takes_the_fragments_of_a_running_upload(cluster, s3, check):
    s3.create_bucket(Bucket="clock")
    before = cluster.total("trash_bytes")
    with ThreadPoolExecutor() as pool:
        put = pool.submit(s3.put_object, Bucket="clock", Key="o", Body=LARGE)
        with cluster.stalled("clock"):
            wait_for(lambda: cluster.total("trash_bytes") >= before + 1.5 * len(LARGE), PATIENCE_S)
    put.result()
    check("clock", {"o": LARGE})


def test_a_slow_purge_empties_the_hidden_containers_of_the_next_bucket(cluster, s3, check):
    rules = [{"AllowedMethods": ["GET"], "AllowedOrigins": ["https://example.com"]}]
    s3.create_bucket(Bucket="purge")
    with ThreadPoolExecutor() as pool, SwiftClient(cluster.nodes[2]) as swift:
        deletion = pool.submit(s3.delete_bucket, Bucket="purge")
        with cluster.stalled("purge"):
            assert swift.put("/purge").status == 201
            for key, data in OBJECTS.items():
                s3.complete_multipart_upload(**upload(s3, "purge", key, data)[1])
            s3.put_object(Bucket="purge", Key="cold", Body=LARGE, StorageClass="GLACIER")
            s3.put_bucket_cors(Bucket="purge", CORSConfiguration={"CORSRules": rules})
            _, completion = upload(s3, "purge", "open", LARGE)
            cluster.run("keeper", "pause", "auditor")
    deletion.result()
    check("purge", OBJECTS | {"cold": LARGE})
    assert "objects restored from the trash" in cluster.run("fsck").stderr
    cluster.run("keeper", "resume")
    s3.complete_multipart_upload(**completion)
    assert s3.get_object(Bucket="purge", Key="open")["Body"].read() == LARGE
    with closing(cluster.nodes[2].s3()) as other:
        assert other.get_bucket_cors(Bucket="purge")["CORSRules"] == rules


def test_an_overtaken_mover_clears_the_policy_that_the_bucket_returned_to(cluster, s3, check):
    s3.create_bucket(Bucket="mover")
    put_all(s3, "mover")
    for key in ("deleted before", "deleted after", "overwritten"):
        s3.put_object(Bucket="mover", Key=key, Body=LARGE)
    cluster.run("container", "move", "AUTH_demo/mover", "--policy", "cold")
    with cluster.stalled("mover"):
        s3.delete_object(Bucket="mover", Key="deleted before")
        cluster.run("container", "move", "AUTH_demo/mover", "--policy", "coded")
    cluster.await_signal("mover done")
    s3.delete_object(Bucket="mover", Key="deleted after")
    s3.put_object(Bucket="mover", Key="overwritten", Body=b"new")
    check("mover", OBJECTS | {"overwritten": b"new"})
    cluster.run("fsck")
    for key in ("deleted before", "deleted after"):
        with pytest.raises(ClientError, match="NoSuchKey"):
            s3.get_object(Bucket="mover", Key=key)


def test_an_abort_takes_the_parts_of_an_unlisted_object(cluster, s3, check):
    s3.create_bucket(Bucket="abort")
    names, completion = upload(s3, "abort", "o", LARGE)
    with pytest.raises(ClientError):
        s3.complete_multipart_upload(**completion)
    before = cluster.total("trash_restores")
    s3.abort_multipart_upload(**names)
    wait_for(lambda: cluster.total("trash_restores") > before, PATIENCE_S)  # without any read
    check("abort", {"o": LARGE})


def test_a_slow_writer_points_to_a_swept_tier_object(s3, check):
    s3.create_bucket(Bucket="tier")
    put_all(s3, "tier", StorageClass="GLACIER")
    check("tier", OBJECTS)


def test_a_slow_repair_clears_the_fragments_on_its_targets(cluster, s3, check):
    s3.create_bucket(Bucket="repair")
    s3.put_object(Bucket="repair", Key="o", Body=LARGE)
    (cluster.signals / "repair due").touch()
    cluster.await_signal("repair done")
    check("repair", {"o": LARGE})


def test_a_slow_reaper_empties_an_account_that_was_created_again(cluster, s3, check):
    s3.create_bucket(Bucket="reaper")
    for users in cluster.folder.root.rglob("users.toml"):
        users.write_text(users.read_text().replace('["admin"', '["reseller_admin", "admin"'))
    cluster.run("reload")
    with SwiftClient(cluster.nodes[2]) as swift:
        wait_for(lambda: swift.delete("").status == 204)
        with cluster.stalled("reaper"):
            assert swift.put("/reaper").status in (201, 202)
            put_all(s3, "reaper")
    cluster.await_signal("reaper done")
    check("reaper", OBJECTS)
