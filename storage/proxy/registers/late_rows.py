"""Sends rows that are listed already to the remaining voters of their container.

If an object's devices are a majority of its container's devices, a majority has the row together
with the record. The remaining voters need the row too, but no client waits for that. After some
rows were sent, the next ones are collected for a moment, and then share one commit. If a device
refuses a row here, or a process ends before it sent one, replication delivers it
(`storage.replicator.row_repair`).
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

import trio

from storage.model.mutation import PutRow
from storage.proxy.agreement.quorum import Tally
from storage.proxy.agreement.voters import Voters

_Rows = dict[tuple[bytes, str], PutRow]  # by owner and name
PAUSE_S = 0.05
"""Long enough that even the writes of a single client share a message and a sync."""
FLUSH_S_MAX = 0.25
"""How long a request waits for rows that may belong to other containers."""
WAITING_ROWS_MAX = 1024
"""For one device. If more rows wait, writers send theirs themselves."""


class LateRows:
    """The rows that one process still has to send.

    Args:
        voters: the devices.
    """

    def __init__(self, voters: Voters) -> None:
        self._voters = voters
        self._waiting: dict[int, _Rows] = {}
        self._has_waiting = trio.Event()
        self._is_running = False

    def take(self, numbers: Iterable[int], rows: Sequence[PutRow]) -> bool:
        """Take over rows for some devices; return False if nobody sends them or there is no room.

        Only the newest row of each name is sent, because a device judges all rows of a group before
        it applies the first.
        """
        queues = [self._waiting.setdefault(number, {}) for number in numbers]
        if not self._is_running or any(len(one) >= WAITING_ROWS_MAX for one in queues):
            return False
        for waiting in queues:
            for row in rows:
                held = waiting.get((row.owner_id, row.name))
                if held is None or held.row.timestamp < row.row.timestamp:
                    waiting[row.owner_id, row.name] = row
        self._has_waiting.set()
        return True

    async def run(self) -> None:
        """Send rows, for ever. On cancel: replication delivers what was not sent."""
        self._is_running = True
        try:
            while True:
                await self._has_waiting.wait()
                self._has_waiting = trio.Event()
                await self._send()
                await trio.sleep(PAUSE_S)
        finally:
            self._is_running = False

    async def flush(self) -> None:
        """Send the waiting rows now. Replication delivers those that are not sent in time."""
        if any(self._waiting.values()):
            with trio.move_on_after(FLUSH_S_MAX):
                await self._send()

    async def _send(self) -> None:
        """Send each device its rows as one group. If it refuses one, send each row by itself."""
        waiting, self._waiting = self._waiting, {}
        nobody = Tally((), 0)
        groups = {number: list(rows.values()) for number, rows in waiting.items() if rows}
        votes = await self._voters.write(groups, nobody)
        taken = votes.accepted_by()
        for number in votes.answers:
            if number not in taken and len(groups[number]) > 1:
                for row in groups[number]:
                    await self._voters.write({number: [row]}, nobody)
