"""A sync that begins before anybody waits for it.

Write-back alone may leave the bytes in the disk's own cache. A real sync in a thread lets the disk
finish while the rest of a file is received and hashed. A process has one of these at a time.
"""

from __future__ import annotations

import os
import threading
from contextlib import ExitStack, suppress
from functools import partial

import trio

_turn = threading.Lock()


class EarlySync:
    """Those of one file."""

    def __init__(self) -> None:
        self._running = threading.Lock()
        self._error: OSError | None = None

    def begin(self, descriptor: int) -> bool:
        """Begin one, unless one is under way; tell whether. The file may be closed meanwhile."""
        if not _turn.acquire(blocking=False):
            return False
        with ExitStack() as held, suppress(OSError, RuntimeError):  # no descriptor, or no thread
            held.callback(_turn.release)
            held.enter_context(self._running)
            held.callback(os.close, own := os.dup(descriptor))
            trio.lowlevel.start_thread_soon(partial(self._sync, own), lambda _: None)
            held.pop_all()
            return True
        return False

    def _sync(self, descriptor: int) -> None:
        try:
            try:
                os.fdatasync(descriptor)
            finally:
                os.close(descriptor)
        except OSError as error:
            self._error = error
        finally:
            _turn.release()
            self._running.release()

    def finish(self) -> None:
        """Wait for it. Raises the OSError of any so far: the kernel tells each only once."""
        with self._running:
            if self._error is not None:
                raise self._error
