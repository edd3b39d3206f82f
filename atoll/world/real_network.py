"""The real network: Unix and TCP sockets."""

from __future__ import annotations

import errno
import os
import socket
import struct
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import trio
from typing_extensions import Buffer

from atoll.world.interface import (
    Listener,
    Stream,
)
from atoll.world.ownership import share
from atoll.world.unix_address import unix_address

RECEIVE_SIZE_BYTES = 256 * 1024
LISTEN_BACKLOG = 512
_PIECES_MAX = 1024  # of sendmsg(2)
_TCP_INFO = struct.Struct("=100xI52xI56xI")
"""`tcpi_total_retrans`, `tcpi_data_segs_out` and `tcpi_dsack_dups` of <linux/tcp.h>."""


class SocketStream:
    """A connected socket."""

    __slots__ = ("__weakref__", "_low_water_bytes", "_receive_bytes", "_sock")

    def __init__(self, sock: socket.socket) -> None:
        sock.setblocking(False)
        if sock.family != socket.AF_UNIX:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._low_water_bytes = 1
        self._receive_bytes = RECEIVE_SIZE_BYTES
        self._sock = sock

    async def send(self, data: Buffer, /) -> None:
        """Send all of the data. It only waits when the socket's buffer is full."""
        view = memoryview(data).cast("B")
        while view:
            try:
                view = view[self._sock.send(view) :]
            except BlockingIOError:
                await trio.lowlevel.wait_writable(self._sock)

    def buffer_up_to(self, size_bytes: int) -> None:
        """Let so much be under way, as far as the system allows, and receive it at once."""
        self._receive_bytes = size_bytes
        self._sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, size_bytes)

    def send_some(self, data: bytes) -> int:
        """Send what goes at once; return how much. Errors are left for `send` to tell."""
        try:
            return self._sock.send(data)
        except OSError:
            return 0

    async def receive(self) -> bytes:
        """Return some bytes, none at the stream's end."""
        while True:
            await trio.lowlevel.wait_readable(self._sock)
            try:
                return self._sock.recv(self._receive_bytes)
            except BlockingIOError:
                continue

    def send_parts(self, parts: Sequence[Buffer]) -> int:
        """Like `send_some`, for several buffers."""
        try:
            return self._sock.sendmsg(parts[:_PIECES_MAX])
        except OSError:
            return 0

    async def receive_into(self, buffer: memoryview) -> int:
        """Receive some bytes; return how many, 0 at the stream's end.

        If there are none yet, it waits until the buffer can be filled or `stop_batching` is called.
        Otherwise every few packets would cost a turn of the event loop.
        """
        while True:
            try:
                return self._sock.recv_into(buffer)
            except BlockingIOError:
                pass
            await self.wait_for_bytes(len(buffer))

    async def wait_for_bytes(self, size_bytes: int) -> None:
        """Wait until so many bytes have arrived, or the stream's end. It may return earlier."""
        self._set_low_water(size_bytes)
        try:
            await trio.lowlevel.wait_readable(self._sock)
        finally:
            self.stop_batching()

    def stop_batching(self) -> None:
        """Let a waiting `receive_into` return as soon as there are any bytes."""
        self._set_low_water(1)

    def _set_low_water(self, size_bytes: int) -> None:
        if size_bytes != self._low_water_bytes and self._sock.fileno() >= 0:
            self._low_water_bytes = size_bytes
            self._sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, size_bytes)

    def allow_unsent(self) -> None:
        """Let the kernel queue a full send buffer; trio connects with a limit of 16 KiB."""
        if self._sock.family != socket.AF_UNIX:
            self._sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NOTSENT_LOWAT, 0)

    def detect_silence(self, silence_s: int) -> None:
        """Break a TCP connection, even an idle one, whose other end is silent for so long."""
        sock = self._sock
        if sock.family != socket.AF_UNIX:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, silence_s * 1000)
            for option in (socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL):
                sock.setsockopt(socket.IPPROTO_TCP, option, silence_s // 2)

    def receive_up_to(self, size_bytes: int) -> None:
        """Limit what `receive` returns at once."""
        self._receive_bytes = size_bytes

    def packet_counts(self) -> tuple[int, int]:
        """Return how many TCP segments with data were sent and lost; zeroes if that is unknown.

        A retransmission that the other side reports as a duplicate was no loss.
        """
        try:
            info = self._sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
            retransmitted, sent, duplicates = _TCP_INFO.unpack(info)
        except (OSError, struct.error):  # closed, a Unix socket, or Linux before 4.19
            return 0, 0
        return sent, retransmitted - duplicates

    def descriptor(self) -> int:
        """Return the socket's descriptor, for native code."""
        return self._sock.fileno()

    async def readable(self) -> None:
        """Wait until there are bytes, or the stream's end."""
        await trio.lowlevel.wait_readable(self._sock)

    async def peek(self) -> bytes:
        """Return the next byte, and leave it to be received."""
        await self.readable()
        return self._sock.recv(1, socket.MSG_PEEK)

    def shut_down(self) -> None:
        """Break the connection, but leave the descriptor to its owner; raises OSError."""
        self._sock.shutdown(socket.SHUT_RDWR)

    def peer_uid(self) -> int | None:
        """Return the user id at the other end; None if it may be another machine."""
        if self._sock.family != socket.AF_UNIX:
            return None
        size_bytes = struct.calcsize("3i")
        credentials = self._sock.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, size_bytes)
        return int(struct.unpack("3i", credentials)[1])

    async def aclose(self) -> None:
        """Close at once."""
        if self._sock.fileno() >= 0:
            trio.lowlevel.notify_closing(self._sock)
            self._sock.close()
        await trio.lowlevel.checkpoint()


