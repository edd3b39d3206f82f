"""Uploads one payload to several devices at once. Devices that fail or are too slow are given up.

Once enough devices have finished a step, the others get a limited time to finish it too
(`storage.model.stragglers`). Repair brings them what they missed.
"""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Iterable, Sequence

import trio

from atoll.branch import Branch
from atoll.world import DiskError, DiskFullError
from storage.model.errors import StoreFullError, UnavailableError
from storage.model.stragglers import Stragglers
from storage.replica.interface import Replica, ReplicaFailedError, Upload
from storage.writer.client import CommitUnknownError, DeviceUnavailableError

FAILURES = (DiskError, ReplicaFailedError, DeviceUnavailableError, CommitUnknownError)
"""The errors of one device that do not stop the others."""

_GIVEN_UP = Branch("payload: a slow device was given up, and the write went on")
_SKIPPED = Branch("payload: a straggler was left out from the start")
RESERVE_DELAY_S = 2.0
"""If the other devices have no quorum after this time, stragglers take part after all."""
STEP_S_MAX = 30.0
"""An upload that has left a device out gives up the others after this time: they must hang."""


class _Step:
    """Times one step of all uploads, and ends it when the rest is not worth waiting for.

    Args:
        devices: by the number of the upload.
        suffices: whether these uploads can safely do without stragglers.

    Attributes:
        finished: when each upload finished the step.
        running: the uploads that have neither finished nor failed.
        reserves: those of them that have not started.
        needs_reserves: set when an upload has failed, or the others do not suffice.
    """

    def __init__(
        self,
        devices: dict[int, int],
        needed: int,
        stragglers: Stragglers,
        suffices: Callable[[Iterable[int]], bool],
    ) -> None:
        self._suffices = suffices
        self._devices = devices
        self._needed = needed
        self._stragglers = stragglers
        self._began_s = trio.current_time()
        self._quorum_at_s = math.inf
        self._idle = 0
        self._draining = 0
        self.finished: dict[int, float] = {}
        self.running = set(devices)
        self.reserves: set[int] = set()
        self.needs_reserves = trio.Event()
        self.scope = trio.CancelScope()

    def hold_back_stragglers(self) -> None:
        """Keep the stragglers in reserve, if the other devices suffice."""
        for number, device in self._devices.items():
            if self._stragglers.is_straggler(device, self._began_s):
                self.reserves.add(number)
        if self.reserves and not self._suffices(self.running - self.reserves):
            self.reserves.clear()

    def finish(self, number: int) -> None:
        """Record that an upload is ready for the next step."""
        self.finished[number] = trio.current_time()
        self.running.discard(number)
        self._limit()

    def fail(self, number: int) -> None:
        """Record that an upload has failed."""
        self.finished.pop(number, None)
        self.running.discard(number)
        self.needs_reserves.set()
        self._limit()

    async def drain(self, upload: Upload) -> None:
        """Wait until a device has written all that it was sent, or the step ends.

        Only then does it wait for the others. A write that merely fills a send window returns at
        once, beside which a local disk of the same speed would look slow.
        """
        self._draining += 1
        try:
            await upload.drain()
        finally:
            self._draining -= 1

    def count_idle(self) -> None:
        """Record that a device has nothing left to do."""
        self._idle += 1
        if self._idle == self._needed:
            self._quorum_at_s = trio.current_time()
            self._limit()

    def _limit(self) -> None:
        if not self.running:
            if self._draining:
                self.scope.cancel()
        elif self._idle >= self._needed:
            quorum_s, now_s = self._quorum_at_s - self._began_s, trio.current_time()
            patience_s = 0.0
            for number in self.running - self.reserves:
                device = self._devices[number]
                patience_s = max(patience_s, self._stragglers.patience_s(device, quorum_s, now_s))
            if patience_s < self._stragglers.credit_s and not self._suffices(self.finished):
                patience_s = self._stragglers.credit_s
                if self.running == self.reserves:
                    self.needs_reserves.set()
            self.scope.deadline = self._quorum_at_s + patience_s

    def record(self) -> list[int]:
        """Charge each device for its lag; return the devices that the step ended without."""
        now_s = trio.current_time()
        quorum_at_s = min(self._quorum_at_s, now_s)
        for number, at_s in self.finished.items():
            lag_s = max(0.0, at_s - quorum_at_s)
            device = self._devices[number]
            self._stragglers.record(device, quorum_at_s - self._began_s, lag_s, now_s)
        for number in self.running:
            if number in self.reserves:
                _SKIPPED.reached()
            else:
                self._stragglers.record_timeout(self._devices[number], now_s)
        return [self._devices[number] for number in self.running]


