"""The fast way to serve a client: native code answers what is simple, as fast as it comes."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence

import trio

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
                await self._stream.readable()
            elif outcome == Outcome.THROTTLED:
                await trio.sleep(self._front.delay_s)
            else:
                await trio.lowlevel.checkpoint()
            await acquire(sending)  # nobody else is in the middle of an answer
            try:
                outcome = await self._rounds.serve(self._member)
                if answers := self._front.take_answers():
                    await self._stream.send(answers)
            finally:
                sending.release()
            if cookies := self._front.take_flushes():
                await flush(cookies)
        if outcome == Outcome.GONE:
            raise EOFError
        incoming.data = bytearray(self._front.take_received())
