"""Fixtures of the tests against real clouds."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cloud.running_cloud import RunningCloud
from tests.tiers import needs

LONG = "a folder whose path is longer than what the kernel takes as the address of a Unix socket"


@pytest.fixture
@needs("process")
def cloud(tmp_path: Path) -> Iterator[RunningCloud]:
    """A cloud that has not been started, far from the root; it must never be surprised."""
    (tmp_path / LONG).mkdir()
    cloud = RunningCloud(tmp_path / LONG / "data")
    yield cloud
    cloud.end()
    assert cloud.surprises() == []


@pytest.fixture(scope="module")
@needs("process")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningCloud]:
    """A running cloud of two workers for tests that only ask it, each for its own containers."""
    cloud = RunningCloud(tmp_path_factory.mktemp("running") / "data")
    try:
        cloud.start("--workers", "2")
        yield cloud
    finally:
        cloud.end()
    assert cloud.surprises() == []
