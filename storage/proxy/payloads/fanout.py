"""Uploads one payload to several devices at once. Devices that fail or are too slow are given up.

Once enough devices have finished a step, the others get a limited time to finish it too. Repair
brings them what they missed.
"""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Sequence

import trio

from atoll.branch import Branch
from atoll.world import DiskError, DiskFullError
from storage.model.errors import StoreFullError, UnavailableError
from storage.replica.interface import ReplicaFailedError, Upload
from storage.writer.client import CommitUnknownError, DeviceUnavailableError

FAILURES = (DiskError, ReplicaFailedError, DeviceUnavailableError, CommitUnknownError)
"""The errors of one device that do not stop the others."""

_GIVEN_UP = Branch("payload: a slow device was given up, and the write went on")


class SideBySide:
    """The parallel uploads of one payload.

    Args:
        needed: how many uploads must succeed.
        patience_s: how long that many wait for the others, at each step.

    Attributes:
        going: the uploads that have not failed, by the number that each began with.
    """

    __slots__ = ("_failures", "_needed", "_patience_s", "going")

    def __init__(self, needed: int, patience_s: float) -> None:
        self._needed = needed
        self._patience_s = patience_s
        self._failures: list[Exception] = []
        self.going: dict[int, Upload] = {}

    async def begin(
        self, numbers: Sequence[int], create: Callable[[int], Awaitable[Upload]]
    ) -> None:
        """Begin uploads; see `each`."""

        async def begin(number: int) -> None:
            self.going[number] = await create(number)

        await self.run(numbers, begin)

    async def each(self, step: Callable[[int, Upload], Awaitable[None]]) -> set[int]:
        """Do one step of all uploads in parallel; return the numbers of those that succeeded.

        Raises:
            StoreFullError: too few devices had room.
            UnavailableError: too few devices work.
        """
        going = dict(self.going)
        return await self.run(list(going), lambda number: step(number, going[number]))

    async def run(self, numbers: Sequence[int], step: Callable[[int], Awaitable[None]]) -> set[int]:
        """Like `each`, for a step that needs no upload."""
        finished: set[int] = set()
        if len(numbers) == 1:  # avoids the cost of a nursery
            await self._attempt(numbers[0], step, finished)
        else:
            async with trio.open_nursery() as nursery:

                async def attempt(number: int) -> None:
                    await self._attempt(number, step, finished)
                    scope = nursery.cancel_scope
                    if len(finished) == self._needed and scope.deadline == math.inf:
                        scope.deadline = trio.current_time() + self._patience_s

                for number in numbers:
                    nursery.start_soon(attempt, number)
        for number in numbers:
            if number not in finished and number in self.going:
                _GIVEN_UP.reached()
                self._give_up(number)
        if len(finished) < self._needed:
            raise too_few(self._failures)
        return finished

    async def _attempt(
        self, number: int, work: Callable[[int], Awaitable[None]], finished: set[int]
    ) -> None:
        try:
            await work(number)
        except FAILURES as error:
            self._failures.append(error)
            self._give_up(number)
        else:
            finished.add(number)

    def _give_up(self, number: int) -> None:
        upload = self.going.pop(number, None)
        if upload is not None:
            upload.abandon()

    def abandon(self) -> None:
        """Discard the files that are not published yet."""
        for upload in self.going.values():
            upload.abandon()


def too_few(failures: Sequence[Exception]) -> StoreFullError | UnavailableError:
    """Return the error to raise if too few devices are left."""
    is_full = any(isinstance(failure, DiskFullError) for failure in failures)
    text = str(failures[-1]) if failures else "too few devices answered in time"
    error = StoreFullError(text) if is_full else UnavailableError(text)
    error.__cause__ = failures[-1] if failures else None
    return error
