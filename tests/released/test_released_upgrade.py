"""Builds of released versions are upgraded, taken back, and in the end refused."""

import json
import re
import shutil
from datetime import UTC, datetime
from pathlib import Path

import pytest
import requests
from botocore.exceptions import ClientError

from atoll.cluster import read_cluster
from atoll.releases import RELEASES
from atoll.sql.safety_copy import copy_folder
from atoll.world import real_world
from storage.node.join_token import legacy_token
from storage.rpc.settings import RpcSettings
from tests.cloud.journal import Writer
from tests.cloud.running_cloud import ATOLL, RunningCloud, wait_for
from tests.cloud.swift_client import SwiftClient, log_in
from tests.cluster.test_cluster_joining import FLAGS, PATIENCE_S, free_address
from tests.cluster.writing import Writing
from tests.distinct import distinct_bytes
from tests.released import stored
from tests.released.test_released_builds import BUILDS, POLICIES
from tests.tiers import needs

PROGRAMS = {name: [str(BUILDS / commit / ".venv/bin/atoll")] for name, commit in RELEASES.items()}
IS_BUILT = all(Path(program).exists() for (program,) in PROGRAMS.values())
ISSUER = "https://localhost"
NEEDS_CURRENT = "need Atoll 0.4.0"
LACKS_FEATURES = "uses features that Atoll 0.4.0 lacks"
RECONNECT_S = 3 * RpcSettings().reconnect_s_max

pytestmark = [
    pytest.mark.long,
    pytest.mark.slow,
    pytest.mark.skipif(not IS_BUILT, reason="`make test-long` builds the releases"),
]


@pytest.fixture
@needs("process")
def nodes(tmp_path_factory):
    folder = tmp_path_factory.mktemp("nodes")  # paths of sockets are short
    nodes = [RunningCloud(folder / str(number)) for number in range(4)]
    yield nodes
    for node in nodes:
        node.end()


def run(node, *arguments, status=0):
    result = node.atoll(*arguments, patience_s=PATIENCE_S)
    assert result.returncode == status, result.stdout + result.stderr
    return result.stdout + result.stderr


def found(node, *options):
    """Create a cluster and start its first node; return the command that joins it."""
    seed = free_address()
    run(node, "cluster", "init", "--address", seed, *options)
    node.start(*FLAGS)
    return "node", "join", seed, "--token", node.atoll("cluster", "token").stdout.strip()


def switch(node, program, flags=FLAGS):
    assert node.stop() == 0
    node.program = program
    node.start(*flags)


def refusal_of(node, release, join):
    node.program = PROGRAMS[release]
    return run(node, *join, "--address", free_address(), "--devices", "0", status=2)


def is_reminded(node):
    wait_for(lambda: node.fleet()["upgrade"], PATIENCE_S)
    reasons = json.loads(node.atoll("health", "--json").stdout)["reasons"]
    return "upgrade_unfinished" in [reason["check"] for reason in reasons]


def finish(node):
    wait_for(lambda: "ready; run" in run(node, "upgrade", "check"), PATIENCE_S)
    assert is_reminded(node)
    run(node, "upgrade", "finish")
    assert not is_reminded(node)


def check_cannot_start(node, release, flags):
    assert node.stop() == 0
    assert node.surprises() == []
    node.program = PROGRAMS[release]
    assert not node.try_to_start(*flags)
    assert node.wait() != 0
    assert (LACKS_FEATURES if release == "0.4.0" else NEEDS_CURRENT) in node.errors.splitlines()[-1]


def test_a_new_cluster_refuses_older_nodes(nodes):
    *join, _ = found(nodes[0], "--no-tls")
    join.append(legacy_token(read_cluster(real_world().disk, nodes[0].folder.root)))
    stored.client(nodes[0], "iam").create_instance_profile(InstanceProfileName="web")
    for release in ("0.2.0", "0.3.0"):
        refusal = refusal_of(nodes[1], release, join)
        assert f"need Atoll 0.5.0 on every node. The refused node runs {release}" in refusal
    assert not is_reminded(nodes[0])


