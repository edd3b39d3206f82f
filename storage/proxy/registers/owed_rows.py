"""Keeps track of records whose listing rows may be missing, so that none is lost if a writer dies.

Some devices of an object do not hold its container. They can have the record, and copy it to
others, before any container device has its row, or after the only one that had the row is lost. So
they note that they took a record without its row. Once a process sees the row at a majority, it
tells them to delete the note, many notes at a time. If a note stays for a while, the keeper checks
the listing (`storage.updater.unlisted`).
"""

from __future__ import annotations

from collections.abc import Iterable

import trio

from storage.model.mutation import ClearDue
from storage.proxy.agreement.quorum import Tally
from storage.proxy.agreement.voters import Voters

CLEAR_INTERVAL_S = 5.0
"""Must be much shorter than `storage.model.due.ROW_PATIENCE_S`."""
CLEARED_MAX = 4096
"""Waiting notes per device; the keeper handles those that exceed it."""
GROUP_MAX = 512
"""Notes deleted in one request. If this many wait, they are sent without delay."""


class OwedRows:
    """The notes that devices may delete, because the rows are listed.

    Args:
        voters: the devices.
    """

    def __init__(self, voters: Voters) -> None:
        self._voters = voters
        self._listed: dict[int, list[ClearDue]] = {}
        self._are_many = trio.Event()

    def are_listed(self, numbers: Iterable[int], key: bytes) -> None:
        """Tell devices, with some delay, that the row of a write is listed."""
        for number in numbers:
            listed = self._listed.setdefault(number, [])
            if len(listed) < CLEARED_MAX:
                listed.append(ClearDue(key))
            if len(listed) == GROUP_MAX:
                self._are_many.set()

    async def run(self) -> None:
        """Tell the devices, for ever. On cancel: the keeper handles the rest."""
        while True:
            with trio.move_on_after(CLEAR_INTERVAL_S):
                await self._are_many.wait()
            self._are_many = trio.Event()
            listed, self._listed = self._listed, {}
            async with trio.open_nursery() as nursery:
                for number, asks in listed.items():
                    nursery.start_soon(self._clear, number, asks)

    async def _clear(self, number: int, asks: list[ClearDue]) -> None:
        for at in range(0, len(asks), GROUP_MAX):
            await self._voters.write({number: asks[at : at + GROUP_MAX]}, Tally((), 0))
