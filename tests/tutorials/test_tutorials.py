"""Runs the ``console`` blocks of the tutorials and the README, and compares their output.

Each page runs in one shell, in a sandbox where the default ports are free. In the expected output,
"…" matches any text. `atoll up` and `atoll down` stand in for `make up` and `make down`, which
would change the checkout and the host; tests/hosts/test_fresh_hosts.py runs those.
"""

import subprocess
from pathlib import Path

import pytest

from tests.compute.launch_samples import as_flags, write_catalog
from tests.image.web_server import WebServer
from tests.pages import PATH, README, ROOT, matches, steps_of

pytestmark = [pytest.mark.slow, pytest.mark.sandbox(deadline_s=1800)]

TUTORIALS = ROOT / "docs" / "tutorial"
SEPARATOR = "-- end of command --"
PROLOGUE = """\
trap 'atoll down > /dev/null' EXIT
set -eo pipefail
"""


def follow(page: Path, folder: Path, up_flags: str = "", *headings: str) -> None:
    """Start a cloud with these flags, and type a page's commands into a shell."""
    steps = [(f"atoll up --detach {up_flags}", "Dashboard  http://127.0.0.1:5000/dashboard…")]
    steps += [step[1:] for step in steps_of(page.read_text(), *headings)]
    script = PROLOGUE + "".join(f"{command}\necho '{SEPARATOR}'\n" for command, _ in steps)
    script = script.replace("make down", "atoll down")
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


@pytest.mark.long
def test_first_bucket(tmp_path: Path) -> None:
    follow(TUTORIALS / "first-bucket.md", tmp_path)


@pytest.mark.long
@pytest.mark.guest
def test_first_server_after_first_bucket(tmp_path: Path) -> None:
    follow(TUTORIALS / "first-bucket.md", tmp_path, "--services dashboard")  # as without root
    follow(TUTORIALS / "first-server.md", tmp_path)


@pytest.mark.long
@pytest.mark.guest
def test_readme(tmp_path: Path) -> None:
    """The small image stands in for Debian, which tests/compute/test_first_minutes.py boots."""
    with WebServer() as web:
        tiny = (ROOT / "build" / "tiny.qcow2").read_bytes()
        settings = write_catalog(tmp_path / "catalog.toml", web, "debian-13", tiny)
        headings = ("Your first bucket", "Your first virtual machine")
        follow(README, tmp_path, as_flags(settings), *headings)
