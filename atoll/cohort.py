"""Lets requests that arrive together take each step together (cohort scheduling).

The code of a whole request does not fit the processor's caches and branch predictors; that of one
step does. So it is quicker to parse ten requests and then check ten signatures than to answer one
after the other. See Larus and Parkes, "Using Cohort Scheduling to Enhance Server Performance".
"""

from __future__ import annotations

from contextvars import ContextVar
from typing import Final

import trio

SIZE_MIN: Final = 4
"""Fewer requests gain less than the turns of the event loop cost."""

_is_member: Final = ContextVar("is_in_cohort", default=False)
_is_leader: Final = ContextVar("leads_cohort", default=False)
_lone_task_id: Final = ContextVar("lone_task_id", default=0)
"""Child tasks inherit this, so a boolean would not do. The task itself would make a cycle."""
_current_task: Final = trio.lowlevel.current_task
_yield: Final = trio.lowlevel.cancel_shielded_checkpoint


def join(size: int, *, is_quiet: bool = False, is_first: bool = False) -> None:
    """Tell how many tasks were woken together with this one, and whether the server is quiet."""
    if (size >= SIZE_MIN) != _is_member.get():
        _is_member.set(size >= SIZE_MIN)
    if (is_first and size >= SIZE_MIN) != _is_leader.get():
        _is_leader.set(is_first and size >= SIZE_MIN)
    if is_quiet != bool(_lone_task_id.get()):
        _lone_task_id.set(id(_current_task()) if is_quiet else 0)


def is_alone() -> bool:
    """Tell whether this task serves a request that found the server quiet."""
    return _lone_task_id.get() == id(_current_task())


def is_member() -> bool:
    """Tell whether this request is part of a cohort."""
    return _is_member.get()


def is_leader() -> bool:
    """Tell whether this request is the one of its cohort that does work on behalf of all."""
    return _is_leader.get()


async def keep_step() -> None:
    """Let the others of a cohort get here too. It never raises, and does nothing for one alone."""
    if _is_member.get():
        await _yield()
