"""What native code must know about trio's event loop in order to borrow its thread politely.

Trio has no cheap public interface to these facts, so this is the one place that uses its internals.
"""

from __future__ import annotations

from typing import Any

from trio._core._run import GLOBAL_RUN_CONTEXT


def loop_descriptor() -> int:
    """Return a descriptor that is readable while the event loop has I/O to handle."""
    manager: Any = GLOBAL_RUN_CONTEXT.runner.io_manager
    return int(manager._epoll.fileno())


def has_scheduled_tasks() -> bool:
    """Tell whether tasks wait for the loop's next pass. The rest of the current pass is unknown."""
    return bool(GLOBAL_RUN_CONTEXT.runner.runq)
