"""Processes that the kernel holds."""

import os
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from atoll.supervisor.hung import hang_up, waits
from tests.atoll.supervisor.toy_harness import wait_for

HELD = "import ctypes, time; ctypes.PyDLL(None).vfork(); time.sleep(3600)"
"""The kernel holds who calls vfork until its child becomes another program, as a disk would."""


@pytest.fixture
def connection() -> Iterator[tuple[socket.socket, socket.socket]]:
    """A connection between us and whoever gets its second end."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        ours = socket.create_connection(listener.getsockname())
        theirs, _ = listener.accept()
    with ours, theirs:
        yield ours, theirs


@pytest.mark.process
def test_process_that_is_held_is_known_and_hung_up_for(
    connection: tuple[socket.socket, socket.socket],
) -> None:
    ours, theirs = connection
    process = subprocess.Popen([sys.executable, "-c", HELD], pass_fds=(theirs.fileno(),))
    theirs.close()
    try:
        wait_for(lambda: bool(waits(process.pid)))
        assert waits(process.pid) == waits(process.pid)
        hang_up(process.pid)
        ours.settimeout(10)
        assert ours.recv(1) == b""
    finally:
        for child in Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text().split():
            os.kill(int(child), signal.SIGKILL)
        process.kill()
        process.wait()


@pytest.mark.process
def test_process_that_has_ended_is_not_held() -> None:
    with subprocess.Popen([sys.executable, "-c", ""]) as process:
        process.wait()
        assert not waits(process.pid)
        hang_up(process.pid)
