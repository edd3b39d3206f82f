import pytest

from tests.helm.cluster import ChartCluster


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with ChartCluster(tmp_path_factory.mktemp("kubernetes")) as cluster:
        cluster.start()
        yield cluster
