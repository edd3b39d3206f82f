"""Rolls back a change that takes several requests."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import Final

import trio

from atoll.log import get_logger
from atoll.web import HttpError

UNDO_S: Final = 10.0

log = get_logger()


@asynccontextmanager
async def undoing(undo: Callable[[], Awaitable[object]]) -> AsyncIterator[None]:
    """Call `undo` to roll back earlier requests if the block fails or is cancelled."""
    try:
        yield
    except BaseException:
        with trio.CancelScope(shield=True, deadline=trio.current_time() + UNDO_S):
            try:
                await undo()
            except HttpError as error:  # the original error is more useful to the user
                log.warning("a partial change could not be rolled back", reason=str(error))
        raise
