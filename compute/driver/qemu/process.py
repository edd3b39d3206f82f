"""Starts and kills guests' processes. They are detached, so that they outlive the agent."""

from __future__ import annotations

import os
import select
import signal
import subprocess
from collections.abc import Collection, Sequence
from pathlib import Path
from subprocess import DEVNULL, PIPE, STDOUT
from typing import IO, cast

import trio

from atoll import linux
from compute.driver.qemu.folder import GuestFolder

KILL_DEADLINE_S = 10.0
RUN_DEADLINE_S = 60.0
POLL_S = 0.01


class UnkillableError(Exception):
    """A process does not exit after SIGKILL."""


async def launch(folder: Path, command: Sequence[str], inherited: Sequence[int], log: int) -> None:
    """Start a process that detaches itself. On cancel: it may be running.

    Args:
        folder: the working directory.
        inherited: the descriptors to pass on.
        log: the descriptor for standard output and standard error.

    Raises:
        OSError: the process cannot be started.
    """
    await trio.run_process(
        command,
        cwd=folder,
        pass_fds=inherited,
        stdin=DEVNULL,
        stdout=log,
        stderr=STDOUT,
        restore_signals=False,  # so that a write past RLIMIT_FSIZE fails instead of killing
    )


def run(*command: str, fds: Collection[int] = ()) -> None:
    """Run a program, and block until it exits or daemonizes.

    Raises:
        OSError: it failed; the message is the first line of its output.
    """
    # Not a pipe: a daemon might keep that open.
    with os.fdopen(linux.memfd_create("output"), "w+", errors="replace") as output:
        try:
            subprocess.run(
                command,
                pass_fds=fds,
                stdin=DEVNULL,
                stdout=output,
                stderr=STDOUT,
                timeout=RUN_DEADLINE_S,
                check=True,
            )
        except subprocess.SubprocessError as error:
            output.seek(0)
            raise OSError(output.readline().strip() or f"{command[0]} failed") from error


def run_detached(command: Sequence[str], pid_file: Path, fds: Collection[int] = ()) -> None:
    """Detach a program that cannot do so itself, and block until it has written its pid file.

    The program must ignore SIGPIPE, because nobody reads its output afterwards.

    Raises:
        OSError: it exited, with its output as the message, or it did not start in time.
    """
    with subprocess.Popen(
        ["setsid", "--fork", *command], pass_fds=fds, stdin=DEVNULL, stdout=PIPE, stderr=STDOUT
    ) as process:
        output, exited = cast("IO[bytes]", process.stdout), select.poll()
        exited.register(output, select.POLLHUP)
        for _ in range(round(RUN_DEADLINE_S / POLL_S)):
            if exited.poll(POLL_S * 1000):
                raise OSError(
                    output.readline().decode(errors="replace").strip() or f"{command[0]} failed"
                )
            if pid_file.exists() and pid_file.stat().st_size:
                return
    raise TimeoutError(f"{command[0]} did not start within {RUN_DEADLINE_S:g} s")


async def ended(folder: GuestFolder, deadline_s: float, name: str = "pid") -> bool:
    """Wait for a guest's process to exit; return whether it did within the deadline."""
    with trio.move_on_after(deadline_s):
        while folder.is_running(name):
            await trio.sleep(POLL_S)
        return True
    return False


async def kill(folder: GuestFolder, name: str = "pid") -> None:
    """Send SIGKILL to a pid file's process and wait for its exit. On cancel: it still exits.

    Raises:
        UnkillableError: the process does not exit in time.
    """
    pid = folder.pid(name)
    if pid is not None:
        try:
            process = linux.pidfd_open(pid)
        except ProcessLookupError:
            process = None
        if process is not None:
            try:
                if folder.is_running(name):  # so the pid has not been reused
                    linux.pidfd_send_signal(process, signal.SIGKILL)
            finally:
                os.close(process)
    if not await ended(folder, KILL_DEADLINE_S, name):
        raise UnkillableError(f"process {pid} does not end")
