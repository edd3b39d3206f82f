"""A new user's way to a shell: `atoll up`, then the line that it prints, in a terminal.

The catalog is a local web server with the Debian image that tools/long/debian.sh builds.
"""

import json
import os
import pty
import re
import select
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.compute.launch_samples import as_flags, bootable_iso, write_catalog
from tests.compute.real_cloud import processes
from tests.compute.test_metadata import KEY
from tests.image.web_server import WebServer

pytestmark = [pytest.mark.long, pytest.mark.guest, pytest.mark.sandbox(deadline_s=1800)]

DEBIAN = Path(__file__).parents[2] / "build" / "debian.qcow2"
PATIENCE_S = 900
_ESCAPES = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")


class User:
    """Somebody with an empty home folder, and `atoll` on the PATH."""

    def __init__(self, home):
        path = os.pathsep.join((str(Path(sys.executable).parent), os.environ["PATH"]))
        environment = {"PATH": path, "HOME": str(home), "LANG": "C.UTF-8", "TERM": "xterm"}
        self.home = home
        self._context = {"env": environment | {"COLUMNS": "100"}, "cwd": home}

    def run(self, line, status=0):
        done = subprocess.run(
            ["bash", "-c", line],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=PATIENCE_S,
            check=False,
            **self._context,
        )
        sys.stdout.write(f"$ {line}\n{done.stdout}")
        assert done.returncode == status, done.stdout
        return done.stdout

    def converse(self, line, *steps):
        """Run a line in a terminal, wait for each pattern and type its reply; return the screen."""
        ours, theirs = pty.openpty()
        terminal = dict.fromkeys(("stdin", "stdout", "stderr"), theirs)
        process = subprocess.Popen(
            ["setsid", "-wc", "bash", "-c", line], **terminal, **self._context
        )
        os.close(theirs)
        screen, until_s = b"", time.monotonic() + PATIENCE_S
        try:
            for pattern, reply in steps:
                start = len(screen)
                while not re.search(pattern, screen[start:]):
                    assert select.select([ours], [], [], max(0, until_s - time.monotonic()))[0]
                    screen += os.read(ours, 65536)
                os.write(ours, reply)
            assert process.wait(60) == 0
        finally:
            text = _ESCAPES.sub("", screen.decode(errors="replace"))
            sys.stdout.write(f"$ {line}\n{text[-3000:]}\n")
            process.kill()
            process.wait()
            os.close(ours)
        return text


@pytest.fixture
def user(tmp_path):
    home = tmp_path / "a 100% new home"
    home.mkdir()
    user = User(home)
    yield user
    user.run("atoll down")
    assert not list(processes("qemu-system"))


def test_up_and_launch_give_a_shell(user):
    assert DEBIAN.exists(), "tools/long/debian.sh"
    with WebServer() as web:
        settings = write_catalog(user.home / "catalog.toml", web, "debian-13", DEBIAN.read_bytes())
        screen = user.run(f"atoll up --detach {as_flags(settings)}")
        (line,) = re.findall(r"^Server +(.*)$", screen, re.MULTILINE)
        screen = user.converse(
            line, (rb"debian@web:~\$", b"echo $((6 * 7)) $HOSTNAME; exit\n"), (rb"42 web", b"")
        )
    assert re.search(r"Downloading debian-13 .* [0-9.]+/[0-9.]+ MiB", screen)
    assert "has no host key" not in screen
    assert user.run("atoll ssh web 'whoami; exit 7'", status=7) == "debian\n"
    assert re.search(r"web +ACTIVE +done +\S+ +m1.small +debian-13", user.run("atoll ls"))
    user.converse("atoll console web", (rb"Ctrl-\]", b"\r"), (rb"web login:", b"\x1d"))
    assert user.run("atoll rm web") == "deleted web\n"


def test_an_iso_and_a_script_from_windows(user):
    user.run("atoll up --detach")
    (user.home / "setup.iso").write_bytes(bootable_iso())
    user.run("atoll launch setup.iso pc --size nano")
    user.run("timeout 90 sh -c 'until atoll console pc --log | grep from.the.CD; do sleep 1; done'")
    assert user.run("atoll console pc --screen").startswith("http://127.0.0.1:5000/console/vnc?")
    user.run("atoll rm pc")

    (user.home / "boot.sh").write_bytes(
        b"#!/bin/sh\r\necho hi > /tmp/index.html\r\nhttpd -h /tmp\r\n"
    )
    user.run("atoll launch tiny web --size nano --open 80 --user-data boot.sh")
    (web,) = json.loads(user.run("atoll ls --json"))
    assert user.run(f"curl -s --noproxy '*' -m 30 http://{web['address']}/") == "hi\n"
    assert "has no host key" in user.run("atoll ssh web hostname")
    assert user.run("atoll ssh web hostname") == "web\n"
    assert "42" in user.run("echo 'echo $((6 * 7))' | atoll console web")
    (hosts,) = (user.home / ".local/state/atoll/known_hosts").iterdir()
    hosts.write_text(f"{web['id']} {KEY}\n")
    assert "Host key verification failed" in user.run("atoll ssh web true", status=255)
    hosts.write_text("")  # as the `ssh-keygen -R` that ssh suggests does
    user.run("atoll ssh web true")

    (user.home / "boot.sh").write_bytes(b"#!/bin/sh\ntrue\r\n")
    output = user.run("atoll launch tiny bad --size nano --user-data boot.sh", status=2)
    assert "exit code 127. The user data has Windows line ends" in output
    user.run("atoll rm web bad")
