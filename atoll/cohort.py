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
_yield: Final = trio.lowlevel.cancel_shielded_checkpoint


def join(size: int) -> None:
    """Tell how many tasks were woken together with this one."""
    if (size >= SIZE_MIN) != _is_member.get():
        _is_member.set(size >= SIZE_MIN)


async def keep_step() -> None:
    """Let the others of a cohort get here too. It never raises, and does nothing for one alone."""
    if _is_member.get():
        await _yield()
