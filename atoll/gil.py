"""Keeps the event loop responsive while a thread computes in Python.

A request gives up the GIL dozens of times, at every system call. Beside a busy thread it waits a
whole switch interval each time, which adds up to hundreds of milliseconds.
"""

from __future__ import annotations

import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

SWITCH_INTERVAL_S: Final = 0.0002

_lock: Final = threading.Lock()
_saved_s: Final[list[float]] = []
"""One entry for each open block; the first is the process's own interval."""


@contextmanager
def yielding() -> Iterator[None]:
    """Shorten the process's switch interval until the last such block has ended."""
    with _lock:
        _saved_s.append(sys.getswitchinterval())
        sys.setswitchinterval(min(SWITCH_INTERVAL_S, _saved_s[0]))
    try:
        yield
    finally:
        with _lock:
            sys.setswitchinterval(_saved_s.pop())
