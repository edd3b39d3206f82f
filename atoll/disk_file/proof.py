"""Proves that this host's programs and kernel store what is written to a disk's file.

The proof uses a scratch file behind an NBD server of its own, and never a user's data.
"""

from __future__ import annotations

import hashlib
import mmap
import os
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from functools import partial
from itertools import accumulate, pairwise
from pathlib import Path
from shutil import which
from tempfile import TemporaryDirectory
from typing import Final, TypeAlias

import trio

from atoll.disk_file.programs import DAEMON, FUSE, daemon_command, start_program
from atoll.errors import OperatorError
from atoll.json_types import Json
from atoll.together import together

DEADLINE_S: Final = 90.0
BLOCK_BYTES: Final = 4096
_WRITE_BLOCKS: Final = (1, 733, 3, 16, 33, 238) * 4
"""The sizes of the concurrent writes. The kernel splits the largest into concurrent ones too."""
SIZE_BYTES: Final = sum(_WRITE_BLOCKS) * BLOCK_BYTES
_PACKAGES: Final = {DAEMON: "QEMU", FUSE: "libnbd (on Debian, the package libnbd-bin)"}

Present: TypeAlias = Callable[[Json, Path], AbstractAsyncContextManager[Path]]
"""Presents an NBD block node as a file or device, as for a real disk. It gets an empty folder."""


class WrongDataError(OperatorError):
    """The path to a disk has stored or returned other data than was written."""


async def prove(present: Present) -> None:
    """Write blocks that all differ, many at a time, and compare what is stored and read back.

    On cancel: nothing is left.

    Raises:
        WrongDataError: a block differs.
        OperatorError: the proof cannot run.
    """
    for program, package in _PACKAGES.items():
        if which(program) is None:
            raise OperatorError(f"disks need {program}, which is not installed; install {package}")
    expected = hashlib.shake_128().digest(SIZE_BYTES)
    try:
        with trio.fail_after(DEADLINE_S), TemporaryDirectory(prefix="atoll-proof-") as folder:
            results = await _write_and_read(present, Path(folder), expected)
    except (OSError, trio.TooSlowError) as error:
        reason = str(error) or f"it did not finish within {DEADLINE_S:g} s"
        raise OperatorError(f"the self-test of this host's disk path failed: {reason}") from error
    for verb, actual in results.items():
        if wrong := _count_wrong_blocks(actual, expected):
            raise WrongDataError(
                f"this host's disk path corrupts data: in a self-test, {wrong} of "
                f"{SIZE_BYTES // BLOCK_BYTES} blocks were {verb} wrongly, so no disk is served; "
                f"replace {which(FUSE)}, {which(DAEMON)} or the kernel with another version"
            )


async def _write_and_read(present: Present, folder: Path, data: bytes) -> dict[str, bytes]:
    scratch, socket, pid_file = folder / "scratch", str(folder / "nbd"), folder / "pid"
    scratch.write_bytes(bytes(len(data)))
    (folder / "client").mkdir()
    server = daemon_command(
        {"driver": "file", "filename": str(scratch)}, socket, is_read_only=False
    )
    client = {"driver": "nbd", "server": {"type": "unix", "path": socket}}
    # A thread that hangs in I/O is released when the programs are killed.
    in_thread = partial(trio.to_thread.run_sync, abandon_on_cancel=True)
    async with together() as nursery:
        await start_program(nursery, [*server, f"--pidfile={pid_file}"], pid_file)
        async with present(client, folder / "client") as path:
            offsets = accumulate((count * BLOCK_BYTES for count in _WRITE_BLOCKS), initial=0)
            async with together() as writers:
                for start, end in pairwise(offsets):
                    writers.start_soon(in_thread, _write, path, data[start:end], start)
            results = {"stored": scratch.read_bytes(), "read": await in_thread(_read, path)}
        nursery.cancel_scope.cancel()
    return results


def _write(path: Path, data: bytes, offset: int) -> None:
    with (
        os.fdopen(os.open(path, os.O_WRONLY | os.O_DIRECT), "wb", buffering=0) as file,
        mmap.mmap(-1, len(data)) as aligned,
    ):
        aligned.write(data)
        os.pwrite(file.fileno(), aligned, offset)
        os.fsync(file.fileno())


def _read(path: Path) -> bytes:
    with (
        os.fdopen(os.open(path, os.O_RDONLY | os.O_DIRECT), "rb", buffering=0) as file,
        mmap.mmap(-1, SIZE_BYTES) as aligned,
    ):
        return aligned[: file.readinto(aligned)]


def _count_wrong_blocks(actual: bytes, expected: bytes) -> int:
    blocks = (slice(start, start + BLOCK_BYTES) for start in range(0, len(expected), BLOCK_BYTES))
    return sum(actual[block] != expected[block] for block in blocks)
