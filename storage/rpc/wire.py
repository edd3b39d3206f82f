"""Sends and receives messages over a stream. Small messages are collected and share a write."""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable
from typing import Any, Final

import trio
from typing_extensions import Buffer

from atoll.ticking import rest
from atoll.world import Stream
from atoll.world.real import SocketStream
from native.connection import NativeStream
from storage.rpc.errors import ProtocolError
from storage.rpc.message import Message, MessageDecoder, encode

SENT_BYTES_MAX: Final = 256 * 1024
"""For one write. If the other side takes less than this in `silence_s_max`, it counts as gone."""
RECEIVED_BYTES_MAX: Final = 32 * 1024
"""For one read between frames. Only so much of a large frame is copied to its buffer."""
CLOSED: Final = "the other side closed the connection"


class Wire:
    """One end of a connection.

    Args:
        stream: closed together with the wire.
        size_bytes_max: maximum size of a message.

    Attributes:
        heard_at: when data was last received, by trio's clock.
        received_at: the same, but `excuse` does not advance it.
        sent_at: when data was last sent.
        sending_since: when the current write began; infinity if there is none.
        queued_bytes: not written yet.
    """

    def __init__(self, stream: Stream, size_bytes_max: int) -> None:
        self._stream = stream
        self._socket = stream if isinstance(stream, SocketStream) else None
        self._receiver = stream if isinstance(stream, (SocketStream, NativeStream)) else None
        if self._receiver is not None:
            self._receiver.receive_up_to(RECEIVED_BYTES_MAX)
        self._decoder = MessageDecoder(size_bytes_max)
        self._waiting: list[Message] = []
        self._pieces: list[Buffer] = []
        self._has_pieces = trio.Event()
        self._is_held = False
        self._waiting_for_room = trio.lowlevel.ParkingLot()
        self.heard_at = self.received_at = self.sent_at = trio.current_time()
        self.sending_since = math.inf
        self.queued_bytes = 0

    def allow(self, size_bytes_max: int) -> None:
        """Change the maximum size of messages."""
        self._decoder.size_bytes_max = size_bytes_max

    def post(
        self,
        kind: int,
        call: int = 0,
        head: Any = None,
        data: Buffer = b"",
        *,
        is_summed: bool = False,
        is_last: bool = False,
    ) -> int:
        """Queue a message; `run` sends it. Return its size. See `encode` for the arguments.

        Args:
            is_last: whether no other message is expected to share the write. It is then sent
                immediately if possible, which saves a turn of the event loop.

        Raises:
            CallRefusedError: the message is too large.
        """
        size_bytes_max = self._decoder.size_bytes_max
        first, body = encode(kind, call, head, data, size_bytes_max, is_summed=is_summed)
        size = len(first)
        self._pieces.append(first)
        if body:
            self._pieces.append(body)
            size += memoryview(body).nbytes
        self.queued_bytes += size
        if not self._is_held and not (is_last and self._send_now()):
            self._has_pieces.set()
        return size

    def _send_now(self) -> bool:
        """Send as much as the socket takes without waiting; return whether that was everything."""
        if self._socket is None or self.sending_since != math.inf:
            return False
        count = self._socket.send_parts(self._pieces)
        self._count_sent(count)
        self._pieces = _skip(self._pieces, count) if self.queued_bytes else []
        return not self._pieces

    @property
    def has_mail(self) -> bool:
        """Whether messages are queued, and the write before them is not blocked."""
        return bool(self._pieces) and self.sending_since == math.inf

    def packet_counts(self) -> tuple[int, int]:
        """See `SocketStream.packet_counts`."""
        return (0, 0) if self._receiver is None else self._receiver.packet_counts()

    def hold(self) -> None:
        """Queue messages without waking `run`. Call `release` before any task waits for them."""
        self._is_held = True

    async def release(self) -> None:
        """Send what was queued since `hold`, from the current task; see `flush`."""
        self._is_held = False
        if self._pieces:
            await self.flush()

    async def run(self) -> None:
        """Send what is queued, until cancelled.

        Raises:
            ConnectionError: the other side is gone.
        """
        while True:
            await self._has_pieces.wait()
            self._has_pieces = trio.Event()
            await self.flush()

    async def flush(self) -> None:
        """Send what is queued. If another task is sending already, that task sends the rest too.

        On cancel: part of a message may have been sent, so the connection has to end.

        Raises:
            ConnectionError: the other side is gone.
        """
        if self.sending_since != math.inf:
            return
        try:
            while self._pieces and not self._send_now():
                pieces, self._pieces = self._pieces, []
                for buffer in _gather(pieces):
                    self.sent_at = self.sending_since = trio.current_time()
                    await self._stream.send(buffer)
                    self._count_sent(len(buffer))
                self.sending_since = math.inf
        finally:
            self.sending_since = math.inf

    def _count_sent(self, size_bytes: int) -> None:
        self.sent_at = trio.current_time()
        self.queued_bytes -= size_bytes
        if self._waiting_for_room:
            self._waiting_for_room.unpark_all()

    async def room(self, queued_bytes_max: int) -> None:
        """Wait until at most this many bytes are queued."""
        while self.queued_bytes > queued_bytes_max:
            await self._waiting_for_room.park()

    async def receive(self) -> list[Message]:
        """Return the messages that arrived; there may be none yet.

        Raises:
            ProtocolError: the data does not follow the protocol.
            ConnectionError: the other side is gone.
        """
        if self._waiting:
            messages, self._waiting = self._waiting, []
            return messages
        space = self._decoder.space
        if space is not None and self._receiver is not None:
            count = await self._receiver.receive_into(space)
            self._count_received(count)
            return self._decoder.advance(count)
        data = await self._stream.receive()
        self._count_received(len(data))
        return self._decoder.feed(data)

    def _count_received(self, size_bytes: int) -> None:
        if not size_bytes:
            if self._decoder.is_between_messages:
                raise ConnectionResetError(CLOSED)
            raise ProtocolError("the connection ended within a message")
        self.heard_at = self.received_at = trio.current_time()

    async def next(self) -> Message:
        """Return a single message, for the handshake.

        Raises:
            ProtocolError: the data does not follow the protocol.
            ConnectionError: the other side is gone.
        """
        while not self._waiting:
            self._waiting = await self.receive()
        return self._waiting.pop(0)

    def check(self, silence_s_max: float) -> None:
        """Check that the other side is alive and reads what it is sent.

        Raises:
            ConnectionError: it does not.
        """
        now = trio.current_time()
        if now - self.heard_at > silence_s_max:
            raise ConnectionAbortedError(f"nothing was heard for {silence_s_max:g} s")
        if now - self.sending_since > silence_s_max:
            raise ConnectionAbortedError(f"nothing was taken for {silence_s_max:g} s")

    def excuse(self, time_s: float = math.inf) -> None:
        """Do not count some time as silence, by default all: this process was not listening."""
        now = trio.current_time()
        self.heard_at = min(self.heard_at + time_s, now)
        if self.sending_since != math.inf:
            self.sending_since = min(self.sending_since + time_s, now)

    async def rest(self, interval_s: float) -> float:
        """Sleep between two checks; return by how much this process overslept, and excuse that.

        A process that is short of CPU time has neither read nor sent in that time, so the silence
        says nothing about the other side. A delay within the interval is ordinary, and ignored.
        """
        if self._receiver is not None:
            self._receiver.stop_batching()  # a large frame on a slow link is not silence
        due = trio.current_time() + interval_s
        await rest(interval_s)
        late_s = trio.current_time() - due
        if late_s <= interval_s:
            return 0.0
        self.excuse(late_s)
        return late_s

    async def aclose(self) -> None:
        """Close at once, whatever is queued."""
        self._pieces = []
        with trio.CancelScope(shield=True):
            await self._stream.aclose()


