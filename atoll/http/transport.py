"""Moves a connection's bytes, over a plain socket (the fast path) or over TLS.

No other file uses a connected socket directly.
"""

from __future__ import annotations

import select
import socket
import ssl
import struct
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final, Protocol, TypeAlias

import trio

from atoll.cohort import join
from atoll.http.burst import Burst
from atoll.http.poller import Poller
from atoll.http.response import Parts
from atoll.waits import Waiting

TURN_BYTES: Final = 1024 * 1024
"""How many bytes may be moved without waiting before other tasks get their turn."""

BURST_BYTES_MAX: Final = 68 * 1024
"""The largest end of a response that may wait for a burst: 64 KiB and a head."""

_TLS_PIECE_BYTES: Final = 64 * 1024
_RESET_ON_CLOSE: Final = struct.pack("ii", 1, 0)


class Transport(Protocol):
    """The byte streams from and to a client.

    Every method that moves bytes raises OSError when the client is gone.

    Attributes:
        moved_bytes: bytes moved in both directions together.
        tls_version: the version's number in TLS, such as 0x0304 for TLS 1.3; 0 without TLS.
    """

    moved_bytes: int
    tls_version: int

    async def receive(self, bytes_max: int) -> bytes:
        """Return some bytes; empty at the end of the stream. On cancel: nothing was lost."""

    async def send(self, parts: Parts) -> None:
        """Send all parts. On cancel: an unknown part of them was sent."""

    async def send_last(self, parts: Parts) -> None:
        """Take the end of a response and send it soon.

        It must be small enough to be kept in memory.

        An error in sending shows only at the next `receive`.
        """

    async def send_eof(self) -> None:
        """Tell the client that nothing more follows, if that is possible without closing."""

    async def lend(self) -> int:
        """Send what waits, and return the socket's descriptor for somebody else to use."""

    def descriptor(self) -> int:
        """Return the socket's descriptor."""

    def is_flushed(self) -> bool:
        """Tell whether nothing waits to be sent."""

    def suspend(self) -> None:
        """Stop watching the socket, which somebody else uses until `resume` is called."""

    def resume(self) -> None:
        """Watch the socket again."""

    def is_ready(self, *, to_send: bool) -> bool:
        """Tell whether bytes could be sent, or received, without waiting for the client."""

    def stop_receiving(self) -> None:
        """Receive nothing more, and wake a task that waits for data.

        Do neither if data has arrived already.

        A request that has begun is received to its end.
        """

    def abort(self) -> None:
        """Close the connection, if open, so that the client sees an error and not a proper end."""

    async def aclose(self) -> None:
        """Close properly. On cancel: the connection is closed all the same."""


Secure: TypeAlias = Callable[[socket.socket], Awaitable[Transport]]
"""Does the server's side of a TLS handshake, or raises OSError."""


