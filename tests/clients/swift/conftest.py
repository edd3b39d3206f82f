"""Fixtures of the tests with the clients that people have: one cloud for all of them."""

from collections.abc import Iterator

import pytest

from tests.cloud.running_cloud import RunningCloud
from tests.tiers import needs


@pytest.fixture(scope="module")
@needs("process")
def cloud(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningCloud]:
    """A cloud that serves; it must never be surprised."""
    cloud = RunningCloud(tmp_path_factory.mktemp("cloud") / "data")
    try:
        cloud.start()
        yield cloud
    finally:
        cloud.end()
    assert cloud.surprises() == []
