"""TLS over any stream of a world."""

from __future__ import annotations

import ssl
from collections.abc import Callable
from contextlib import suppress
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
    secured = trio.SSLStream(
        _Plain(stream),
        current(tls),
        server_side=server_side,
        server_hostname=hostname or None,
        https_compatible=True,
    )
    try:
        await secured.do_handshake()
    except trio.BrokenResourceError as error:
        raise ConnectionAbortedError(f"TLS: {error.__cause__ or error}") from error
    return TlsStream(secured)


class TlsStream:
    """An encrypted stream."""

    def __init__(self, secured: trio.SSLStream[_Plain]) -> None:
        self._secured = secured
        # Trio has no public way to read without a checkpoint. Without this, only speed is lost.
        self._tls: ssl.SSLObject | None = getattr(secured, "_ssl_object", None)

    async def send(self, data: Buffer, /) -> None:
        """Send all of the data."""
        try:
            await self._secured.send_all(memoryview(data))
        except (trio.BrokenResourceError, trio.ClosedResourceError) as error:
            raise ConnectionResetError(f"TLS: {error.__cause__ or error}") from error

    async def receive(self) -> bytes:
        """Return some bytes, none at the stream's end.

        Trio returns one record of 16 KiB for each pass of the event loop, which costs several times
        as much as decrypting it. So after a full record, those that arrived with it are read too.
        """
        try:
            records = [await self._secured.receive_some(RECORD_BYTES_MAX)]
            with suppress(ssl.SSLWantReadError):
                while self._tls is not None and len(records[-1]) == RECORD_BYTES_MAX:
                    records.append(self._tls.read(RECORD_BYTES_MAX))
        except (trio.BrokenResourceError, trio.ClosedResourceError, ssl.SSLError) as error:
            raise ConnectionResetError(f"TLS: {error.__cause__ or error}") from error
        return b"".join(records)

    async def aclose(self) -> None:
        """Close at once."""
        await trio.aclose_forcefully(self._secured)


class _Plain(trio.abc.Stream):
    """Adapts a World's stream to trio's interface."""

    def __init__(self, stream: Stream) -> None:
        self._stream = stream

    async def send_all(self, data: Buffer) -> None:
        await self._stream.send(data)

    async def wait_send_all_might_not_block(self) -> None:
        await trio.lowlevel.checkpoint()

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        return await self._stream.receive()

    async def aclose(self) -> None:
        await self._stream.aclose()