class SocketTransport:
    """A connected TCP or Unix socket.

    While bytes flow without waiting, other tasks get their turn after `TURN_BYTES`, or before a
    small `send`. In a crowd of connections, `send_last` adds the response to the server's burst.

    Args:
        sock: non-blocking.
        burst: the server's burst; without one, every response is sent at once.
        poller: the server's poller; without one, trio waits for the socket.

    Attributes:
        moved_bytes: bytes moved in both directions together.
        tls_version: the version's number in TLS, such as 0x0304 for TLS 1.3; 0 without TLS.
    """

    __slots__ = (
        "_burst",
        "_drained",
        "_finishing",
        "_handle",
        "_poller",
        "_sock",
        "_turn_ends_bytes",
        "_waiting",
        "moved_bytes",
        "tls_version",
    )

    def __init__(
        self, sock: socket.socket, burst: Burst | None = None, poller: Poller | None = None
    ) -> None:
        if sock.family != socket.AF_UNIX:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.moved_bytes = 0
        self.tls_version = 0
        self._sock = sock
        self._drained = True
        self._turn_ends_bytes = TURN_BYTES
        self._burst = burst
        self._waiting: Parts = []
        self._finishing: trio.Event | None = None
        self._handle = sock.fileno()
        self._poller = poller
        if poller is not None:
            poller.add(self._handle)

    async def receive(self, bytes_max: int) -> bytes:
        """Return some bytes; empty at the end of the stream."""
        while True:
            if self._drained:
                if self._poller is not None:
                    await self._poller.wait(self._handle)
                else:
                    await trio.lowlevel.wait_readable(self._sock)
                self._turn_ends_bytes = self.moved_bytes + TURN_BYTES
            elif self.moved_bytes > self._turn_ends_bytes:
                await trio.lowlevel.checkpoint()
                self._turn_ends_bytes = self.moved_bytes + TURN_BYTES
            try:
                data = self._sock.recv(bytes_max)
            except BlockingIOError:
                self._drained = True
            else:
                # A short read means that the socket is empty, so trying again at once would waste a
                # system call.
                self._drained = len(data) < bytes_max
                self.moved_bytes += len(data)
                return data

    async def send(self, parts: Parts) -> None:
        """Send all parts."""
        size_bytes = sum(map(len, parts))
        if size_bytes <= BURST_BYTES_MAX:
            await trio.lowlevel.checkpoint()
        await self._send_now(parts, size_bytes)

    async def _send_now(self, parts: Parts, size_bytes: int) -> None:
        if self.moved_bytes > self._turn_ends_bytes:
            await trio.lowlevel.checkpoint()
            self._turn_ends_bytes = self.moved_bytes + TURN_BYTES
        if self._waiting or self._finishing is not None:
            await self._drain()
        try:
            sent = self._sock.sendmsg(parts)
        except BlockingIOError:
            sent = 0
        self.moved_bytes += sent
        if sent < size_bytes:
            await self._send_rest(parts, sent)

    async def send_last(self, parts: Parts) -> None:
        """Have the end of a response sent in the next burst."""
        burst, size_bytes = self._burst, sum(map(len, parts))
        is_alone = self._poller is not None and not self._poller.is_crowded
        if burst is None or is_alone or size_bytes > BURST_BYTES_MAX:
            await self._send_now(parts, size_bytes)
            return
        if self._finishing is not None:
            await self._finishing.wait()
        if not self._waiting:
            burst.add(self)
        self._waiting += parts

    def flush(self) -> bool:
        """Send as much as possible without waiting; return whether everything was sent."""
        parts, self._waiting = self._waiting, []
        if not parts:
            return True
        try:
            sent = self._sock.sendmsg(parts)
        except BlockingIOError:
            sent = 0
        except OSError:
            return True  # the client is gone; the next `receive` reports it
        self.moved_bytes += sent
        if sent == sum(map(len, parts)):
            return True
        self._waiting = [b"".join(parts)[sent:]]
        self._finishing = trio.Event()
        return False

    async def finish(self) -> None:
        """Send the rest of the waiting response."""
        finishing = self._finishing
        parts, self._waiting = self._waiting, []
        try:
            with suppress(OSError, trio.ClosedResourceError):
                await self._send_rest(parts, 0)
        finally:
            self._finishing = None
            if finishing is not None:
                finishing.set()

    async def _drain(self) -> None:
        """Make sure that the waiting response is sent before anything else."""
        if self._finishing is None and not self.flush():
            await self.finish()
        elif self._finishing is not None:
            await self._finishing.wait()

    async def send_eof(self) -> None:
        """Shut down the sending side."""
        await self._drain()
        self._sock.shutdown(socket.SHUT_WR)
        await trio.lowlevel.checkpoint()

    async def lend(self) -> int:
        """Return the descriptor. Data that arrives for the borrower wakes nobody here."""
        await self._drain()
        self._leave_poller()
        return self._handle

    def descriptor(self) -> int:
        """Return the socket's descriptor."""
        return self._handle

    def is_flushed(self) -> bool:
        """Tell whether no response waits for a burst, or for the client."""
        return not self._waiting and self._finishing is None

    def suspend(self) -> None:
        """Keep data that arrives for somebody else from waking the poller."""
        if self._poller is not None:
            self._poller.forget(self._handle)

    def resume(self) -> None:
        """Undo `suspend`."""
        self._drained = True  # the poller takes what is there already for new data
        if self._poller is not None:
            self._poller.add(self._handle)
            join(1, is_quiet=not self._poller.is_crowded)

    def is_ready(self, *, to_send: bool) -> bool:
        """Tell whether the socket is writable, or readable."""
        poll = select.poll()
        poll.register(self._handle, select.POLLOUT if to_send else select.POLLIN)
        return bool(poll.poll(0))

    def stop_receiving(self) -> None:
        """Shut down the receiving side of a silent client.

        This wakes a task that waits for data.
        """
        with suppress(OSError):
            try:
                self._sock.recv(1, socket.MSG_PEEK)
            except BlockingIOError:
                self._sock.shutdown(socket.SHUT_RD)

    def abort(self) -> None:
        """Reset the connection."""
        if self._sock.fileno() >= 0:
            with suppress(OSError):
                self._sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_ON_CLOSE)
            self._close()

    async def aclose(self) -> None:
        """Close; the kernel still sends the data that it has accepted."""
        try:
            await self._drain()
        finally:
            self._close()
        await trio.lowlevel.checkpoint()

    def _leave_poller(self) -> None:
        if self._poller is not None:
            self._poller.forget(self._handle)
            self._poller = None

    def _close(self) -> None:
        self._leave_poller()
        trio.lowlevel.notify_closing(self._sock)
        self._sock.close()

    async def _send_rest(self, parts: Parts, sent: int) -> None:
        for part in parts:
            rest = memoryview(part)[sent:]
            sent = max(0, sent - len(part))
            while rest:
                with Waiting("client"):
                    await trio.lowlevel.wait_writable(self._sock)
                with suppress(BlockingIOError):
                    moved = self._sock.send(rest)
                    self.moved_bytes += moved
                    rest = rest[moved:]


