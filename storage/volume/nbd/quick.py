"""The fast way to serve a client: native code answers what is simple, as fast as it comes."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, closing

import trio

from native.blocks import FinishedRead, ReadQueue
from native.connection import NativeStream
from native.volume import Front, Outcome
from storage.volume.export import Export
from storage.volume.nbd.negotiation import Incoming
from storage.volume.nbd.rounds import Member, Rounds
from storage.volume.waiting import acquire


class QuickPath:
    """Serves one client, who is on a real socket."""

    def __init__(
        self,
        stream: NativeStream,
        export: Export,
        *,
        has_chunks: bool,
        rounds: Rounds | None = None,
    ) -> None:
        self._stream = stream
        self._rounds = rounds or Rounds()
        self._front = Front(stream, has_chunks=has_chunks, counters=export.counters)
        self._member = Member(self._front, export)

    @asynccontextmanager
    async def reading(
        self, sending: trio.Lock, answer: Callable[[FinishedRead], Awaitable[None]]
    ) -> AsyncIterator[None]:
        """Let native code start reads. Those that it does not answer itself go to `answer`.

        Leaving the block without an error waits for the reads in flight.
        """
        is_open = True

        async def deliver() -> None:
            while is_open or not reads.is_empty:
                await trio.lowlevel.wait_readable(reads.descriptor())
                while read := await self._send_reads(reads, sending):
                    await answer(read)

        with closing(ReadQueue()) as reads:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(deliver)
                self._front.queue_reads(reads)
                try:
                    yield
                finally:
                    self._front.queue_reads(None)
                is_open = False
                reads.wake()

    async def _send_reads(self, reads: ReadQueue, sending: trio.Lock) -> FinishedRead | None:
        """Answer finished reads in batches; return the next one that native code has left."""
        await acquire(sending)
        try:
            while answers := self._front.answer_reads():
                await self._stream.send(answers)
            return reads.take(self._front.cipher)
        finally:
            sending.release()

    async def run(
        self,
        incoming: Incoming,
        sending: trio.Lock,
        flush: Callable[[Sequence[int]], Awaitable[None]],
    ) -> None:
        """Serve until the client asks for something else, which `incoming` has then.

        Args:
            incoming: has no whole request.
            sending: held by whoever sends.
            flush: has requests, given by their cookies, answered after a flush.

        Raises:
            EOFError, ConnectionError: the client is gone.
        """
        self._front.put_received(incoming.data)
        outcome = Outcome.IDLE
        while outcome in (Outcome.IDLE, Outcome.BLOCKED, Outcome.THROTTLED):
            if outcome == Outcome.IDLE:
                await self._rounds.wait_readable(self._member, self._stream)
            elif outcome == Outcome.THROTTLED:
                await trio.sleep(self._front.delay_s)
            else:
                await trio.lowlevel.checkpoint()
            await acquire(sending)  # nobody else is in the middle of an answer
            try:
                outcome = await self._rounds.serve(self._member)
                if answers := self._front.take_answers():
                    await self._stream.send(answers)
                del answers  # or it would stay allocated until the next request
            finally:
                sending.release()
            if cookies := self._front.take_flushes():
                await flush(cookies)
        if outcome == Outcome.GONE:
            raise EOFError
        incoming.data = bytearray(self._front.take_received())
        self._front.limit_memory(self._rounds.share_bytes())
