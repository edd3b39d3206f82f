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

from tests.compute.launch_samples import as_flags, write_catalog
from tests.image.web_server import WebServer

pytestmark = [pytest.mark.slow, pytest.mark.sandbox(deadline_s=1800)]

ROOT = Path(__file__).parents[2]
TUTORIALS = ROOT / "docs" / "tutorial"
ENVIRONMENT = Path(sys.executable).parents[1]
CLIENTS = (ROOT / ".venv-clients" / name / "bin" for name in ("aws", "openstack"))
PATH = os.pathsep.join((*map(str, CLIENTS), str(ENVIRONMENT / "bin"), os.environ["PATH"]))
BLOCK = re.compile(r"^```console\n(.*?)^```", re.MULTILINE | re.DOTALL)
STEP = re.compile(r"^\$ ((?:.*\\\n)*.*)\n((?:(?!\$ ).*\n)*)", re.MULTILINE)
SEPARATOR = "-- end of command --"
PROLOGUE = """\
trap 'atoll down > /dev/null' EXIT
set -eo pipefail
"""


def follow(page: Path, folder: Path, up_flags: str = "") -> None:
    """Type a page's commands into a shell, as a reader would; `atoll up` gets more flags."""
    steps = [step for block in BLOCK.findall(page.read_text()) for step in STEP.findall(block)]
    assert steps
    script = PROLOGUE + "".join(f"{command}\necho '{SEPARATOR}'\n" for command, _ in steps)
    script = script.replace("atoll up ", f"atoll up {up_flags} ")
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
        assert matches(expected, output), (command, output)


def matches(expected: str, output: str) -> bool:
    pattern = ".*".join(map(re.escape, expected.strip().replace("\n…", "…").split("…")))
    return bool(re.fullmatch(pattern, output.strip(), re.DOTALL))


def test_first_bucket(tmp_path: Path) -> None:
    follow(TUTORIALS / "first-bucket.md", tmp_path)


@pytest.mark.long
@pytest.mark.guest
def test_first_server_after_first_bucket(tmp_path: Path) -> None:
    follow(TUTORIALS / "first-bucket.md", tmp_path)
    follow(TUTORIALS / "first-server.md", tmp_path)


@pytest.mark.long
@pytest.mark.guest
def test_readme(tmp_path: Path) -> None:
    """The small image stands in for Debian, which tests/compute/test_first_minutes.py boots."""
    with WebServer() as web:
        tiny = (ROOT / "build" / "tiny.qcow2").read_bytes()
        settings = write_catalog(tmp_path / "catalog.toml", web, "debian-13", tiny)
        follow(ROOT / "README.md", tmp_path, as_flags(settings))
