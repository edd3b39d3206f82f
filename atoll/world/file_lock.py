"""Exclusive locks on open files and folders, with a deadline, which flock(2) lacks."""

from __future__ import annotations

import fcntl
import select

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
