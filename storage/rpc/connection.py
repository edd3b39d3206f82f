"""The calling side of one connection, with many calls at once. Each gets an answer or an error."""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Any, Final, NamedTuple

import trio
from typing_extensions import Buffer

from atoll.fairness.priority import PriorityLot
from atoll.ticking import IDLE_TICK_S, note_activity
from atoll.waits import Waiting
from storage.rpc.errors import (
    BrokenError,
    NotSentError,
    ProtocolError,
    RpcError,
    TimedOutError,
    error_of,
)
from storage.rpc.hello import Hello
from storage.rpc.message import CALL, CANCEL, ERROR, GOODBYE, PING, PONG, PROOF, RESULT, Message
from storage.rpc.settings import RpcSettings
from storage.rpc.trust import Trust
from storage.rpc.wire import Wire, until_end

EXTENSION_S_MAX: Final = 3.0
"""How much later than its deadline a call may end if this process was late itself.

An emptied device gets its vote once no write can count the answer of its predecessor any more. That
needs a bound, below the margin `storage.replicator.duty.WITHDRAWAL_S`.
"""


class Reply(NamedTuple):
    """What a call returned.

    Attributes:
        value: unpacked msgpack; arrays are tuples.
        data: raw bytes that were sent with it.
        is_summed: whether the caller verifies the data, so that the frame's checksum may omit it.
    """

    value: Any = None
    data: bytes | memoryview = b""
    is_summed: bool = False


_NO_REPLY: Final = Reply()


class Call:
    """A call under way; see `Connection.start`.

    Attributes:
        on_end: if set, it is called when the call has its reply or error. It must not raise.
    """

    __slots__ = (
        "_connection",
        "deadline",
        "done",
        "error",
        "late_s",
        "number",
        "on_end",
        "reply",
        "size_bytes",
    )

    def __init__(self, connection: Connection, number: int, deadline: float) -> None:
        self._connection = connection
        self.number = number
        self.deadline = deadline
        self.late_s = 0.0
        self.done = trio.Event()
        self.error: RpcError | None = None
        self.on_end: Callable[[Call], None] | None = None
        self.reply = _NO_REPLY
        self.size_bytes = 0

    async def wait(self, *, is_resumable: bool = False) -> Reply:
        """Return the answer. On cancel: the other side is told to stop; the outcome is unknown.

        Args:
            is_resumable: whether the call goes on instead, until `give_up`.

        Raises:
            BrokenError: the connection broke first.
            TimedOutError: the deadline passed first.
            RpcError: the other side answered with this error.
        """
        try:
            with Waiting(self._connection.name):
                await self.done.wait()
        finally:
            if not (is_resumable or self.done.is_set()):
                self.give_up()
        if self.error is not None:
            raise self.error
        return self.reply

    def give_up(self) -> None:
        """Tell the other side that nobody waits for the answer any more."""
        self._connection.give_up(self)

    def end(self, error: RpcError | None = None) -> None:
        """End the call with an error, or with the reply that it has."""
        self.error = error
        self.done.set()
        if self.on_end is not None:
            self.on_end(self)


