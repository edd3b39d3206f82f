"""Lends the HTTP server's connections to the native front, and gives the front its turns."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing
from typing import Final, Protocol

import trio

from atoll.event_loop import EventLoop
from atoll.http import Limits
from atoll.http.fast_path import Handback, Load, Progress
from atoll.http.response import Parts
from atoll.http.transport import Secure, Transport
from atoll.invariant import invariant
from atoll.ticking import note_activity
from native.front import HEADERS_MAX, Front, State
from native.https import HttpsTransport
from native.store import StalledRead
from storage.model.container import ContainerRecord
from storage.processes.native_front.table import NativeGrants

DECLINES_MAX: Final = 16
OFFER_INTERVAL: Final = 8
"""After `DECLINES_MAX` declined requests in a row, only one request in this many is offered."""


class Reader(Protocol):
    """The Python side of the store that a front reads."""

    def refresh(self) -> None:
        """Bring the native store's view of rings and devices up to date."""

    def resume(
        self, container: ContainerRecord, read: StalledRead
    ) -> AsyncGenerator[bytes | memoryview]:
        """Yield the bytes of an object that the native store has failed to read."""


class NativeFastPath:
    """Implements `atoll.http.fast_path.FastPath`.

    Attributes:
        secure: returns connections with `native.https`; None without TLS.
        skipped: how many requests it did not offer, because the front kept declining others.
    """

    def __init__(
        self, front: Front, reader: Reader, grants: NativeGrants, secure: Secure | None
    ) -> None:
        self.secure = secure
        self.skipped = 0
        self._front = front
        self._reader = reader
        self._grants = grants
        self._load: Load | None = None
        self._waiting: dict[int, trio.Event] = {}
        # By descriptor, so that it also follows a client that connects anew for each request.
        self._declines: dict[int, int] = {}

    async def run(self, limits: Limits, load: Load) -> None:
        """Give the front a turn whenever it has work. On cancel: its connections stand still."""
        front, loop = self._front, EventLoop()
        self._load = load
        if limits.header_count_max >= HEADERS_MAX:
            # A head that is within the smallest of these limits is within all of them.
            lines = limits.request_line_bytes_max, limits.header_line_bytes_max
            front.limit_heads(min(limits.header_bytes_max, *lines))
        while True:
            await trio.lowlevel.wait_readable(front.descriptor)
            self._reader.refresh()
            served = front.served
            is_closing, rivals = load.is_closing(), load.tenant_count()
            for socket in front.turn(loop.descriptor, loop.idle_s(), is_closing, rivals):
                self._waiting[socket].set()
            if front.served != served:
                note_activity()

    def offer(self, transport: Transport, address: str, received: bytes) -> _Loan | None:
        """Take a connection, unless the front declines its first request at once."""
        socket = transport.descriptor()
        declines = self._declines.get(socket, 0)
        self._declines[socket] = declines + 1
        if declines > DECLINES_MAX and declines % OFFER_INTERVAL:
            self.skipped += 1
            return None
        if not transport.is_flushed():  # responses must keep their order
            return None
        tls = transport.pointer if isinstance(transport, HttpsTransport) else None
        self._reader.refresh()
        is_closing = self._load is None or self._load.is_closing()
        if not self._front.lend(socket, tls, address, received, is_closing):
            return None
        note_activity()
        returned = self._waiting[socket] = trio.Event()
        return _Loan(socket, self._front, self._reader, self._grants, returned, self._end_loan)

    def _end_loan(self, socket: int) -> None:
        del self._waiting[socket]
        if self._front.moved_bytes(socket):  # so it has not merely declined after a lookup
            del self._declines[socket]


class _Loan:
    """Implements `atoll.http.fast_path.Takeover`.

    Args:
        returned: set when the front has returned the connection.
        on_end: called with the descriptor just before the loan ends.
    """

    def __init__(
        self,
        socket: int,
        front: Front,
        reader: Reader,
        grants: NativeGrants,
        returned: trio.Event,
        on_end: Callable[[int], None],
    ) -> None:
        self._socket = socket
        self._front = front
        self._reader = reader
        self._grants = grants
        self._returned = returned
        self._on_end = on_end
        self._resumed_bytes = 0

    async def run(self, send: Callable[[Parts], Awaitable[None]]) -> None:
        """Wait for the connection's return, and finish a body that the front could not read."""
        if self._front.state(self._socket) < State.RETURNED:
            await self._returned.wait()
        if self._front.state(self._socket) != State.STALLED:
            return
        grant, read = self._front.rest(self._socket)
        reading = self._reader.resume(self._grants.container_of(grant), read)
        async with aclosing(reading) as pieces:
            async for piece in pieces:
                fits = len(piece) <= read.stop - read.start - self._resumed_bytes
                invariant(fits, "a body is not longer than its head declares")
                await send([piece])
                self._resumed_bytes += len(piece)

    def progress(self) -> Progress:
        """Return the connection's state."""
        state = self._front.state(self._socket)
        moved_bytes = self._front.moved_bytes(self._socket)
        return Progress(moved_bytes, state == State.IDLE, state == State.SENDING)

    def recall(self) -> None:
        """Make `run` return once no request is in progress."""
        if self._front.recall(self._socket) >= State.RETURNED:
            self._returned.set()

    def close(self) -> Handback:
        """Take the connection from the front at once."""
        self._on_end(self._socket)
        unread, state = self._front.release(self._socket, self._resumed_bytes)
        return Handback(unread, state == State.CLOSED, state == State.BROKEN)
