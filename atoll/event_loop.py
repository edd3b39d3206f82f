"""What native code must know about trio's event loop in order to borrow its thread politely.

Trio has no cheap public interface to these facts, so this is the one place that uses its internals.
"""

from __future__ import annotations

import sys
from types import FrameType
from typing import Any

from trio._core._run import GLOBAL_RUN_CONTEXT, unrolled_run


class EventLoop:
    """The loop that runs the current task.

    Attributes:
        descriptor: readable while the loop has I/O to handle, or a thread has called it.
    """

    def __init__(self) -> None:
        self._runner: Any = GLOBAL_RUN_CONTEXT.runner
        self.descriptor = int(self._runner.io_manager._epoll.fileno())
        frame: FrameType | None = sys._getframe()
        while frame is not None and frame.f_code is not unrolled_run.__code__:
            frame = frame.f_back
        self._frame = frame

    def idle_s(self) -> float:
        """Return for how long no other task can run, unless `descriptor` becomes readable."""
        # The tasks that are left in the current pass are only in a local variable. If a version of
        # trio renames it, the loop never counts as idle, which costs only speed.
        if self._runner.runq or self._frame is None or self._frame.f_locals.get("batch", True):
            return 0.0
        left_s: float = self._runner.deadlines.next_deadline() - self._runner.clock.current_time()
        return max(left_s, 0.0)
