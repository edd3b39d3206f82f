"""Paces the retries of a download that has run out of devices.

Its status has been sent, so an error would truncate the response. Devices that failed earlier may
be back, as in a rolling restart.
"""

from __future__ import annotations

import trio

PATIENCE_S = 5.0
"""Longer than the longest pause between two attempts to connect to a node."""
INTERVAL_S = 0.5


class Resumption:
    """The retries of one read. The first is immediate."""

    def __init__(self) -> None:
        self._deadline: float | None = None

    async def wait_to_retry(self) -> bool:
        """Wait until the next attempt is due; return False if the read should fail instead."""
        if self._deadline is None:
            self._deadline = trio.current_time() + PATIENCE_S
            await trio.lowlevel.checkpoint()
        else:
            await trio.sleep(INTERVAL_S)
        return trio.current_time() < self._deadline
