"""Each example of the start screen does what it says, alone on a new cloud."""

import os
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
_SETTING_OUT = ("Try ", "Or ")


@pytest.fixture
@needs("process")
def cloud(tmp_path: Path) -> Iterator[RunningCloud]:
    """A cloud that has not been started, in the folder where `atoll up` makes one."""
    cloud = RunningCloud(tmp_path / "atoll-data")
    yield cloud
    cloud.end()
    assert cloud.surprises() == []


def examples_of_screen(screen: str) -> list[str]:
    """Return the commands of each example, but for those that install a client.

    Those for servers run in a sandbox of their own (`tests/compute/test_first_steps.py`).
    """
    examples: list[str] = []
    for line in screen.splitlines():
        if line.startswith(("Servers ", "#")):
            break
        if line.startswith(_SETTING_OUT):
            assert "pip install" in line
            examples.append("")
        elif examples:
            examples[-1] += line + "\n"
    return examples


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


@pytest.mark.parametrize(
    ("number", "printed"), [(0, "debian-logo.png"), (1, "debian-logo.png"), (2, "photos")]
)
@pytest.mark.sample(number=[0, 1])
def test_start_screen(cloud: RunningCloud, tmp_path: Path, number: int, printed: str) -> None:
    flags = ("--listen", "127.0.0.1:0", "--workers", "1", "--services", "storage,identity")
    done = cloud.atoll("up", "--detach", *flags)
    examples = examples_of_screen(done.stdout)
    assert len(examples) == 3
    assert printed in run(examples[number], tmp_path)
