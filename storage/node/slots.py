"""Gives each process of a node the number by which its timestamps differ from the others'.

Timestamps name payloads, so two processes that drew the same one would replace each other's data.
A lock keeps living processes apart. A random choice separates a process from its predecessors,
which matters if the clock has been set back.
"""

from __future__ import annotations

import errno
import fcntl
import os
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final

from atoll.log import get_logger
from atoll.world import Random
from atoll.world.file_lock import FLOCK
from atoll.world.ownership import open_shared

SLOTS: Final = range(1024, 4000)
"""Processes of 0.4.0 and older have fixed slots outside of this range."""
log = get_logger()


@contextmanager
def claim_slot(path: Path, random: Random) -> Iterator[int]:
    """Hold a slot by locking one byte of an empty file, which is created if necessary.

    Commands must also work if the disk is full or read-only. If the file cannot be opened or
    locked, the slot is therefore only random.
    """
    start = random.randrange(len(SLOTS))
    order = (*SLOTS[start:], *SLOTS[:start])
    with ExitStack() as stack:
        try:
            fd = open_shared(path, os.O_WRONLY | os.O_CREAT)
            stack.callback(os.close, fd)
            slot = _lock_first_free(fd, order)
        except OSError as error:
            log.error(  # commands show nothing less severe
                "cannot lock this file, so two processes may rarely overwrite each other's data",
                path=str(path),
                reason=str(error),
            )
            slot = order[0]
        yield slot


def _lock_first_free(fd: int, offsets: Sequence[int]) -> int:
    for offset in offsets:
        request = FLOCK.pack(fcntl.F_WRLCK, os.SEEK_SET, offset, 1, 0)
        with suppress(BlockingIOError, PermissionError):  # which one depends on the file system
            fcntl.fcntl(fd, fcntl.F_OFD_SETLK, request)
            return offset
    raise OSError(errno.ENOLCK, f"none of its {len(offsets)} slots is free")
