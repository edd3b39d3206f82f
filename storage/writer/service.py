"""The disk process's service: collects groups from its clients and commits them in batches.

Connections queue groups, and one batch is committed at a time. While it is being synced, the next
one collects, so many small writes share the cost of a sync.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import TypeVar

import trio

from atoll.fairness.priority import Overtaking
from atoll.ticking import note_activity
from atoll.world import Listener, Stream, World
from storage.device.timing import DiskTimer
from storage.model.attachments import attach, image_of
from storage.model.mutation import GROUP_SIZE_BYTES_MAX, Mutation, Outcome
from storage.model.mutation_wire import pack_outcomes, unpack_group
from storage.writer.early_writes import LastHint, lone_hint
from storage.writer.frame import FrameDecoder, FrameError, frame, split_frame
from storage.writer.outgoing import Outgoing
from storage.writer.writer import Writer

QUICK_GROUPS = 4
QUICK_BATCH_S_MAX = 0.5
"""Well below `supervisor.hang_s_max`, because a commit in the event loop delays the heartbeat."""
BATCH_GROUPS_MAX = 1024
BATCH_SIZE_BYTES_MAX = 8 * 1024 * 1024
WAITING_GROUPS_MAX = 4096
WAITING_BYTES_MAX = 4 * BATCH_SIZE_BYTES_MAX
T = TypeVar("T")


@dataclass(slots=True)
class _Waiting:
    answers: Outgoing
    number: int
    group: list[Mutation]
    size_bytes: int


class DiskService:
    """Commits groups of mutations to one device.

    Args:
        world: for its threads and clock.
        quick_s: while a batch takes less than this for each `QUICK_GROUPS` groups, the next is
            committed without a thread. The next groups can wait in their sockets as well.

    Attributes:
        batches: committed so far.
        groups: answered so far.
        timer: times the commits.
    """

    def __init__(self, writer: Writer, world: World, quick_s: float = 0.0) -> None:
        self._writer = writer
        self._world = world
        self._quick_s = quick_s
        self._is_quick = False
        self._lone: Outgoing | None = None  # the client whose one group was the last, quick batch
        self._waiting: deque[_Waiting] = deque()
        self._overtaking = Overtaking()
        self._waiting_bytes = 0
        self._turn = trio.StrictFIFOLock()
        self._has_waiting = trio.Event()
        self._blocked_clients = trio.lowlevel.ParkingLot()
        self._clients = 0
        self._client_left = trio.Event()
        self.batches = 0
        self.groups = 0
        self.timer = DiskTimer(world.clock)

    async def serve(self, listener: Listener, stopping: trio.Event) -> None:
        """Serve clients until stopped, and then until the last client has left.

        If a supervisor dies, its workers stop at the same time as this process. So this process
        keeps serving the requests that they are finishing. On cancel: groups without an answer have
        an unknown outcome.

        Raises:
            IndexFailedError: the device has to be failed.
        """
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._accept, listener, nursery)
            nursery.start_soon(self._commit_forever)
            await stopping.wait()
            while self._clients:
                await self._client_left.wait()
            nursery.cancel_scope.cancel()

    async def between_batches(self, work: Callable[[], T]) -> T:
        """Run a function in a thread while no batch is committed, so that it may use the writer."""
        async with self._turn:
            self._lone = None
            with trio.CancelScope(shield=True):  # the disk cannot be interrupted
                result: T = await self._world.threads.run_apart(work)
        return result

    async def _accept(self, listener: Listener, nursery: trio.Nursery) -> None:
        try:
            while True:
                nursery.start_soon(self._serve_client, await listener.accept())
        finally:
            with trio.CancelScope(shield=True):
                await listener.aclose()

    async def _serve_client(self, stream: Stream) -> None:
        answers = Outgoing()
        note_activity()
        self._clients += 1
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(answers.run, stream)
                await self._receive_groups(stream, answers)
                nursery.cancel_scope.cancel()
        except BaseExceptionGroup as errors:
            others = errors.split((ConnectionError, FrameError))[1]
            if others is not None:
                raise others from None
            # the client is gone or sent something invalid, so it gets no more answers
        finally:
            self._clients -= 1
            self._client_left.set()
            self._client_left = trio.Event()
            with trio.CancelScope(shield=True):
                await stream.aclose()

    async def _receive_groups(self, stream: Stream, answers: Outgoing) -> None:
        decoder, last_hint = FrameDecoder(GROUP_SIZE_BYTES_MAX), LastHint()
        while data := await stream.receive():
            for body in decoder.feed(data):
                try:
                    packed, image = split_frame(body)
                    number, group = unpack_group(packed)
                    is_urgent, size_bytes = number < 0, len(body)
                    if image:
                        group = last_hint.restore(attach(group, image))
                        size_bytes = max(size_bytes, len(image_of(group[0])))
                except (ValueError, TypeError, IndexError) as error:
                    raise FrameError(f"no group of mutations: {error}") from error
                waiting = _Waiting(answers, number, group, size_bytes)
                if is_urgent:
                    self._overtaking.insert(self._waiting, [waiting])
                else:
                    self._waiting.append(waiting)
                self._waiting_bytes += size_bytes
            if self._lone is answers and len(self._waiting) == 1 and not self._has_waiting.is_set():
                await self._commit()  # it does not wait
            if self._waiting:
                self._has_waiting.set()
            while (
                len(self._waiting) >= WAITING_GROUPS_MAX or self._waiting_bytes > WAITING_BYTES_MAX
            ):
                await self._blocked_clients.park()

    async def _commit_forever(self) -> None:
        while True:
            await self._has_waiting.wait()
            try:
                self._turn.acquire_nowait()  # saves a turn of the event loop
            except trio.WouldBlock:
                await self._turn.acquire()
            try:
                await self._commit()
            finally:
                self._turn.release()

    async def _commit(self) -> None:
        batch: list[_Waiting] = []
        size_bytes = 0
        while self._waiting and len(batch) < BATCH_GROUPS_MAX and size_bytes < BATCH_SIZE_BYTES_MAX:
            batch.append(self._waiting.popleft())
            size_bytes += batch[-1].size_bytes
        self._waiting_bytes -= size_bytes
        self._overtaking.fixed -= len(batch)
        if not self._waiting and self._has_waiting.is_set():
            self._has_waiting = trio.Event()
        self._blocked_clients.unpark_all()
        groups, began_s = [one.group for one in batch], self._world.clock.monotonic_s()
        self._lone = None
        is_timed = lone_hint(groups) is None  # an ignored hint would make a slow disk look fast
        run: Callable[..., list[list[Outcome]]] = self.timer.run if is_timed else self.timer.watch
        if self._is_quick:
            answers = run(self._writer.apply, groups)
        else:
            with trio.CancelScope(shield=True):  # the disk cannot be interrupted
                answers = await self._world.threads.run_apart(run, self._writer.apply, groups)
        if is_timed:
            spent_s = self._world.clock.monotonic_s() - began_s
            limit_s = self._quick_s * (1 + len(groups) // QUICK_GROUPS)
            self._is_quick = spent_s < min(limit_s, QUICK_BATCH_S_MAX)
        if self._is_quick and len(groups) == 1:
            self._lone = batch[0].answers
        note_activity()
        self.batches += 1
        self.groups += len(batch)
        frames: dict[Outgoing, list[bytes]] = {one.answers: [] for one in batch}
        for one, outcomes in zip(batch, answers, strict=True):
            frames[one.answers].append(frame(pack_outcomes(one.number, outcomes)))
        for outgoing, some in frames.items():
            outgoing.post(b"".join(some), is_last=True)
