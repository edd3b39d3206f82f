"""The two programs behind a disk's file. They meet at a Unix socket, which must be private."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NoReturn

import trio

from atoll.json_types import Json

DAEMON: Final = "qemu-storage-daemon"
FUSE: Final = "nbdfuse"
START_S: Final = 60.0
POLL_S: Final = 0.02
_NODE: Final = "disk"


def daemon_command(source: Json, socket: str, *, is_read_only: bool) -> list[str]:
    """Return the command that exports a block node on a socket. Any user can read a command."""
    # The raw driver accepts requests of any alignment.
    node = {"driver": "raw", "node-name": _NODE, "file": source}
    options = {"read-only": is_read_only, "discard": "unmap"}
    export = {"type": "nbd", "id": _NODE, "node-name": _NODE, "name": ""}
    return [
        *(DAEMON, "--blockdev", json.dumps(node | options)),
        *("--nbd-server", json.dumps({"addr": {"type": "unix", "path": socket}})),
        *("--export", json.dumps(export | {"writable": not is_read_only})),
    ]


def fuse_command(file: Path, socket: str, pid_file: Path) -> list[str]:
    """Return the command that mounts the daemon's export on a file, and then writes its pid."""
    return [FUSE, "--connections=1", f"--pidfile={pid_file}", str(file), "--unix", socket]


async def start_program(nursery: trio.Nursery, command: Sequence[str], pid_file: Path) -> None:
    """Start a program in the folder of its pid file, and wait until it has written that.

    The nursery kills the program when it is cancelled, and raises OSError if the program exits.
    """

    async def kill(process: trio.Process) -> None:
        process.kill()  # after SIGTERM, it would wait for its requests

    async def run() -> NoReturn:
        done = await trio.run_process(
            command, cwd=pid_file.parent, check=False, deliver_cancel=kill
        )
        raise OSError(f"{command[0]} exited with status {done.returncode}")

    pid_file.unlink(missing_ok=True)
    nursery.start_soon(run)
    with trio.move_on_after(START_S):
        while not pid_file.exists():
            await trio.sleep(POLL_S)
        return
    raise TimeoutError(f"{command[0]} did not start within {START_S:g} s")
