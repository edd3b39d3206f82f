"""One cluster of four nodes that as many tests as possible share."""

from collections.abc import Iterator

import pytest

from tests.cluster.running_cluster import RunningCluster
from tests.tiers import needs


@pytest.fixture(scope="module")
@needs("process")
def shared_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningCluster]:
    """A running cluster; nothing that tests do to it may surprise it."""
    cluster = RunningCluster(tmp_path_factory.mktemp("cluster") / "data")
    try:
        cluster.start()
        yield cluster
    finally:
        cluster.end()
    assert cluster.surprises() == []


@pytest.fixture
def cluster(shared_cluster: RunningCluster) -> RunningCluster:
    """The cluster of the file's tests, whole again after what the test before did to it."""
    shared_cluster.wait_until_whole()
    return shared_cluster
