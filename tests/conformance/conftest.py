"""The store that the conformance tests share."""

import shutil

import pytest

from tests.cloud.running_cloud import RunningCloud
from tests.conformance.store import Store, configured_folder
from tests.tiers import needs


@pytest.fixture(scope="module")
@needs("process", "slow")
def store(tmp_path_factory):
    """One node with one device."""
    cloud = RunningCloud(configured_folder(tmp_path_factory.mktemp("store")))
    try:
        cloud.start()
        yield Store(cloud)
    finally:
        cloud.end()
    assert cloud.surprises() == []
    shutil.rmtree(cloud.folder.root)  # It holds about a gigabyte.
