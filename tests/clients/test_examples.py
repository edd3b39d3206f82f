"""Each example of the start screen does what it says, alone on a new cloud."""

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.clients.clients import ROOT
from tests.cloud.running_cloud import RunningCloud
from tests.tiers import needs

pytestmark = pytest.mark.slow

PROGRAMS = (Path(sys.executable).parent, *(ROOT / ".venv-clients").glob("*/bin"))


@pytest.fixture
@needs("process")
def cloud(tmp_path: Path) -> Iterator[RunningCloud]:
    """A cloud that has not been started, in the folder where `atoll up` makes one."""
    cloud = RunningCloud(tmp_path / "atoll-data")
    yield cloud
    cloud.end()
    assert cloud.surprises() == []


def command_of(screen: str, label: str) -> str:
    """Return a line's command, without the part that installs a client."""
    (command,) = re.findall(rf"^{label} +(?:.*apt-get install .*? && )?(.*)$", screen, re.MULTILINE)
    return command


def run(example: str, folder: Path) -> str:
    """Run commands as a user would; return what they print."""
    path = os.pathsep.join((*map(str, PROGRAMS), os.environ["PATH"]))
    done = subprocess.run(
        ["bash", "-eu"],
        input=example,
        env={"PATH": path, "HOME": str(folder), "LANG": "C.UTF-8"},
        cwd=folder,
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert done.returncode == 0, f"{example}: {done.stdout}{done.stderr}"
    assert not done.stderr, done.stderr
    return done.stdout


@pytest.mark.long
def test_start_screen(cloud: RunningCloud, tmp_path: Path) -> None:
    flags = ("--listen", "127.0.0.1:0", "--workers", "1", "--services", "storage,identity")
    screen = cloud.atoll("up", "--detach", "--tls", "--name", "localhost", *flags).stdout
    assert run(command_of(screen, "Bucket"), tmp_path) == "make_bucket: photos\n"
    for listing in ("swift list", "openstack container list -f value"):
        assert run(f"{command_of(screen, 'Keys')}\n{listing}", tmp_path) == "photos\n"
    assert run(command_of(screen, "Stop"), tmp_path) == "stopped\n"
