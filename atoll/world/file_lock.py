"""Exclusive locks on open files and folders, with a deadline, which flock(2) lacks."""

from __future__ import annotations

import errno
import fcntl
import os
import select
import struct
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

FLOCK = struct.Struct("hhqqi0q")
"""The argument of fcntl(2) for a range lock: type, whence, start, length and pid."""
_PAUSE_MS = 5


def try_lock(fd: int, wait_ms: int = 0) -> bool:
    """Lock a file until it is closed; return False if it stays locked by others. Blocks."""
    for attempt in range(1 + wait_ms // _PAUSE_MS):
        if attempt:
            select.poll().poll(_PAUSE_MS)
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            continue
        return True
    return False


@contextmanager
def lock_folder(folder: Path, wait_ms: int) -> Iterator[None]:
    """Lock the folder at a path, even if the previous holder puts another one there. Blocks.

    Raises:
        OSError: it cannot be opened, or stays locked.
    """
    flags = os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC
    with lock_path(folder, lambda: os.open(folder, flags), wait_ms):
        yield


@contextmanager
def lock_path(path: Path, opener: Callable[[], int], wait_ms: int) -> Iterator[int]:
    """Yield a locked descriptor of what is at a path now; see `lock_folder`."""
    while True:
        fd = opener()
        try:
            if not try_lock(fd, wait_ms):
                raise TimeoutError(errno.ETIMEDOUT, "timed out waiting for another process")
            if is_at(fd, path):
                yield fd
                return
        finally:
            os.close(fd)


def is_at(fd: int, path: Path) -> bool:
    """Return whether an open file is the one at a path."""
    try:
        return os.path.samestat(os.fstat(fd), path.stat())
    except FileNotFoundError:
        return False
