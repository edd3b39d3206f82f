"""Nodes of df910c93 and of today store, read and delete each other's fragments and copies."""

import random
from contextlib import ExitStack
from itertools import product

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cloud.swift_client import SwiftClient, log_in
from tests.released.test_released_services import RELEASED

pytestmark = [pytest.mark.long, pytest.mark.slow]

POLICIES = ("copies", "coded")
SIZES = (70_000, 2**20, 9 * 2**20 + 1)


def s3_client(node, known):
    return boto3.client(
        "s3",
        endpoint_url=f"http://127.0.0.1:{node.port}",
        region_name=known["AWS_REGION"],
        aws_access_key_id=known["AWS_ACCESS_KEY_ID"],
        aws_secret_access_key=known["AWS_SECRET_ACCESS_KEY"],
        config=Config(retries={"total_max_attempts": 1}),
    )


def check_s3_deletions(clients):
    """Old nodes delete in a round of agreement, and new ones with a plain write."""
    clients[0].create_bucket(Bucket="mixed")
    for key, writer, deleter in product("abcd", clients, clients):
        name = {"Bucket": "mixed", "Key": key}
        writer.put_object(**name, Body=bytes(SIZES[0]), IfNoneMatch="*")
        with pytest.raises(ClientError, match="PreconditionFailed"):
            deleter.put_object(**name, IfNoneMatch="*")
        deleter.delete_object(**name)
        with pytest.raises(ClientError, match="NoSuchKey"):
            writer.get_object(**name)
        assert writer.list_objects_v2(Bucket="mixed")["KeyCount"] == 0
    clients[-1].delete_bucket(Bucket="mixed")


@pytest.mark.skipif(not RELEASED.exists(), reason="`make test-long` builds df910c93")
def test_a_cluster_of_two_versions(tmp_path):
    cloud = RunningCloud(tmp_path / "data")
    cloud.program = [str(RELEASED)]
    try:
        cloud.start("--nodes", "4", "--policy", "copies=3", "--policy", "coded=ec:2+2")
        login, known = log_in(cloud), cloud.credentials()
        assert cloud.stop() == 0
    finally:
        cloud.end()
    with ExitStack() as stack:
        nodes = [RunningCloud(cloud.folder.node(number).root) for number in range(4)]
        nodes[0].program = nodes[1].program = cloud.program
        for node in nodes:
            stack.callback(node.end)
            node.launch("--workers", "1")
        assert all(node.comes_up() for node in nodes)
        wait_for(lambda: {device["state"] for device in nodes[3].fleet()["devices"]} == {"up"})
        clients = [stack.enter_context(SwiftClient(node, login)) for node in nodes]
        for policy in POLICIES:
            assert clients[0].put(f"/{policy}", X_Storage_Policy=policy).status == 201
        for policy, size, writer in product(POLICIES, SIZES, (0, 3)):
            path = f"/{policy}/{size}-{writer}"
            data = random.Random(path).randbytes(size)
            assert clients[writer].put(path, data).status == 201
            assert all(client.get(path).body == data for client in clients), path
        files = [node.payload_files(number) for number, node in enumerate(nodes)]
        assert sum(map(len, files)) == 2 * len(SIZES) * (3 + 4)
        check_s3_deletions([s3_client(node, known) for node in nodes])
    assert [error for node in nodes for error in node.surprises()] == []
