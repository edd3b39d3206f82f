"""An operator gives a bucket another storage policy, on one node."""

import json
from collections.abc import Iterator

import pytest

from tests.cloud.running_cloud import RunningCloud
from tests.cloud.swift_client import SwiftClient
from tests.distinct import distinct_bytes
from tests.tiers import needs

pytestmark = pytest.mark.slow
FLAGS = ("--workers", "1", "--devices", "3", "--policy", "2", "--policy", "cold=ec:2+1")


@pytest.fixture(scope="module")
@needs("process")
def cloud(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningCloud]:
    cloud = RunningCloud(tmp_path_factory.mktemp("moves") / "data")
    try:
        cloud.start(*FLAGS)
        yield cloud
    finally:
        cloud.end()
    assert cloud.surprises() == []


@pytest.mark.long
def test_a_container_gets_another_policy(cloud: RunningCloud) -> None:
    with SwiftClient(cloud) as client:
        assert client.put("/photos").status == 201
        bodies = {"small": b"small", "big": distinct_bytes(512_000)}
        etags = {
            name: client.put(f"/photos/{name}", body).headers["etag"]
            for name, body in bodies.items()
        }
        done = cloud.atoll("container", "move", "AUTH_demo/photos", "--policy", "cold", "--json")
        assert done.returncode == 0, done.stderr
        assert json.loads(done.stdout) == {"container": "AUTH_demo/photos", "policy": "cold"}
        assert client.head("/photos").headers["x-storage-policy"] == "cold"
        for name, body in bodies.items():
            answer = client.get(f"/photos/{name}")
            assert (answer.body, answer.headers["etag"]) == (body, etags[name])
        assert cloud.atoll("fsck").returncode == 0


@pytest.mark.long
@pytest.mark.parametrize(
    ("place", "policy", "reason"),
    [
        ("AUTH_demo/none", "cold", "there is no container 'AUTH_demo/none'"),
        ("AUTH_demo", "cold", "name one as ACCOUNT/CONTAINER"),
        ("AUTH_demo/photos", "warm", "there is no storage policy 'warm' to move to; there are"),
    ],
)
def test_bad_input_is_refused(cloud: RunningCloud, place: str, policy: str, reason: str) -> None:
    done = cloud.atoll("container", "move", place, "--policy", policy)
    assert done.returncode == 2
    assert reason in done.stderr
    assert done.stderr.count("\n") == 1