class TlsTransport(SocketTransport):
    """A TLS connection whose handshake is done.

    Attributes:
        moved_bytes: decrypted bytes moved in both directions together.
    """

    __slots__ = ("_stream",)

    def __init__(self, sock: socket.socket, stream: trio.SSLStream[trio.SocketStream]) -> None:
        super().__init__(sock)
        self.tls_version = int(ssl.TLSVersion[stream.version().replace(".", "_")])
        self._stream = stream

    async def receive(self, bytes_max: int) -> bytes:
        """Return some bytes; empty at the end of the stream."""
        try:
            data = bytes(await self._stream.receive_some(bytes_max))
        except trio.BrokenResourceError as error:
            raise ConnectionResetError(f"TLS: {error.__cause__}") from error
        self.moved_bytes += len(data)
        return data

    async def send(self, parts: Parts) -> None:
        """Send all parts. Small parts go into one TLS record."""
        if sum(map(len, parts)) <= _TLS_PIECE_BYTES:
            parts = [b"".join(parts)]
        try:
            for part in parts:
                whole = memoryview(part)
                for start in range(0, len(whole), _TLS_PIECE_BYTES):
                    piece = whole[start : start + _TLS_PIECE_BYTES]
                    with Waiting("client"):
                        await self._stream.send_all(piece)
                    self.moved_bytes += len(piece)
        except trio.BrokenResourceError as error:
            raise ConnectionResetError(f"TLS: {error.__cause__}") from error

    async def send_last(self, parts: Parts) -> None:
        """Send the end of a response."""
        await self.send(parts)

    async def send_eof(self) -> None:
        """Do nothing: with trio, a TLS connection cannot be half closed."""
        await trio.lowlevel.checkpoint()

    async def aclose(self) -> None:
        """End the TLS session properly and close."""
        with suppress(trio.BrokenResourceError):
            await self._stream.aclose()
