"""The process of a guest: nobody's child, so that it outlives whoever started it."""

from __future__ import annotations

import os
import signal
import subprocess
from collections.abc import Collection, Sequence
from pathlib import Path
from subprocess import DEVNULL, STDOUT

import trio

from compute.driver.qemu.folder import GuestFolder

KILL_DEADLINE_S = 10.0
RUN_DEADLINE_S = 60.0
LOOK_S = 0.01


class UnkillableError(Exception):
    """The kernel does not let a process end."""


async def launch(folder: Path, command: Sequence[str], inherited: Sequence[int], log: int) -> None:
    """Start a process that detaches itself. On cancel: it may be there.

    Args:
        folder: where it starts.
        command: such as `command_line`.
        inherited: its descriptors.
        log: one of them, for what it says.

    Raises:
        OSError: it cannot be started.
    """
    await trio.run_process(
        command,
        cwd=folder,
        pass_fds=inherited,
        stdin=DEVNULL,
        stdout=log,
        stderr=STDOUT,
        restore_signals=False,  # a write beyond the size that a file may have is to fail, not kill
    )


def run(*command: str, fds: Collection[int] = ()) -> None:
    """Block until a program has ended, or detached itself.

    Raises:
        OSError: it failed, with what it said.
    """
    with os.fdopen(os.memfd_create("said"), "w+", errors="replace") as said:  # a daemon may keep it
        try:
            subprocess.run(
                command,
                pass_fds=fds,
                stdin=DEVNULL,
                stdout=said,
                stderr=STDOUT,
                timeout=RUN_DEADLINE_S,
                check=True,
            )
        except subprocess.SubprocessError as error:
            said.seek(0)
            raise OSError(said.readline().strip() or f"{command[0]} failed") from error


async def ended(folder: GuestFolder, deadline_s: float) -> bool:
    """Return whether a guest's process ends in time."""
    with trio.move_on_after(deadline_s):
        while folder.is_held():
            await trio.sleep(LOOK_S)
        return True
    return False


async def kill(folder: GuestFolder) -> None:
    """End a guest's process the hard way. On cancel: it ends all the same.

    Raises:
        UnkillableError: the kernel does not let it.
    """
    pid = folder.pid()
    if pid is not None:
        try:
            process = os.pidfd_open(pid)
        except ProcessLookupError:
            process = None
        if process is not None:
            try:
                if folder.is_held():  # then it is the one, as nobody else had its number yet
                    signal.pidfd_send_signal(process, signal.SIGKILL)
            finally:
                os.close(process)
    if not await ended(folder, KILL_DEADLINE_S):
        raise UnkillableError(f"process {pid} does not end")
