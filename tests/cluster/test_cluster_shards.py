"""Real nodes split and merge buckets with a low threshold, while clients write and nodes die."""

import json
import os
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from tests.cloud.running_cloud import wait_for
from tests.cloud.swift_client import SwiftClient, log_in
from tests.cluster.faulty_disk import filled
from tests.cluster.running_cluster import RunningCluster
from tests.tiers import needs

pytestmark = [pytest.mark.long, pytest.mark.slow]

ROWS_MAX = 40
WRITERS, NAMES_EACH = 3, 100
PATIENCE_S = 90
FLAGS = (f"--set=storage.shard_rows_max={ROWS_MAX}", "--set=storage.shard_interval_s=0.3")


@pytest.fixture(scope="module")
@needs("process")
def shared_cluster(tmp_path_factory):
    cluster = RunningCluster(tmp_path_factory.mktemp("cluster") / "data")
    try:
        cluster.start(*FLAGS)
        yield cluster
    finally:
        cluster.end()
    assert cluster.surprises() == []


def replacements(cluster, container):
    """Return by how many shards each split or merge of a container changed their number."""
    return [
        event["after"] - event["before"]
        for event in cluster.events()
        if event.get("event") == "shards replaced"
        and container in (event["container"], event["container"].rpartition("\0")[0])
    ]


def listed(s3, bucket, **options):
    pages = s3.get_paginator("list_objects_v2").paginate(
        Bucket=bucket, PaginationConfig={"PageSize": 70}, **options
    )
    return [entry["Key"] for page in pages for entry in page.get("Contents", ())]


def insist(request):
    """Repeat a request that met a dying node."""

    def attempt():
        with suppress(BotoCoreError, ClientError):
            return [request()]

    return wait_for(attempt, PATIENCE_S)[0]


