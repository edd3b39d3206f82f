"""One cloud with identity for all tests of OpenStack's own clients."""

from collections.abc import Iterator

import pytest

from tests.cloud.running_cloud import RunningCloud
from tests.tiers import needs


@pytest.fixture(scope="module")
@needs("process")
def cloud(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningCloud]:
    """A cloud that serves; it must never be surprised."""
    cloud = RunningCloud(tmp_path_factory.mktemp("openstack") / "data")
    try:
        cloud.start("--workers", "1", "--services", "identity")
        yield cloud
    finally:
        cloud.end()
    assert cloud.surprises() == []