async def until_end(
    work: Callable[[], Awaitable[None]], reasons: list[str], scope: trio.CancelScope
) -> None:
    """Do one task of a connection. When it ends, cancel the connection's other tasks.

    Args:
        work: the task.
        reasons: if the other side or the network is at fault, the reason is appended here.
    """
    try:
        await work()
    except (OSError, ProtocolError) as error:
        reasons.append(str(error) or type(error).__name__)
    scope.cancel()


def _skip(pieces: list[Buffer], size_bytes: int) -> list[Buffer]:
    """Return the pieces without their first bytes."""
    for number, piece in enumerate(pieces):
        view = memoryview(piece)
        if size_bytes < len(view):
            return [view[size_bytes:], *pieces[number + 1 :]]
        size_bytes -= len(view)
    return []


def _gather(pieces: list[Buffer]) -> list[bytes | memoryview]:
    """Return the pieces to write: small ones joined, large ones split without copying."""
    writes: list[bytes | memoryview] = []
    small: list[Buffer] = []
    size = 0
    for piece in pieces:
        length = memoryview(piece).nbytes
        if length + size > SENT_BYTES_MAX and small:
            writes.append(b"".join(small))
            small, size = [], 0
        if length > SENT_BYTES_MAX:
            view = memoryview(piece)
            writes += [view[at : at + SENT_BYTES_MAX] for at in range(0, length, SENT_BYTES_MAX)]
        else:
            small.append(piece)
            size += length
    if small:
        writes.append(b"".join(small))
    return writes
