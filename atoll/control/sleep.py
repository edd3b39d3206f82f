"""Ends the control process while nobody uses it, if `supervisor.save_memory` is set.

The supervisor keeps its listening sockets, and starts it again; see `atoll.supervisor.alarm`. It
must never end with a connection open, or with background work left.
"""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable
from typing import Final

import trio

from atoll.http.server import OpenConnections
from atoll.log import get_logger
from atoll.roles import RoleContext
from atoll.ticking import rest

UNUSED_S: Final = 300.0
"""How long the process stays after a request, as more are likely. Rate limits expire sooner."""
CHECK_INTERVAL_S: Final = 1.0
FINISH_S_MAX: Final = 60.0
RETRY_S: Final = 300.0

log = get_logger()


class Sleeper:
    """Watches the use of the services.

    Args:
        finish_work: completes the background work; returns whether none is left.

    Attributes:
        connections: for the HTTP servers to update.
    """

    def __init__(self, context: RoleContext, finish_work: Callable[[], Awaitable[bool]]) -> None:
        self.connections = OpenConnections()
        self._context = context
        self._finish_work = finish_work
        self._awake_until = -math.inf
        self._connections_seen = 0

    def record_request(self, method: str) -> None:
        """Stay for further requests, except after the start screen's check of the address."""
        if method != "HEAD":
            self._awake_until = trio.current_time() + UNUSED_S

    async def run(self) -> None:
        """Have the role fall asleep as soon as that is possible."""
        while True:
            await rest(CHECK_INTERVAL_S)
            if not (self._is_unused() and self._context.is_node_idle):
                continue
            if not await self._try_finishing():
                await trio.sleep(RETRY_S)
            elif self._is_unused():
                self._context.fall_asleep()
                return

    def _is_unused(self) -> bool:
        # A probe of the port sends no request, but would start a new process each time.
        if self._context.has_slept and self._connections_seen != self.connections.total:
            self._connections_seen = self.connections.total
            self._awake_until = trio.current_time() + UNUSED_S
        return not self.connections.count and trio.current_time() >= self._awake_until

    async def _try_finishing(self) -> bool:
        try:
            with trio.fail_after(FINISH_S_MAX):
                return await self._finish_work()
        except Exception as error:  # as in a duty, a failure must not end the services
            log.warning("cannot finish the background work; staying awake", reason=repr(error))
            return False