@pytest.mark.parametrize(
    "title", ["IAM instance profiles", "IAM OpenID Connect providers", "Imports"]
)
def test_data_of_the_previous_release_keeps_an_older_node_out(nodes, title, tmp_path):
    first, latecomer, source, _ = nodes
    first.program = PROGRAMS["0.3.0"]
    first.folder.root.mkdir()
    first.folder.config_file.write_text(f'oidc.providers.corp.issuer = "{ISSUER}"\n')
    join = found(first, "--no-tls")
    iam = stored.client(first, "iam")
    if title == "Imports":
        source.start(*FLAGS)
        stored.client(source, "s3").create_bucket(Bucket="photos")
        keys, secret = source.credentials(), tmp_path / "secret"
        secret.write_text(keys["AWS_SECRET_ACCESS_KEY"])
        login = "--user", keys["AWS_ACCESS_KEY_ID"], "--secret-file", str(secret)
        run(first, "keeper", "pause", "importer")
        url = f"http://127.0.0.1:{source.port}"
        run(first, "import", "run", "old", "--from", url, *login, "--no-wait")
    elif "profiles" in title:
        iam.create_instance_profile(InstanceProfileName="web")
    else:
        iam.create_open_id_connect_provider(Url=ISSUER)
    switch(first, ATOLL)
    assert f"{title} need Atoll 0.3.0 on every node." in refusal_of(latecomer, "0.2.0", join)
    switch(first, PROGRAMS["0.3.0"])  # the record does not stop it
    assert len(first.fleet()["nodes"]) == 1
    assert first.surprises() == []


@pytest.mark.parametrize("release", ["0.3.0", "0.4.0"])
@pytest.mark.parametrize("size", [("--devices", "3"), ("--nodes", "3")], ids=["one", "three"])
def test_a_machine_returns_with_what_the_new_release_wrote(nodes, size, release):
    node, flags = nodes[0], (*stored.FLAGS, "--workers", "1")
    node.program = PROGRAMS[release]
    node.start(*flags, *POLICIES, *size)
    node.program = ATOLL
    assert "no migration prevents" in run(node, "upgrade", "check")
    wait_for(lambda: f"runs {release}" in run(node, "upgrade", "finish", status=2))
    switch(node, ATOLL, flags)
    facts = stored.store(node)
    switch(node, PROGRAMS[release], flags)
    stored.check(node, facts)
    switch(node, ATOLL, flags)
    finish(node)
    check_cannot_start(node, release, flags)
    node.program = ATOLL
    node.start(*flags)
    stored.check(node, facts)
    assert not is_reminded(node)


def test_the_older_release_opens_the_copy_of_its_tables(nodes):
    node, tables = nodes[0], nodes[0].folder.root / "sql"
    node.program = PROGRAMS["0.2.0"]
    node.start(*stored.FLAGS)
    node.program = ATOLL
    assert "identity will be migrated" in run(node, "upgrade", "check", status=1)
    switch(node, ATOLL, stored.FLAGS)
    assert node.stop() == 0
    shutil.rmtree(tables)
    copy_folder(tables).rename(tables)
    node.program = PROGRAMS["0.2.0"]
    run(node, "control", "renew")


def test_keys_rotate_only_after_the_upgrade(nodes):
    def check_refusals(reason):
        for command in ("cluster rotate-keys --yes", "encryption rotate", "encryption retire"):
            assert reason in run(one, *command.split(), status=2)
        assert [read_cluster(real_world().disk, node.folder.root) for node in (one, two)] == [
            keys
        ] * 2

    one, two, *_ = nodes
    one.program = two.program = PROGRAMS["0.3.0"]
    run(two, *found(one), "--address", free_address(), "--devices", "0")
    two.start(*FLAGS)
    keys, name = read_cluster(real_world().disk, one.folder.root), {"Bucket": "abc", "Key": "a"}
    switch(one, ATOLL)
    check_refusals("0.3.0")
    stored.client(one, "s3").create_bucket(Bucket="abc")
    stored.client(one, "s3").put_object(**name, Body=b"data", ServerSideEncryption="AES256")
    assert stored.client(two, "s3").get_object(**name)["Body"].read() == b"data"
    stored.client(two, "s3").put_object(**name, Body=b"older", ServerSideEncryption="AES256")
    switch(two, ATOLL)
    check_refusals("upgrade finish")
    finish(one)
    for command in ("cluster rotate-keys --yes", "encryption rotate", "encryption retire"):
        assert "incomplete" not in run(two, *command.split())
    assert stored.client(one, "s3").get_object(**name)["Body"].read() == b"older"


def is_whole(node):
    fleet = node.fleet()
    is_up = [device["state"] for device in fleet["devices"]] == ["up"] * 3
    return is_up and fleet["rings"]["stage"] == "rest" and fleet["under_replicated"] == 0


