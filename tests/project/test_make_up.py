"""What `make up` starts and installs, depending on the user's rights."""

import os
import pty
import shutil
import subprocess

import pytest

from tests.schedule import ROOT

pytestmark = pytest.mark.process

PROGRAMS = {
    "bin/id": 'case $1 in -u) echo "${ID_UID:-1000}" ;; *) echo "ada $ID_GROUPS" ;; esac',
    "bin/sudo": """case $1 in
        -n) [ "$PASSWORD" = none ] ;;
        -v) echo asks; [ "$PASSWORD" = right ] ;;
        *) printf 'sudo '; exec "$@" ;;
    esac""",
    "bin/apt-get": "echo apt-get",
    "bin/ls": "exit 2",  # no network agent is installed
    ".venv/bin/atoll": 'echo "atoll $*"',
}
WHOLE_CLOUD = ["atoll setup --yes", "sudo atoll up"]
HINT = "To add servers, run `make down`, then `make up` with root or sudo."
STORE = ["atoll up --services dashboard", f"# This is the store and its console. {HINT}"]


@pytest.fixture
def shell(tmp_path):
    """Runs a command in a checkout with stand-ins for programs; returns its status and lines."""
    (tmp_path / "tools").mkdir()
    for name in ("apt.sh", "cloud.sh", "root.sh"):
        shutil.copy(ROOT / "tools" / name, tmp_path / "tools")
    for name, text in PROGRAMS.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o755)
    terminal = pty.openpty()

    def run(command, has_terminal=True, **variables):
        done = subprocess.run(
            ["sh", "-ec", command],
            cwd=tmp_path,
            env={"PATH": f"{tmp_path}/bin:{os.defpath}", **variables},
            stdin=terminal[1] if has_terminal else subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        return done.returncode, done.stdout.splitlines()

    yield run
    for descriptor in terminal:
        os.close(descriptor)


@pytest.mark.parametrize(
    ("user", "expected"),
    [
        ({"ID_UID": "0"}, ["atoll setup --yes", "atoll up"]),
        ({"PASSWORD": "none", "has_terminal": False}, WHOLE_CLOUD),
        ({"ID_GROUPS": "sudo", "PASSWORD": "right"}, ["asks", *WHOLE_CLOUD]),
        ({"ID_GROUPS": "sudo", "PASSWORD": "wrong"}, ["asks", *STORE]),
        ({"ID_GROUPS": "sudo", "PASSWORD": "right", "has_terminal": False}, STORE),
        ({"ID_GROUPS": "db-admin"}, STORE),
        ({"PASSWORD": "none", "SUDO": ""}, ["atoll up"]),
    ],
)
def test_rights_decide_what_starts(shell, user, expected):
    assert shell("tools/cloud.sh up", **user) == (0, expected)


@pytest.mark.parametrize(
    "arguments", ["up --services storage", "up --save", "up --data own", "up --data=own", "down"]
)
def test_the_users_choice_of_services_is_kept(shell, arguments):
    command = f"mkdir own; touch own/atoll.toml; tools/cloud.sh {arguments}"
    assert shell(command) == (0, [f"atoll {arguments}"])


def test_a_user_who_cannot_install_packages_gets_the_command(shell):
    status, (line,) = shell('say() { echo "$*"; }; . tools/apt.sh; apt_install gcc libssl-dev')
    assert status == 1
    assert line.endswith("Run as root: apt-get update && apt-get install -y gcc libssl-dev")
