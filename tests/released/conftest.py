"""Clouds that start in the data folders that a released version wrote."""

import sys
import tarfile
from collections.abc import Iterator
from pathlib import Path

import pytest

sys.path.append(str(Path(__file__).parents[1] / "cloud"))  # for running_cloud

from running_cloud import RunningCloud
from stored import FLAGS

from tests.tiers import needs

HERE = Path(__file__).parent


@pytest.fixture(
    params=sorted(HERE.glob("*/*.tar.xz")), ids=lambda path: path.parent.name + path.name
)
@needs("process")
def released(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[RunningCloud]:
    """A running cloud of today on a data folder of then: one node, or four."""
    with tarfile.open(request.param) as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)  # Python 3.11.4 has it
        archive.extractall(tmp_path)  # noqa: S202
    cloud = RunningCloud(tmp_path / request.param.name.removesuffix(".tar.xz"))
    try:
        assert cloud.try_to_start(*FLAGS), cloud.errors[-4000:]
        yield cloud
    finally:
        cloud.end()
    assert cloud.surprises() == []
