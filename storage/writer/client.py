"""The client of a disk process on the same node."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, TypeAlias

import trio

from atoll.fairness.priority import has_priority, request_priority
from atoll.ticking import rest
from atoll.world import Stream, World
from storage.model.attachments import detach
from storage.model.mutation import Mutation, Outcome, WriteEarly
from storage.model.mutation_wire import pack_group, unpack_outcomes
from storage.writer.early_writes import LastHint
from storage.writer.frame import FrameDecoder, FrameError, frame, frame_before
from storage.writer.outgoing import Outgoing

RECONNECT_DELAY_S_MIN: Final = 0.02
RECONNECT_DELAY_S_MAX: Final = 1.0
RECONNECT_PATIENCE_S: Final = 5.0
EXPIRY_INTERVAL_S: Final = 0.5
COMMIT_DEADLINE_S: Final = 30.0
"""Time limit for a device to take a group of background work."""
BACKLOG_BYTES_MAX = 256 * 1024 * 1024
"""Groups stay queued after their callers have given up, so a hung disk would exhaust the memory."""


class DeviceUnavailableError(Exception):
    """The device took nothing, because its disk process could not be reached in time."""


class CommitUnknownError(Exception):
    """The group was sent but not answered, so it may have been applied."""


CommitResult: TypeAlias = list[Outcome] | DeviceUnavailableError | CommitUnknownError
OnResult: TypeAlias = Callable[[CommitResult], None]
"""Receives the result of a commit, in the task that reads the connection. It must not raise."""
GiveUp: TypeAlias = Callable[[], None]
"""Stops waiting for a commit: its result is not delivered any more. Does nothing after that."""


def _may_overtake(group: Sequence[Mutation]) -> bool:
    """An empty group is a barrier, and `LastHint` needs hints in the same order at both ends."""
    return has_priority() and bool(group) and not isinstance(group[0], WriteEarly)


class _Waiter:
    """Passes the result of a commit to the task that waits for it."""

    def __init__(self) -> None:
        self._done = trio.Event()
        self._result: CommitResult = []

    def set(self, result: CommitResult) -> None:
        self._result = result
        self._done.set()

    async def wait(self) -> list[Outcome]:
        await self._done.wait()
        if isinstance(self._result, list):
            return self._result
        raise self._result


class DiskClient:
    """A connection to a disk process, which is made again when it breaks.

    Groups that are sent at the same time share one write to the socket. While a disk process is
    being replaced, groups wait for the new one. If none has come after `RECONNECT_PATIENCE_S`, they
    fail immediately, so that a dead device does not delay requests that other devices can answer.

    Args:
        world: for its network.
    """

    def __init__(self, world: World, address: str) -> None:
        self._world = world
        self._address = address
        self._calls: dict[int, tuple[float, OnResult]] = {}  # each with its deadline
        self._number = 0
        self._outgoing = Outgoing()
        self._last_hint = LastHint()
        self._is_alone = True
        self._connected = trio.Event()
        self._lost = math.inf

    async def run(self) -> None:
        """Keep the connection up until cancelled.

        On cancel: groups without an answer have an unknown outcome.
        """
        delay_s = RECONNECT_DELAY_S_MIN
        self._lost = trio.current_time()
        while True:
            try:
                stream = await self._world.network.connect(self._address)
            except OSError:
                await trio.sleep(delay_s)
                delay_s = min(2 * delay_s, RECONNECT_DELAY_S_MAX)
                continue
            delay_s = RECONNECT_DELAY_S_MIN
            try:
                await self._converse(stream)
            finally:
                self._connected = trio.Event()
                self._lost = trio.current_time()
                self._outgoing, self._last_hint = Outgoing(), LastHint()
                for number in list(self._calls):
                    self._end(
                        number, CommitUnknownError(f"the connection to {self._address} broke")
                    )
                with trio.CancelScope(shield=True):
                    await stream.aclose()

    async def commit(self, group: Sequence[Mutation], deadline_s: float) -> list[Outcome]:
        """Apply a group of mutations; return once it is durable.

        On cancel: the outcome is unknown.

        Raises:
            DeviceUnavailableError: it was not sent.
            CommitUnknownError: it was sent, but not answered in time.
        """
        deadline = trio.current_time() + deadline_s
        if not self._is_ready:
            await self._wait_until_ready(deadline)
        waiter = _Waiter()
        number = self._send_group(group, deadline, waiter.set, self._is_alone)
        try:
            return await waiter.wait()
        finally:
            self._forget(number)

    def start_commit(
        self, group: Sequence[Mutation], deadline_s: float, on_result: OnResult
    ) -> GiveUp | None:
        """Send a group without waiting. If that is impossible, send nothing and return None."""
        if not self._is_ready:
            return None
        if request_priority.get() is not None and group and isinstance(group[0], WriteEarly):
            return None  # the record would overtake its hint
        deadline = trio.current_time() + deadline_s
        return partial(self._forget, self._send_group(group, deadline, on_result, self._is_alone))

    async def commit_each(
        self, groups: Sequence[Sequence[Mutation]], deadline_s: float
    ) -> list[list[Outcome]]:
        """Apply groups independently of each other, as `commit` does; they share the cost.

        On cancel, and if one of them gets no answer, the outcome of all is unknown.
        """
        deadline = trio.current_time() + deadline_s
        if not self._is_ready:
            await self._wait_until_ready(deadline)
        waiters = [_Waiter() for _ in groups]
        numbers = [
            self._send_group(group, deadline, waiter.set, False)
            for group, waiter in zip(groups, waiters, strict=True)
        ]
        try:
            return [await waiter.wait() for waiter in waiters]
        finally:
            for number in numbers:
                self._forget(number)

    @property
    def is_connected(self) -> bool:
        """Whether there is a connection to the disk process."""
        return self._connected.is_set()

    @property
    def _is_ready(self) -> bool:
        return self._connected.is_set() and self._outgoing.queued_bytes < BACKLOG_BYTES_MAX

    async def _wait_until_ready(self, deadline: float) -> None:
        if self._connected.is_set():
            raise DeviceUnavailableError(f"too many writes are queued for {self._address}")
        with trio.move_on_at(min(deadline, self._lost + RECONNECT_PATIENCE_S)):
            await self._connected.wait()
        if not self._connected.is_set():
            raise DeviceUnavailableError(f"no disk process at {self._address}")

    def _send_group(
        self, group: Sequence[Mutation], deadline: float, on_result: OnResult, is_alone: bool
    ) -> int:
        self._number += 1
        is_urgent = request_priority.get() is not None and _may_overtake(group)
        # The sign requests priority. Disk processes of 0.4.0 only echo the number.
        number = -self._number if is_urgent else self._number
        bare, image = detach(group if is_urgent else self._last_hint.shorten(group))
        body = pack_group(number, bare)
        data = frame_before(body, len(image)) if image else frame(body)
        self._outgoing.post(data, image, is_last=is_alone and not self._calls, is_urgent=is_urgent)
        self._calls[number] = deadline, on_result
        return number

    def _forget(self, number: int) -> None:
        self._calls.pop(number, None)

    def _end(self, number: int, result: CommitResult) -> None:
        call = self._calls.pop(number, None)
        if call is not None:
            call[1](result)

    async def _converse(self, stream: Stream) -> None:
        self._connected.set()
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._outgoing.run, stream)
                nursery.start_soon(self._expire)
                await self._receive(stream)
                nursery.cancel_scope.cancel()
        except BaseExceptionGroup as errors:
            others = errors.split((ConnectionError, FrameError))[1]
            if others is not None:
                raise others from None
            # waiting calls notice that their answers are missing

    async def _expire(self) -> None:
        """End calls whose deadline has passed; one timer for all is cheaper than one for each."""
        while True:
            await rest(EXPIRY_INTERVAL_S)
            now = trio.current_time()
            for number in [number for number, call in self._calls.items() if call[0] <= now]:
                self._end(number, CommitUnknownError(f"{self._address} did not answer in time"))

    async def _receive(self, stream: Stream) -> None:
        decoder = FrameDecoder()
        while data := await stream.receive():
            self._is_alone = len(self._calls) == 1
            for body in decoder.feed(data):
                number, outcomes = unpack_outcomes(body)
                self._end(number, outcomes)
