"""Creating a thing once is a lock, whichever node one asks, and while one of them is silent."""

from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest
from botocore.exceptions import ClientError

from tests.cloud.running_cloud import wait_for
from tests.cluster.running_cluster import RunningCluster, RunningNode

pytestmark = pytest.mark.slow

LOCKS = 8


@pytest.mark.long
def test_one_of_all_creators_gets_the_lock(cluster: RunningCluster) -> None:
    silent, *others = cluster.nodes

    def is_made() -> bool:  # not before the nodes of a new cluster have met
        try:
            others[0].s3().create_bucket(Bucket="locks")
        except ClientError as error:
            return error.response["Error"]["Code"] == "BucketAlreadyOwnedByYou"
        return True

    def take(node: RunningNode, number: int) -> tuple[int, int, str]:
        body = f"{node.index}"
        try:
            clients[node.index].put_object(
                Bucket="locks", Key=f"{number}", Body=body, IfNoneMatch="*"
            )
        except ClientError as error:
            return number, error.response["ResponseMetadata"]["HTTPStatusCode"], body
        return number, 200, body

    wait_for(is_made)
    clients = {node.index: node.s3() for node in others}
    with silent.paused(), ThreadPoolExecutor(2 * len(others)) as threads:
        tasks = [
            threads.submit(take, node, number)
            for number in range(LOCKS)
            for node in (*others, *others)
        ]
        found = [task.result() for task in tasks]
    for number in range(LOCKS):
        answers = Counter(status for one, status, _ in found if one == number)
        assert answers == {200: 1, 412: 2 * len(others) - 1}
        winner = next(body for one, status, body in found if (one, status) == (number, 200))
        for node in cluster.nodes:
            held = node.s3().get_object(Bucket="locks", Key=f"{number}")
            assert held["Body"].read().decode() == winner