class Connection:
    """An established connection, until it ends for good.

    Args:
        wire: after its handshake.
        address: the address of the other side, for messages.
        settings: limits.

    Attributes:
        is_open: whether it accepts new work. After that, calls under way and those of its `users`
            still go on.
        users: how many callers still have calls to make that belong together.
        closing: set when it accepts no new work any more.
        used_at: when the last call was sent, by trio's clock.
    """

    def __init__(
        self, wire: Wire, hello: Hello, trust: Trust, address: str, settings: RpcSettings
    ) -> None:
        self._wire = wire
        self._trust = trust
        self._address = address
        self.name = f"node {address}"
        self._settings = settings
        self._calls: dict[int, Call] = {}
        self._number = 0
        self._bytes_in_flight = 0
        self._waiting = PriorityLot()
        self._has_ended = False
        self._is_alone = True  # whether the last reply was the only one awaited
        self.hello = hello
        self.is_open = True
        self.closing = trio.Event()
        self.users = 0
        self.used_at = trio.current_time()

    # calls

    async def call(
        self, method: str, arguments: tuple[Any, ...], deadline_s: float, data: Buffer = b""
    ) -> Reply:
        """Call a method and return its answer; see `Call.wait` and `start`."""
        deadline = trio.current_time() + deadline_s
        if self.is_full:
            await self.room(deadline)
        call = self.start(method, arguments, deadline, data)
        if self._waiting and not self.is_full:
            self._waiting.unpark()
        return await call.wait()

    def start(
        self, method: str, arguments: tuple[Any, ...], deadline: float, data: Buffer = b""
    ) -> Call:
        """Send a call without waiting for its answer.

        Args:
            method: its name.
            arguments: values that msgpack can pack.
            deadline: by trio's clock.
            data: raw bytes; they must not change before the call has ended.

        Raises:
            NotSentError: the connection has ended.
            CallRefusedError: the call is larger than a message may be.
        """
        if self._has_ended:
            raise NotSentError(f"the connection to {self._address} has ended")
        now = trio.current_time()
        self._number += 1
        call = Call(self, self._number, deadline)
        deadline_ms = max(0, math.ceil((deadline - now) * 1000))
        head = (method, deadline_ms, arguments)
        is_last = self._is_alone and not self._calls
        call.size_bytes = self._wire.post(CALL, call.number, head, data, is_last=is_last)
        self._bytes_in_flight += call.size_bytes
        self._calls[call.number] = call
        self.used_at = now
        return call

    @property
    def is_full(self) -> bool:
        """Whether a new call has to wait: too many are in flight, or cancelled but not yet sent."""
        return (
            len(self._calls) >= self._settings.calls_max
            or self._bytes_in_flight >= self._settings.bytes_in_flight_max
            or self._wire.queued_bytes >= self._settings.bytes_in_flight_max
        )

    @property
    def has_mail(self) -> bool:
        """Whether calls are queued and will be sent together."""
        return self._wire.has_mail

    def packet_counts(self) -> tuple[int, int]:
        """Return how many packets this side has sent, and how many of them were lost."""
        return self._wire.packet_counts()

    async def room(self, deadline: float) -> None:
        """Wait until one more call may be in flight; quiet accounts go first.

        Raises:
            NotSentError: the deadline passed first.
        """
        with trio.move_on_at(deadline):
            while self.is_full and not self._has_ended:
                await self._waiting.park()
            return
        raise NotSentError(f"too many calls to {self._address} wait for their answers")

    def give_up(self, call: Call) -> None:
        """See `Call.give_up`."""
        if self._forget(call.number) is not None:
            self._wire.post(CANCEL, call.number)

    def _forget(self, number: int) -> Call | None:
        call = self._calls.pop(number, None)
        if call is not None:
            self._bytes_in_flight -= call.size_bytes
            if self._waiting and not self.is_full:
                self._waiting.unpark()
        return call

    # the connection

    @property
    def is_idle(self) -> bool:
        """Whether there are no calls and no users."""
        return not self._calls and not self.users

    async def run(self) -> str:
        """Process calls until the connection ends; return the reason, if there was a fault.

        On cancel: calls that were sent have an unknown outcome.
        """
        reasons: list[str] = []
        try:
            async with trio.open_nursery() as nursery:
                for work in (self._wire.run, self._watch, self._receive):
                    nursery.start_soon(until_end, work, reasons, nursery.cancel_scope)
        finally:
            note_activity()
            self._has_ended = True
            self.retire()
            reason = reasons[0] if reasons else "it was closed here"
            for call in list(self._calls.values()):
                call.end(BrokenError(f"the connection to {self._address} broke: {reason}"))
            self._calls.clear()
            self._bytes_in_flight = 0
            self._waiting.unpark_all()
            await self._wire.aclose()
        return reasons[0] if reasons else ""

    def retire(self) -> None:
        """Accept no new work; the connection ends once all work under way is done."""
        self.is_open = False
        self.closing.set()

    async def _watch(self) -> None:
        """Send heartbeats, and end calls that are late. One timer for all calls is the cheapest.

        No heartbeat is sent if both sides have exchanged messages recently.
        """
        settings = self._settings
        while self.is_open or not self.is_idle:
            if late_s := await self._wire.rest(settings.tick_s):
                for call in self._calls.values():  # their answers may be waiting in the socket
                    call.late_s = min(call.late_s + late_s, EXTENSION_S_MAX)
            now = trio.current_time()
            if now - self._wire.received_at > IDLE_TICK_S + 2 * settings.heartbeat_s:
                note_activity()  # the long pauses of an idle node would excuse silence for ever
            for call in [one for one in self._calls.values() if one.deadline + one.late_s <= now]:
                self.give_up(call)
                call.end(TimedOutError(f"{self._address} did not answer in time"))
            if self._waiting and not self.is_full:  # the data of cancelled calls has been sent
                self._waiting.unpark_all()
            if now - min(self._wire.sent_at, self._wire.heard_at) >= settings.heartbeat_s:
                self._wire.post(PING)
            self._wire.check(settings.silence_s_max)
            self._trust.check()
            if proof := self._trust.offer():
                self._wire.post(PROOF, 0, proof)

    async def _receive(self) -> None:
        while True:
            messages = await self._wire.receive()
            self._is_alone = len(self._calls) <= 1
            for message in messages:
                self._take(message)

    def _take(self, message: Message) -> None:
        kind = message.kind
        if kind in (RESULT, ERROR):
            # If this raises, the call must stay registered, so that it ends with the connection.
            error = None if kind == RESULT else _error(message.head)
            call = self._forget(message.call)
            if call is None:
                return  # the caller had given up
            if error is None:
                call.reply = Reply(message.head, message.data)
            call.end(error)
        elif kind == GOODBYE:
            self.retire()
        elif kind == PROOF:
            self._trust.confirm(message.head)
        elif kind != PONG:
            raise ProtocolError(f"a message of kind {kind} from a server")


def _error(head: Any) -> RpcError:
    try:
        number, text = head
        return error_of(int(number), str(text))
    except (TypeError, ValueError) as error:
        raise ProtocolError("no error") from error
