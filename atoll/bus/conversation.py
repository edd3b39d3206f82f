"""Requests and answers over one connection, in both directions and many at once.

    ["ask", 7, {…}]    a question; the asker chooses its number
    ["tell", 7, {…}]   its answer, or the error (`atoll.bus.handling`)
    ["drop", 7]        the asker no longer wants the answer

Work on a question is cancelled when the question is dropped or the connection ends.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import trio

from atoll.bus.handling import outcome, read_answer
from atoll.bus.interface import Body
from atoll.bus.wire import Wire

QUESTIONS_MAX = 4096
QUESTION_BYTES_MAX = 64 * 2**20
"""Limit, for each side, on the total size of its unanswered questions."""

Answer = Callable[[Mapping[str, Any]], Awaitable[Body | None]]


@dataclass(slots=True, eq=False)
class _PendingCall:
    """A question that this side asked."""

    is_over: trio.Event = field(default_factory=trio.Event)
    reply: Body | None = None


class Conversation:
    """One side of a connection that carries questions and answers.

    Args:
        wire: a connection whose handshake is complete.
        answer: answers the other side's questions; if it raises a `Failure`, the asker gets the
            same `Failure`.

    Attributes:
        ended: set when the connection is over.
    """

    def __init__(self, wire: Wire, answer: Answer) -> None:
        self.ended = trio.Event()
        self._wire = wire
        self._answer = answer
        self._number = 0
        self._asked: dict[int, _PendingCall] = {}
        self._answering: dict[int, trio.CancelScope] = {}
        self._answering_bytes = 0

    async def run(self) -> str:
        """Exchange messages until the connection ends; return why it ended."""
        reasons: list[str] = []
        try:
            async with trio.open_nursery() as nursery:
                for task in (self._wire.run, partial(self._receive, nursery)):
                    nursery.start_soon(_until_end, task, reasons, nursery.cancel_scope)
        finally:
            self.ended.set()
            for question in self._asked.values():
                question.is_over.set()
        return reasons[0]

    async def ask(self, question: Body) -> Body:
        """Return the other side's answer. On cancel: the other side is told to drop it.

        Raises:
            ConnectionError: the connection ended before the answer arrived.
            Failure: as the other side raised it.
        """
        await self._wire.room()
        if self.ended.is_set():
            raise ConnectionResetError("the connection has ended")
        self._number += 1
        number, asked = self._number, _PendingCall()
        self._wire.post("ask", number, question)
        self._asked[number] = asked
        try:
            await asked.is_over.wait()
        finally:
            del self._asked[number]
            if not asked.is_over.is_set():
                self._wire.post("drop", number)
        if asked.reply is None:
            raise ConnectionResetError("the connection has ended")
        return read_answer(asked.reply)

    async def _receive(self, nursery: trio.Nursery) -> None:
        while True:
            for size_bytes, message in await self._wire.receive():
                match message:
                    case ["ask", int(number), dict(question)]:
                        self._begin(number, question, size_bytes, nursery)
                    case ["tell", int(number), dict(answer)]:
                        self._handle_answer(number, answer)
                    case ["drop", int(number)]:
                        if number in self._answering:
                            self._answering[number].cancel()
                    case _:
                        raise ConnectionAbortedError("the other side does not speak as a bus does")

    def _handle_answer(self, number: int, answer: Body) -> None:
        asked = self._asked.get(number)
        if asked is not None:  # otherwise the question was dropped
            asked.reply = answer
            asked.is_over.set()

    def _begin(self, number: int, question: Body, size_bytes: int, nursery: trio.Nursery) -> None:
        """Answer a question in a task of its own."""
        is_full = len(self._answering) >= QUESTIONS_MAX
        if number in self._answering:
            raise ConnectionAbortedError(f"question {number} was asked twice")
        if is_full or self._answering_bytes + size_bytes > QUESTION_BYTES_MAX:
            refusal = {"failure": "UnavailableError", "message": "Too many questions are open."}
            self._wire.post("tell", number, refusal)
            return
        self._answering[number] = trio.CancelScope()
        self._answering_bytes += size_bytes
        nursery.start_soon(self._send_answer, number, question, size_bytes)

    async def _send_answer(self, number: int, question: Body, size_bytes: int) -> None:
        try:
            with self._answering[number]:
                reply = await outcome(partial(self._answer, question), "the bus")
                await self._wire.room()
                self._wire.post("tell", number, reply)
        finally:
            del self._answering[number]
            self._answering_bytes -= size_bytes


async def _until_end(
    task: Callable[[], Awaitable[None]], reasons: list[str], scope: trio.CancelScope
) -> None:
    """Run one of the connection's tasks; when it ends, cancel the others."""
    try:
        await task()
    except OSError as error:
        reasons.append(str(error) or type(error).__name__)
    scope.cancel()
