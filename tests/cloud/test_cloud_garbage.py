"""What a request makes is freed when it ends.

A cycle would keep it, with its body, until Python's collector runs. That costs a worker a quarter
of its time. Compiled code makes cycles of its own, so this needs a real cloud.
"""

import re

import pytest

from tests.cloud.running_cloud import RunningCloud, wait_for
from tests.cloud.swift_client import Login, SwiftClient
from tests.cloud.test_cloud_s3 import s3_client

pytestmark = pytest.mark.slow

ROUNDS = 60
EAGER = ("--set", "process.collect_after_objects=700", "--set", "metrics.publish_interval_s=0.1")


def collected(cloud: RunningCloud) -> dict[str, float]:
    """Return what worker and disk process have collected, as they tell it from now on."""

    def told(metric: str) -> dict[str, float]:
        with SwiftClient(cloud, Login("", "")) as client:
            text = client.get("/-/metrics").body.decode()
        line = rf'atoll_process_{metric}_total{{name="(worker-0|disk-0)"}} (.+)'
        return {name: float(value) for name, value in re.findall(line, text)}

    for _ in range(2):  # the first news may have been on its way
        old = told("cpu_seconds")
        wait_for(lambda old=old: len(told("cpu_seconds").items() - old.items()) == 2)
    return told("collected_objects")


@pytest.mark.sample(layout=[()])
@pytest.mark.parametrize("layout", [(), ("--devices=4", "--policy=ec:2+2")])
def test_requests_leave_no_cycles(cloud: RunningCloud, layout: tuple[str, ...]) -> None:
    cloud.start("--workers", "1", *layout, *EAGER)
    s3, swift = s3_client(cloud, cloud.credentials()), SwiftClient(cloud)
    s3.create_bucket(Bucket="tidy")

    def use(rounds: int) -> dict[str, float]:
        for body in (b"small", bytes(200_000)) * (rounds // 2):
            where = {"Bucket": "tidy", "Key": "s3"}
            s3.put_object(**where, Body=body)
            assert s3.get_object(**where)["Body"].read() == body
            s3.head_object(**where)
            s3.list_objects_v2(Bucket="tidy")
            s3.delete_object(**where)
            assert swift.put("/tidy/swift", body).status == 201
            assert swift.get("/tidy/swift").body == body
        return collected(cloud)

    with swift:
        before, after = use(20), use(ROUNDS)  # the first ones have the start's garbage collected
    assert all(after[name] - before[name] < 5 * ROUNDS for name in after), (before, after)
