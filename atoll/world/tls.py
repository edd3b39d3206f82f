"""TLS over any stream of a world.

This drives `ssl.SSLObject` directly. `trio.SSLStream` adds locks and a turn of the event loop to
every operation, which cost a small call between nodes more than the call itself.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable
from typing import TypeAlias

import trio
from typing_extensions import Buffer

from atoll.world.interface import Stream

RECORD_BYTES_MAX = 16 * 1024

TlsContext: TypeAlias = ssl.SSLContext | Callable[[], ssl.SSLContext]
"""Certificates and trusted authorities: one context, or a function that returns the current one."""


def current(tls: TlsContext) -> ssl.SSLContext:
    """Return the context for a new connection."""
    return tls if isinstance(tls, ssl.SSLContext) else tls()


async def secure(
    stream: Stream, tls: TlsContext, *, server_side: bool = False, hostname: str = ""
) -> Stream:
    """Do the TLS handshake on a stream; return the encrypted stream.

    On cancel: the stream cannot be used any more.

    Args:
        stream: a new stream, on which nothing was sent yet.
        tls: the certificates and trusted authorities.
        server_side: whether this side accepted the connection.
        hostname: the name that the server's certificate must contain, if names are checked.

    Raises:
        ConnectionError: the other side is gone, or one side does not trust the other.
    """
    secured = TlsStream(stream, current(tls), server_side, hostname)
    await secured.handshake()
    return secured


class TlsStream:
    """An encrypted stream; see `secure`. One task may send while another one receives.

    As in HTTPS, it is closed without `close_notify`, and accepts such an end from the other side.
    So the protocol above it must mark the ends of its messages.
    """

    def __init__(
        self, stream: Stream, context: ssl.SSLContext, server_side: bool, hostname: str
    ) -> None:
        self._stream = stream
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side, hostname or None)
        self._may_renegotiate = False
        self._is_sending = False
        self._has_ended = False
        self._failure = ""

    async def handshake(self) -> None:
        """Do the handshake; see `secure`."""
        while True:
            try:
                self._tls.do_handshake()
                break
            except ssl.SSLWantReadError:
                await self._flush()
                await self._fill()
            except ssl.SSLError as error:
                raise ConnectionAbortedError(f"TLS: {error}") from error
        self._may_renegotiate = self._tls.version() != "TLSv1.3"
        # The session tickets of TLS 1.3 wait for the first data. A client that only sends would
        # leave them unread, and its close would then reset the connection.
        if self._may_renegotiate or not self._tls.server_side:
            await self._flush()

    async def send(self, data: Buffer, /) -> None:
        """Send all of the data."""
        self._check()
        try:
            self._tls.write(memoryview(data))
            await self._flush()
        except (ssl.SSLError, trio.ClosedResourceError) as error:
            raise self._fail(error) from error

    async def receive(self) -> bytes:
        """Return the bytes of all complete records that have arrived, none at the stream's end."""
        self._check()
        try:
            while not self._has_ended:
                if not self._incoming.pending:
                    await self._fill()
                if data := self._decrypt():
                    return data
                if self._may_renegotiate:
                    await self._flush()
        except (ssl.SSLError, trio.ClosedResourceError) as error:
            raise self._fail(error) from error
        await trio.lowlevel.checkpoint()
        return b""

    async def aclose(self) -> None:
        """Close at once."""
        self._failure = "the stream is closed"
        await self._stream.aclose()

    def _decrypt(self) -> bytes:
        records: list[bytes] = []
        try:
            while self._incoming.pending and not self._has_ended:
                records.append(self._tls.read(RECORD_BYTES_MAX))
                self._has_ended = not records[-1]
        except ssl.SSLWantReadError:
            pass  # the last record is incomplete, or contains no data
        self._has_ended |= self._incoming.eof
        return b"".join(records)

    async def _fill(self) -> None:
        if data := await self._stream.receive():
            self._incoming.write(data)
        else:
            self._incoming.write_eof()

    async def _flush(self) -> None:
        """Send the encrypted records. If another task is sending already, it sends them too."""
        if self._is_sending:
            return
        self._is_sending = True
        try:
            while self._outgoing.pending:
                await self._stream.send(self._outgoing.read())
        except BaseException:
            self._failure = self._failure or "a record was sent only in part"
            raise
        finally:
            self._is_sending = False

    def _check(self) -> None:
        if self._failure:
            raise ConnectionResetError(f"TLS: {self._failure}")

    def _fail(self, error: Exception) -> ConnectionResetError:
        self._failure = self._failure or str(error)
        return ConnectionResetError(f"TLS: {self._failure}")
