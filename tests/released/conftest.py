"""Clouds that start in the data folders that a released version wrote."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cloud.running_cloud import RunningCloud
from tests.released.stored import FLAGS, unpack
from tests.tiers import needs

HERE = Path(__file__).parent


@pytest.fixture(
    params=[
        pytest.param("one", marks=pytest.mark.smoke),
        # The nodes' ports are stored, and other tests' connections could have them.
        pytest.param("four", marks=[pytest.mark.sandbox, pytest.mark.long]),
    ]
)
@needs("process")
def released(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[RunningCloud]:
    """A running cloud of today on a data folder of then: one node, or four."""
    cloud = RunningCloud(unpack(HERE / "8145d16" / f"{request.param}.tar.xz", tmp_path))
    try:
        assert cloud.try_to_start(*FLAGS), cloud.errors[-4000:]
        yield cloud
    finally:
        cloud.end()
    assert cloud.surprises() == []