def switch_under_load(node, program, other, container):
    """Restart a node with another release while a client writes through another node."""
    with SwiftClient(other) as client:
        assert client.put(f"/{container}").status == 201
    writer = Writer(other, log_in(other), container, 0)
    writing = Writing([writer], (container, container))
    writer.start()
    try:
        writing.go_on()
        switch(node, program)
        writing.go_on()
    finally:
        writer.stop()
    wait_for(lambda: is_whole(node), PATIENCE_S)
    return writing


def try_to_create_profile(node):
    """Return None if the node refuses because it has not yet reconnected to another one."""
    try:
        return stored.client(node, "iam").create_instance_profile(InstanceProfileName="web")
    except ClientError as error:
        if "does not respond" not in str(error):
            raise
        return None


@pytest.mark.parametrize("release", ["0.4.0", "0.3.0", "0.2.0"])
def test_a_rolling_upgrade_is_finished(nodes, release):
    one, two, three, latecomer = nodes
    way_back = max(release, "0.3.0")
    needed = "need Atoll 0.5.0" if release == "0.4.0" else NEEDS_CURRENT
    for node in nodes:
        node.program = PROGRAMS[release]
    join = found(one)
    for node in (two, three):
        run(node, *join, "--address", free_address())
        node.start(*FLAGS)
    wait_for(lambda: is_whole(one), PATIENCE_S)
    written = []

    def step(node, program, other):
        written.append(switch_under_load(node, program, other, f"c{len(written)}"))
        for writing in written:
            writing.check(node)

    step(one, ATOLL, two)
    assert f"runs {release}" in run(one, "upgrade", "finish", status=2)
    assert re.search(f"waiting: .* {needed}", run(one, "status", "--verbose"))
    step(two, ATOLL, one)
    step(three, ATOLL, two)
    wait_for(lambda: try_to_create_profile(two), RECONNECT_S)
    step(two, PROGRAMS[way_back], three)
    assert stored.client(two, "iam").list_instance_profiles()["InstanceProfiles"]
    step(two, ATOLL, one)
    finish(three)

    refusal = refusal_of(latecomer, release, join)
    assert f"need Atoll 0.5.0 on every node. The refused node runs {release}" in refusal
    assert [surprise for node in (one, three) for surprise in node.surprises()] == []
    check_cannot_start(two, release, FLAGS)
    for writing in written:
        writing.check(one)


def test_buckets_are_restored_and_shared_during_an_upgrade(nodes):
    one, two, three, _ = nodes
    for node in nodes:
        node.program = PROGRAMS["0.4.0"]
    join = found(one)
    for node in (two, three):
        run(node, *join, "--address", free_address())
        node.start(*FLAGS)
    wait_for(lambda: is_whole(one), PATIENCE_S)
    switch(one, ATOLL, (*FLAGS, "--set", "s3.minio_compatibility=true"))
    new, old = stored.client(one, "s3"), stored.client(two, "s3")

    def contents(s3):
        names = [entry["Key"] for entry in s3.list_objects_v2(Bucket="undo")["Contents"]]
        return {name: s3.get_object(Bucket="undo", Key=name)["Body"].read() for name in names}

    run(one, "bucket", "create", "undo", "--keep-deleted", "7d", "--access", "upload")
    original = {str(n): distinct_bytes(40_000 * n, seed=n) for n in range(6)}
    for name, body in original.items():
        old.put_object(Bucket="undo", Key=name, Body=body)
    original["anonymous"] = b"from anybody"
    url = f"http://127.0.0.1:{one.port}/undo/anonymous"
    assert requests.put(url, original["anonymous"], timeout=60).ok
    time = datetime.now(UTC).isoformat()
    old.delete_object(Bucket="undo", Key="2")
    old.put_object(Bucket="undo", Key="3", Body=b"overwritten")
    run(one, "bucket", "restore", "undo", "--to", time, "--yes")
    assert contents(new) == contents(old) == original

    rule = {"Filter": {}, "Status": "Enabled"}
    rule["NoncurrentVersionExpiration"] = {"NewerNoncurrentVersions": 3}
    keep_newest = {"Bucket": "undo", "LifecycleConfiguration": {"Rules": [rule]}}
    with pytest.raises(ClientError, match=r"Atoll 0\.5\.0"):
        new.put_bucket_lifecycle_configuration(**keep_newest)
    for node in (two, three):
        switch(node, ATOLL)
    finish(one)
    new.put_bucket_lifecycle_configuration(**keep_newest)
    assert contents(stored.client(three, "s3")) == original