def test_a_bucket_grows_and_shrinks_while_a_node_dies(cluster):
    clients = [node.s3() for node in cluster.nodes]
    clients[0].create_bucket(Bucket="logs")
    written = set()

    def write(writer):
        s3, other = clients[writer], clients[(writer + 1) % WRITERS]
        for number in range(NAMES_EACH):
            key = f"{number // 25}/{time.time_ns()}-{writer}"
            insist(lambda key=key: s3.put_object(Bucket="logs", Key=key, Body=b"12345"))
            written.add(key)
            if number % 5 == 0:
                acknowledged = set(written)
                keys = insist(lambda: listed(other, "logs"))
                assert keys == sorted(set(keys))
                assert acknowledged <= set(keys)

    with ThreadPoolExecutor(WRITERS) as pool:
        writers = [pool.submit(write, writer) for writer in range(WRITERS)]
        wait_for(lambda: replacements(cluster, "logs"), PATIENCE_S)
        cluster.nodes[-1].kill_node()
        for writer in writers:
            writer.result()
    cluster.wait_until_whole()
    wait_for(lambda: sum(replacements(cluster, "logs")) >= len(written) // ROWS_MAX, PATIENCE_S)
    keys = sorted(written)
    check_whole_bucket(cluster, clients[-1], keys)

    for at in range(0, len(keys), 60):
        objects = [{"Key": key} for key in keys[at : at + 60]]
        with pytest.raises(ClientError, match="BucketNotEmpty"):
            clients[1].delete_bucket(Bucket="logs")
        assert "Errors" not in clients[0].delete_objects(Bucket="logs", Delete={"Objects": objects})
        assert listed(clients[2], "logs") == keys[at + 60 :]
    wait_for(lambda: min(replacements(cluster, "logs")) < 0, PATIENCE_S)
    assert listed(clients[3], "logs") == []
    clients[1].delete_bucket(Bucket="logs")
    clients[2].create_bucket(Bucket="logs")
    assert listed(clients[3], "logs") == []


def check_whole_bucket(cluster, s3, keys):
    assert listed(s3, "logs") == keys
    assert listed(s3, "logs", Prefix="2/") == [key for key in keys if key.startswith("2/")]
    folders = s3.list_objects_v2(Bucket="logs", Delimiter="/")["CommonPrefixes"]
    assert [folder["Prefix"] for folder in folders] == ["0/", "1/", "2/", "3/"]
    with pytest.raises(ClientError, match="PreconditionFailed"):
        s3.put_object(Bucket="logs", Key=keys[0], IfNoneMatch="*")
    with SwiftClient(cluster.nodes[1], log_in(cluster)) as swift:
        response = swift.request("GET", "/logs?reverse=true")
        assert response.body.decode().split() == keys[::-1]
        headers = response.headers
        assert headers["x-container-object-count"] == str(len(keys))
        assert headers["x-container-bytes-used"] == str(5 * len(keys))
        assert not [name for name in headers if "shard" in name]
        assert b"shard" not in swift.get("").body
    wait_for(lambda: cluster.atoll("fsck").returncode == 0, PATIENCE_S)
    descriptions = cluster.folder.root.glob("node-*/devices/*/device.json")
    assert 3 in {json.loads(path.read_text())["format_version"] for path in descriptions}


def test_versions_and_uploads_are_listed_across_shards(cluster):
    s3, other = cluster.nodes[0].s3(), cluster.nodes[2].s3()
    s3.create_bucket(Bucket="kept")
    s3.put_bucket_versioning(Bucket="kept", VersioningConfiguration={"Status": "Enabled"})
    keys = [f"k{number:02}" for number in range(ROWS_MAX + 5)]
    versions, uploads = [], []
    for key in keys:
        ids = [s3.put_object(Bucket="kept", Key=key)["VersionId"] for _ in range(2)]
        versions += [(key, version) for version in reversed(ids)]
        uploads.append((key, s3.create_multipart_upload(Bucket="kept", Key=key)["UploadId"]))
    wait_for(lambda: replacements(cluster, "kept"), PATIENCE_S)
    wait_for(lambda: replacements(cluster, "\0uploads\0kept"), PATIENCE_S)
    for operation, field, name, expected in (
        ("list_object_versions", "Versions", "VersionId", versions),
        ("list_multipart_uploads", "Uploads", "UploadId", uploads),
    ):
        paginator = other.get_paginator(operation)
        pages = paginator.paginate(Bucket="kept", PaginationConfig={"PageSize": 7})
        assert [(one["Key"], one[name]) for page in pages for one in page[field]] == expected


@pytest.mark.root
@pytest.mark.process
@pytest.mark.parametrize("has_begun", [False, True])
def test_a_split_that_finds_the_disks_full_ends_once_there_is_room(tmp_path, has_begun):
    def signal_keepers(sign):
        for pid in keepers:
            os.kill(pid, sign)

    data = tmp_path / "data"
    data.mkdir()
    keys = [f"{number:03}" for number in range(8 * ROWS_MAX)]
    with ExitStack() as stack:
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=2g", "tmpfs", data], check=True)
        stack.callback(subprocess.run, ["umount", "--lazy", data], check=True)
        cluster = RunningCluster(data)
        stack.callback(cluster.end)
        cluster.start(*FLAGS)
        cluster.wait_until_whole()
        s3, other = cluster.nodes[0].s3(), cluster.nodes[2].s3()
        s3.create_bucket(Bucket="full")
        keepers = [node.pid("keeper") for node in cluster.nodes]
        signal_keepers(signal.SIGSTOP)
        for key in keys:
            s3.put_object(Bucket="full", Key=key)
        if has_begun:
            signal_keepers(signal.SIGCONT)
            wait_for(lambda: "replacing shards" in cluster.errors, PATIENCE_S)
            signal_keepers(signal.SIGSTOP)
        with filled(data):
            signal_keepers(signal.SIGCONT)
            for _ in range(20):  # deletions are how users make room
                time.sleep(0.5)
                s3.delete_object(Bucket="full", Key=keys.pop())
                assert listed(other, "full") == keys
        wait_for(lambda: sum(replacements(cluster, "full")) >= len(keys) // ROWS_MAX, PATIENCE_S)
        assert listed(other, "full") == keys
        wait_for(lambda: cluster.atoll("fsck").returncode == 0, PATIENCE_S)
