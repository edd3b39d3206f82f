"""Detaches from the terminal: the parent waits for one message and exits, the child goes on."""

from __future__ import annotations

import json
import os
import signal
import sys
from collections.abc import Sequence
from pathlib import Path

EXIT_DIED = 1


class Parent:
    """The parent process that waits at the terminal, as seen from the child."""

    def __init__(self, fd: int) -> None:
        """Take over the writing end of the pipe to the parent."""
        self._fd = fd

    def show(self, screen: Sequence[str]) -> None:
        """Have the parent print these lines and exit with success."""
        self._report({"screen": list(screen)})

    def fail(self, line: str, exit_code: int) -> None:
        """Have the parent print one line on standard error, and exit."""
        self._report({"error": line, "exit_code": exit_code})

    def _report(self, message: dict[str, object]) -> None:
        if self._fd < 0:
            return
        try:
            os.write(self._fd, json.dumps(message).encode())  # short enough to be written at once
        except BrokenPipeError:  # the parent was interrupted; the cloud starts all the same
            pass
        finally:
            os.close(self._fd)
            self._fd = -1


def detach(log: Path) -> Parent:
    """Fork, and return only in the child, with the standard streams redirected to the log file.

    The parent prints the child's message and exits. Call this before any thread is started.

    Args:
        log: receives standard output and error; its folder is created.

    Raises:
        OSError: the log cannot be written.
    """
    log.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    output = log.open("ab")
    reader, writer = os.pipe()
    if os.fork():
        os.close(writer)
        sys.exit(_wait(reader, log))
    os.close(reader)
    signal.signal(signal.SIGHUP, signal.SIG_IGN)  # until the supervisor handles it
    os.setsid()
    with Path(os.devnull).open("rb") as nothing:
        os.dup2(nothing.fileno(), 0)
    sys.stdout.flush()
    os.dup2(output.fileno(), 1)
    os.dup2(output.fileno(), 2)
    output.close()
    return Parent(writer)


def _wait(reader: int, log: Path) -> int:
    """Print the child's message; return the exit code."""
    with os.fdopen(reader, "rb") as pipe:
        data = pipe.read()
    if not data:
        sys.stderr.write(f"atoll: died while starting; see {log}\n")
        return EXIT_DIED
    message = json.loads(data)
    if "error" in message:
        sys.stderr.write(f"atoll: {message['error']}\n")
        return int(message["exit_code"])
    sys.stdout.write("".join(f"{line}\n" for line in message["screen"]))
    return 0
