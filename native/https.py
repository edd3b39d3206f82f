"""HTTPS connections that the HTTP server and native code use in turns.

Native code cannot use a connection of Python's `ssl`; see `native.connection`.
"""

from __future__ import annotations

import socket
from functools import partial
from pathlib import Path
from typing import Any, Final

import trio

from atoll.crypto.certificates import Certificates
from atoll.http import tls_context
from atoll.http.response import Parts
from atoll.http.transport import TURN_BYTES, SocketTransport
from atoll.waits import Waiting
from atoll.world import Clock
from native._kernels import ffi, lib
from native.connection import NativeTls, connection_error, plain_connection

_JOINED_BYTES_MAX: Final = 68 * 1024
"""Parts up to this size are sent together: 64 KiB and a head."""
_BYTES: Final = ffi.typeof("uint8_t[]")
_allocate: Final = ffi.new_allocator(should_clear_after_alloc=False)


class Https:
    """Accepts the same clients as `atoll.http.tls_context`, and follows renewals of the files.

    Raises:
        RefusedError: the files cannot be used.
    """

    def __init__(self, certificate_chain: Path, private_key: Path, clock: Clock) -> None:
        files = certificate_chain, private_key
        self._certificates = Certificates[NativeTls](partial(_context, *files), files, clock)

    async def secure(self, sock: socket.socket) -> HttpsTransport:
        """See `atoll.http.transport.Secure`. On cancel: the socket cannot be used any more."""
        transport = HttpsTransport(sock)
        await transport.shake_hands(self._certificates())
        return transport


def _context(certificate_chain: Path, private_key: Path) -> NativeTls:
    # Python's context comes first, so that both refuse the same files with the same message.
    ciphers = tls_context(certificate_chain, private_key).get_ciphers()
    tls = NativeTls(certificate_chain, private_key)
    names = ":".join(cipher["name"] for cipher in ciphers)
    if not lib.tls_context_serve_https(tls.pointer, names.encode("ascii")):
        raise ValueError("the system's OpenSSL has none of Python's ciphers")
    return tls


class HttpsTransport:
    """Implements `atoll.http.transport.Transport`. It does not use the server's poller or bursts.

    Args:
        sock: non-blocking.

    Attributes:
        pointer: the `struct connection *`.
        moved_bytes: decrypted bytes moved in both directions together.
        tls_version: 0 until the handshake is done.
    """

    def __init__(self, sock: socket.socket) -> None:
        self.pointer = plain_connection(sock.fileno())
        self.moved_bytes = 0
        self.tls_version = 0
        self._sock = sock
        self._plain = SocketTransport(sock)

    async def shake_hands(self, tls: NativeTls) -> None:
        """Do the server's side of the handshake; raises OSError. On cancel: it is abandoned."""
        while step := lib.connection_handshake(self.pointer, tls.pointer, True):
            if step < 0:
                raise connection_error(self.pointer)
            if step == lib.HANDSHAKE_READS:
                await trio.lowlevel.wait_readable(self._sock)
            else:
                await trio.lowlevel.wait_writable(self._sock)
        self.tls_version = lib.connection_tls_version(self.pointer)

    async def receive(self, bytes_max: int) -> bytes:
        """Return some bytes; empty at the end of the stream."""
        while True:
            if lib.connection_has_input(self.pointer):
                await trio.lowlevel.checkpoint()
            else:
                await trio.lowlevel.wait_readable(self._sock)
            with _allocate(_BYTES, bytes_max) as buffer:
                count = lib.connection_receive(self.pointer, buffer, bytes_max)
                if count > 0:
                    self.moved_bytes += count
                    return bytes(ffi.buffer(buffer, count))
            if count < 0:
                if lib.connection_error(self.pointer) == ffi.NULL:
                    return b""
                raise connection_error(self.pointer)

    async def send(self, parts: Parts) -> None:
        """Send all parts. Other tasks get their turn first, and after every `TURN_BYTES`."""
        await trio.lowlevel.checkpoint()
        await self.send_last(parts)

    async def send_last(self, parts: Parts) -> None:
        """Send the end of a response at once."""
        if len(parts) > 1 and sum(map(len, parts)) <= _JOINED_BYTES_MAX:
            parts = [b"".join(parts)]
        for part in parts:
            view: Any = ffi.from_buffer(_BYTES, part)
            with view:  # see `NativeStream.send`
                for start in range(0, len(view), TURN_BYTES):
                    if start:
                        await trio.lowlevel.checkpoint()
                    await self._send_span(view, start, min(start + TURN_BYTES, len(view)))

    async def _send_span(self, view: Any, at: int, stop: int) -> None:
        while (sent := lib.connection_send(self.pointer, view + at, stop - at)) >= 0:
            self.moved_bytes += sent
            if (at := at + sent) == stop:
                return
            with Waiting("client"):
                await trio.lowlevel.wait_writable(self._sock)
        raise connection_error(self.pointer)

    async def send_eof(self) -> None:
        """Do nothing: before TLS 1.3, a connection cannot be half closed."""
        await trio.lowlevel.checkpoint()

    async def lend(self) -> int:
        """Refuse, because another process would not have the keys."""
        raise NotImplementedError("a connection with TLS cannot be lent")

    def descriptor(self) -> int:
        """Return the socket's descriptor."""
        return self._plain.descriptor()

    def is_flushed(self) -> bool:
        """Return true, because nothing is sent later."""
        return True

    def suspend(self) -> None:
        """Do nothing: the socket is only watched during a wait."""

    def resume(self) -> None:
        """Do nothing; see `suspend`."""

    def is_ready(self, *, to_send: bool) -> bool:
        """Tell whether bytes could be sent, or received, without waiting for the client."""
        has_input = not to_send and bool(lib.connection_has_input(self.pointer))
        return has_input or self._plain.is_ready(to_send=to_send)

    def stop_receiving(self) -> None:
        """Shut down the receiving side of a silent client."""
        if not lib.connection_has_input(self.pointer):
            self._plain.stop_receiving()

    def abort(self) -> None:
        """Reset the connection."""
        lib.connection_detach(self.pointer)
        self._plain.abort()

    async def aclose(self) -> None:
        """End the TLS session properly and close."""
        try:
            while not lib.connection_end_tls(self.pointer):
                await trio.lowlevel.wait_writable(self._sock)
        finally:
            lib.connection_detach(self.pointer)
            await self._plain.aclose()