def stream_pair() -> tuple[SocketStream, SocketStream]:
    """Return both ends of a connection within this process; raises OSError."""
    near, far = socket.socketpair()
    return SocketStream(near), SocketStream(far)


def peer_uid(stream: Stream) -> int | None:
    """Return the user id at the other end of a Unix socket (SO_PEERCRED), or None for others."""
    if not isinstance(stream, SocketStream):
        return None
    return stream.peer_uid()


class SocketListener:
    """A listening socket."""

    def __init__(self, sock: socket.socket) -> None:
        self._sock = sock

    async def accept(self) -> Stream:
        """Wait for the next connection."""
        while True:
            await trio.lowlevel.wait_readable(self._sock)
            try:
                return SocketStream(self._sock.accept()[0])
            except (BlockingIOError, ConnectionAbortedError):
                continue

    async def aclose(self) -> None:
        """Stop listening."""
        trio.lowlevel.notify_closing(self._sock)
        self._sock.close()
        await trio.lowlevel.checkpoint()


@contextmanager
def _resolve(address: str) -> Iterator[tuple[socket.AddressFamily, str | tuple[str, int]]]:
    """Yield a socket family and an address, which holds while the context is open."""
    if "/" not in address:
        host, _, port = address.rpartition(":")
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        yield family, (host.strip("[]"), int(port))
    else:
        with unix_address(Path(address)) as path:
            yield socket.AF_UNIX, path


async def _connect_tcp(address: str) -> socket.socket:
    host, _, port = address.rpartition(":")
    try:
        stream = await trio.open_tcp_stream(host.strip("[]"), int(port))
    except OSError as error:
        raise ConnectionError(", ".join(dict.fromkeys(_reasons(error)))) from error
    return socket.socket(fileno=stream.socket.detach())


def _reasons(error: OSError) -> Iterator[str]:
    """Yield the error of each address, or that of the name's resolution."""
    group = error.__cause__
    if isinstance(group, ExceptionGroup):
        for one in group.exceptions:
            if isinstance(one, OSError):
                yield os.strerror(one.errno or 0)  # the error's own text contains the address, too
    else:
        yield error.strerror or str(error)


def listening_socket(address: str) -> socket.socket:
    """Return a non-blocking socket for `RealNetwork.listen`; raises OSError."""
    with _resolve(address) as (family, target):
        sock = socket.socket(family)
        try:
            if isinstance(target, str):
                Path(target).unlink(missing_ok=True)
            else:
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            sock.bind(target)
            if isinstance(target, str):
                share(Path(address))
            sock.listen(LISTEN_BACKLOG)
            sock.setblocking(False)
        except BaseException:
            sock.close()
            raise
    return sock


class RealNetwork:
    """Unix and TCP sockets."""

    async def connect(self, address: str) -> Stream:
        """Connect.

        If a host has several addresses, the first one that answers is used (RFC 8305).
        """
        if "/" not in address:
            return SocketStream(await _connect_tcp(address))
        try:
            with _resolve(address) as (family, target):
                sock = trio.socket.socket(family)
                try:
                    await sock.connect(target)
                except BaseException:
                    sock.close()
                    raise
        except FileNotFoundError as error:
            raise ConnectionRefusedError(errno.ECONNREFUSED, f"nobody at {address}") from error
        return SocketStream(socket.socket(fileno=sock.detach()))

    async def listen(self, address: str) -> Listener:
        """Listen. A socket left by a dead process is replaced."""
        sock = listening_socket(address)
        await trio.lowlevel.checkpoint()
        return SocketListener(sock)
