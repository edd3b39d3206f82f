"""A released version, built from the history, fills folders that this one opens whole."""

from pathlib import Path

import pytest

from tests.cloud.running_cloud import ATOLL, RunningCloud
from tests.released.stored import FLAGS, check, store

pytestmark = [pytest.mark.long, pytest.mark.slow]
BUILDS = Path(__file__).parents[2] / "build"
POLICIES = ("--policy", "2", "--policy", "cold=ec:2+1")


@pytest.mark.parametrize("size", [("--devices", "3"), ("--nodes", "4")], ids=["one", "four"])
@pytest.mark.parametrize("version", ["8145d16"])
def test_a_folder_opens_anew(version: str, size: tuple[str, ...], tmp_path_factory) -> None:
    program = BUILDS / version / ".venv" / "bin" / "atoll"
    if not program.exists():
        pytest.skip(f"{version} is not built: `make test-long` does it if the history has it")
    cloud = RunningCloud(tmp_path_factory.mktemp("old") / "data")  # short, for its Unix sockets
    cloud.expected_errors += ("storage.proxy.errors.",)  # as it was called then
    try:
        cloud.program = [str(program)]
        cloud.start(*FLAGS, *POLICIES, *size)
        facts = store(cloud)
        assert cloud.stop() == 0
        cloud.program = ATOLL
        cloud.start(*FLAGS)
        check(cloud, facts)
    finally:
        cloud.end()
    assert cloud.surprises() == []
