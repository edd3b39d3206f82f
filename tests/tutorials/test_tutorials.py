"""Runs the ``console`` blocks of the tutorials and the README, and compares their output.

Each page runs in one shell, in a sandbox where the default ports are free. In the expected output,
"…" matches any text.
"""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = [pytest.mark.slow, pytest.mark.sandbox(deadline_s=1800)]

ROOT = Path(__file__).parents[2]
TUTORIALS = ROOT / "docs" / "tutorial"
ENVIRONMENT = Path(sys.executable).parents[1]
CLIENTS = (ROOT / ".venv-clients" / name / "bin" for name in ("aws", "openstack"))
PATH = os.pathsep.join((*map(str, CLIENTS), str(ENVIRONMENT / "bin"), os.environ["PATH"]))
BLOCK = re.compile(r"^```console\n(.*?)^```", re.MULTILINE | re.DOTALL)
STEP = re.compile(r"^\$ ((?:.*\\\n)*.*)\n((?:(?!\$ ).*\n)*)", re.MULTILINE)
SEPARATOR = "-- end of command --"
# `make` does what the Makefile does once everything is built.
PROLOGUE = """\
make() { if [ "$1" = up ]; then atoll up --detach ${2#ARGS=}; else atoll "$1"; fi; }
trap 'atoll down > /dev/null' EXIT
set -eo pipefail
"""
OWN_COMMANDS = ("make ", ".venv/bin/atoll ")
"""Their wording may change, so only their exit status is checked."""


def follow(page: Path, folder: Path) -> None:
    """Type a page's commands into a shell, as a reader would."""
    steps = [step for block in BLOCK.findall(page.read_text()) for step in STEP.findall(block)]
    assert steps
    script = PROLOGUE + "".join(f"{command}\necho '{SEPARATOR}'\n" for command, _ in steps)
    done = subprocess.run(
        ["bash", "-c", script],
        env={"PATH": PATH, "HOME": str(folder), "LANG": "C.UTF-8"},
        cwd=folder,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=600,
        check=False,
    )
    *outputs, rest = done.stdout.split(f"{SEPARATOR}\n")
    assert done.returncode == 0, (steps[len(outputs) :][:1], rest)
    for (command, expected), output in zip(steps, outputs, strict=True):
        if not command.startswith(OWN_COMMANDS):
            pattern = ".*".join(map(re.escape, expected.strip().split("…")))
            assert re.fullmatch(pattern, output.strip(), re.DOTALL), (command, output)


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    (tmp_path / ".venv").symlink_to(ENVIRONMENT)
    return tmp_path


def test_first_bucket(checkout: Path) -> None:
    follow(TUTORIALS / "first-bucket.md", checkout)


@pytest.mark.long
@pytest.mark.guest
def test_first_server_after_first_bucket(checkout: Path) -> None:
    follow(TUTORIALS / "first-bucket.md", checkout)
    follow(TUTORIALS / "first-server.md", checkout)


@pytest.mark.long
@pytest.mark.guest
def test_readme(checkout: Path) -> None:
    follow(ROOT / "README.md", checkout)