class SideBySide:
    """The parallel uploads of one payload.

    Args:
        needed: how many uploads must succeed.
        devices: by the number of the upload. The caller may replace them by handoffs.
        is_dispersed: whether devices, given by their ids, span enough failure domains. If not,
            each step waits for stragglers as long as for a device with full credit.
        can_catch_up: whether the caller can complete the quorum from one finished upload. Slow
            devices that were left out then count towards `needed` if others fail.

    Attributes:
        going: the uploads that have not failed, by the number that each began with.
        left_out: the ids of the devices that were too slow.
    """

    __slots__ = (
        "_can_catch_up", "_devices", "_failures", "_is_dispersed", "_needed", "_stragglers",
        "going", "left_out",
    )  # fmt: skip

    def __init__(
        self,
        needed: int,
        devices: Sequence[Replica],
        stragglers: Stragglers,
        is_dispersed: Callable[[list[int]], bool] | None = None,
        *,
        can_catch_up: bool = False,
    ) -> None:
        self._can_catch_up = can_catch_up
        self._is_dispersed = is_dispersed
        self._needed = needed
        self._devices = devices
        self._stragglers = stragglers
        self._failures: list[Exception] = []
        self.left_out: list[int] = []
        self.going: dict[int, Upload] = {}

    async def begin(self, create: Callable[[int], Awaitable[Upload]]) -> None:
        """Begin uploads; see `first`."""

        async def begin(number: int) -> None:
            self.going[number] = await create(number)

        await self.first(begin)

    async def first(self, work: Callable[[int], Awaitable[None]]) -> set[int]:
        """Like `each`, for the first step. Stragglers take part only if they are needed."""
        step = self._step(range(len(self._devices)))
        step.hold_back_stragglers()
        return await self._run(step, work)

    async def each(self, work: Callable[[int, Upload], Awaitable[None]]) -> set[int]:
        """Do one step of all uploads in parallel; return the numbers of those that succeeded.

        Raises:
            StoreFullError: too few devices had room.
            UnavailableError: too few devices work.
        """
        going = dict(self.going)
        return await self._run(self._step(going), lambda number: work(number, going[number]))

    def _step(self, numbers: Iterable[int]) -> _Step:
        devices = {number: self._devices[number].number for number in numbers}
        return _Step(devices, self._needed, self._stragglers, self._suffices)

    def _suffices(self, numbers: Iterable[int]) -> bool:
        # A full or failing disk opens an upload like any other, and fails only its first write.
        now_s, devices = trio.current_time(), [self._devices[one].number for one in numbers]
        sound = [device for device in devices if not self._stragglers.has_failed(device, now_s)]
        if len(sound) < self._needed:
            return False
        return self._is_dispersed is None or self._is_dispersed(sound)

    async def _run(self, step: _Step, work: Callable[[int], Awaitable[None]]) -> set[int]:
        numbers = sorted(step.running)
        self._stragglers.writes += 1
        try:
            if len(numbers) == 1 and not self.left_out:  # avoids the cost of a nursery
                await self._attempt(numbers[0], work, step)
            else:
                async with trio.open_nursery() as nursery:
                    step.scope = nursery.cancel_scope
                    if self.left_out:
                        step.scope.deadline = trio.current_time() + STEP_S_MAX
                    for number in numbers:
                        nursery.start_soon(self._attempt, number, work, step)
            self.left_out += step.record()
        finally:
            self._stragglers.writes -= 1
        for number in step.running:
            if number in self.going:
                _GIVEN_UP.reached()
                self._give_up(number)
        if len(step.finished) < self._needed:
            for device in self.left_out:  # later uploads will need them
                self._stragglers.reinstate(device)
            error = too_few(self._failures)
            if len(step.finished) + len(self.left_out) < self._needed:
                raise error
            if not (self._can_catch_up and step.finished):
                raise UnavailableError(str(error)) from error  # not full: a retry can succeed
        return set(step.finished)

    async def _attempt(
        self, number: int, work: Callable[[int], Awaitable[None]], step: _Step
    ) -> None:
        if number in step.reserves:
            with trio.move_on_after(RESERVE_DELAY_S):
                await step.needs_reserves.wait()
            step.reserves.remove(number)
        try:
            await work(number)
            step.finish(number)
            if step.running and number in self.going:
                await step.drain(self.going[number])
        except FAILURES as error:
            self._failures.append(error)
            self._stragglers.record_failure(self._devices[number].number, trio.current_time())
            self._give_up(number)
            step.fail(number)
        else:
            step.count_idle()

    def _give_up(self, number: int) -> None:
        upload = self.going.pop(number, None)
        if upload is not None:
            upload.abandon()

    def abandon(self) -> None:
        """Discard the files that are not published yet."""
        self._failures.clear()  # their tracebacks form cycles that hold the payload's buffers
        for upload in self.going.values():
            upload.abandon()


def too_few(failures: Sequence[Exception]) -> StoreFullError | UnavailableError:
    """Return the error to raise if too few devices are left."""
    is_full = any(isinstance(failure, DiskFullError) for failure in failures)
    text = str(failures[-1]) if failures else "too few devices answered in time"
    error = StoreFullError(text) if is_full else UnavailableError(text)
    error.__cause__ = failures[-1] if failures else None
    return error
