"""One process for the clouds of a whole test run: it has imported all roles, and forks them.

Most of a small cloud's start is imports. The nodes that `atoll up --nodes` starts share such a
process, too. Here it also forks `atoll` commands, whose imports take about a second each.
"""

import atexit
import json
import os
import resource
import select
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from contextlib import suppress
from functools import cache
from pathlib import Path

from atoll.compiled import INTERPRETED

SERVER_DEADLINE_S = 120
IS_MEASURED = "COVERAGE_PROCESS_START" in os.environ
BUILD = {INTERPRETED: "1" if IS_MEASURED else ""}
"""Real clouds run the compiled modules, except in `make coverage`, which cannot trace them."""
_PROGRAM = """
import sys
from functools import partial
from pathlib import Path
from atoll.up import start
start.supervise = partial(start.supervise, forks=Path(sys.argv.pop(1)))
from atoll.cli import main
main()
"""
_SERVER = Path(__file__).with_name("fork_server.py")
WITH_FORKS = [sys.executable, "-c", _PROGRAM]
"""An `atoll` whose first argument is the socket of `forks`."""
forks_commands = False
"""Set by tests/conftest.py. Long tests start each command anew, and so check its imports too."""


@cache
def forks() -> Path:
    """Return the socket that takes orders. The process behind it ends with this one."""
    folder = Path(tempfile.mkdtemp(prefix="atoll-forks-"))
    atexit.register(shutil.rmtree, folder)
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
        listener.bind(str(folder / "orders"))
        listener.listen()
        descriptor = str(listener.fileno())
        process = subprocess.Popen(
            [sys.executable, "-P", _SERVER, descriptor],
            env={**os.environ, **BUILD},
            stdin=subprocess.PIPE,  # which ends when this process does
            pass_fds=(listener.fileno(),),
            preexec_fn=_open_many_files,
            process_group=0,
        )
    atexit.register(process.communicate)
    return folder / "orders"


def _open_many_files() -> None:
    """Raise the limit of open files, as `atoll up` does."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def can_fork(environment: dict[str, str]) -> bool:
    """Tell whether a forked command would behave like a new Python with this environment."""
    return forks_commands and not IS_MEASURED and _read_at_start(environment) == _AT_START


def _read_at_start(environment: dict[str, str]) -> dict[str, str]:
    prefixes = ("PYTHON", "LD_", "LC_", "LANG", "TZ", "TMPDIR")
    return {name: value for name, value in environment.items() if name.startswith(prefixes)}


_AT_START = _read_at_start(os.environ)


class ForkedCommand:
    """A forked `python -c`, with the parts of `subprocess.Popen` that tests need.

    Attributes:
        stdout: a pipe from its output, unless that goes to a file.
    """

    def __init__(self, command, environment, *, stdout=None, stderr) -> None:
        self._command = list(map(os.fspath, command))
        self.returncode = self.stdout = None
        if stdout is None:
            readable, output = os.pipe()
            self.stdout = os.fdopen(readable)
        else:
            output = os.dup(stdout.fileno())
        request = {"command": self._command, "environment": environment, "folder": os.getcwd()}
        self._server = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._server.settimeout(SERVER_DEADLINE_S)
        self._server.connect(str(forks()))
        socket.send_fds(self._server, [json.dumps(request).encode()], (0, output, stderr.fileno()))
        os.close(output)
        self.pid = int(self._server.recv(64))

    def wait(self, timeout: float) -> int:
        if self.returncode is None:
            self._server.settimeout(timeout)
            try:
                self.returncode = int(self._server.recv(64))
            except TimeoutError:
                raise subprocess.TimeoutExpired(self._command, timeout) from None
            self._server.close()
        return self.returncode

    def send_signal(self, number: int) -> None:
        # The server reaps it at once, so its id may belong to another process by now.
        if self.returncode is None and not self._has_exited():
            with suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)

    def _has_exited(self) -> bool:
        poll = select.poll()
        poll.register(self._server, select.POLLIN)
        return bool(poll.poll(0))


def run_forked(command, environment, timeout: float) -> subprocess.CompletedProcess[str]:
    """Run a command to its end, as `subprocess.run` does."""
    with tempfile.TemporaryFile("w+") as stdout, tempfile.TemporaryFile("w+") as stderr:
        process = ForkedCommand(command, environment, stdout=stdout, stderr=stderr)
        try:
            process.wait(timeout)
        finally:
            process.kill()
            exit_code = process.wait(SERVER_DEADLINE_S)
        stdout.seek(0)
        stderr.seek(0)
        return subprocess.CompletedProcess(command, exit_code, stdout.read(), stderr.read())
