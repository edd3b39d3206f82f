"""Streams that Python and native code use in turns, plain or with TLS.

Native code cannot use a connection of Python's `ssl`, so these have their TLS from the system's
OpenSSL; see native/src/connection/connection.h.
"""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path
from typing import Any, Final

import trio
from typing_extensions import Buffer

from atoll.crypto.certificates import pem_file
from atoll.invariant import invariant
from atoll.world.real import SocketStream
from atoll.world.tls import RECORD_BYTES_MAX
from native._kernels import ffi, lib

RECEIVE_BYTES: Final = 256 * 1024
_BYTES: Final = ffi.typeof("uint8_t[]")
_allocate: Final = ffi.new_allocator(should_clear_after_alloc=False)


class NativeTls:
    """A TLS context, from PEM files.

    Args:
        authority: must have signed the peer's certificate, as in `atoll.crypto.node_tls`.
            Without it, the context is for a server that accepts any client.

    Raises:
        OSError: a file cannot be read.
        ValueError: its content cannot be used.
    """

    def __init__(self, certificate: Path, key: Path, authority: Path | None = None) -> None:
        error: Any = ffi.new("const char **")
        with ExitStack() as stack:
            chain, secret, trusted = (
                bytes(stack.enter_context(pem_file(path))) if path else ffi.NULL
                for path in (certificate, key, authority)
            )
            context = lib.tls_context_new(chain, secret, trusted, error)
        if context == ffi.NULL:
            raise ValueError(f"cannot load the certificate {certificate}: {_text(error[0])}")
        self.pointer = ffi.gc(context, lib.tls_context_free)
        self.verifies = authority is not None

    def replace(self, other: NativeTls) -> None:
        """Use another context for new connections. Open ones hold a reference to theirs."""
        self.pointer, self.verifies = other.pointer, other.verifies


def plain_connection(descriptor: int) -> Any:
    """Return a `struct connection *` for a socket, which the caller keeps open."""
    pointer = lib.connection_new(descriptor)
    if pointer == ffi.NULL:
        raise MemoryError
    return ffi.gc(pointer, lib.connection_free)


def connection_error(pointer: Any) -> ConnectionError:
    """Return the exception for a native call that found a connection closed or failed."""
    reason = lib.connection_error(pointer)
    return ConnectionResetError(
        "the peer closed the connection" if reason == ffi.NULL else _text(reason)
    )


class NativeStream:
    """Implements `atoll.world.Stream`. One task may send while another one receives.

    Attributes:
        pointer: the `struct connection *`. Native code must not send during a `send`.
    """

    def __init__(self, socket: SocketStream) -> None:
        self.pointer = plain_connection(socket.descriptor())
        self._socket = socket
        self._receive_bytes = RECEIVE_BYTES

    def descriptor(self) -> int:
        """Return the socket's descriptor, or -1 once it is closed."""
        return self._socket.descriptor()

    def packet_counts(self) -> tuple[int, int]:
        """See `SocketStream.packet_counts`."""
        return self._socket.packet_counts()

    async def secure(self, tls: NativeTls, *, server_side: bool = False) -> None:
        """Do the TLS handshake. On cancel: the stream cannot be used any more.

        Raises:
            ConnectionError: the other side is gone, or one side does not trust the other.
        """
        invariant(server_side or tls.verifies, "a client verifies its server")
        while step := lib.connection_handshake(self.pointer, tls.pointer, server_side):
            if step < 0:
                raise ConnectionAbortedError(f"TLS: {self.error()}")
            await (self.readable() if step == lib.HANDSHAKE_READS else self.writable())

    async def readable(self) -> None:
        """Wait until there may be bytes, or the stream's end."""
        if lib.connection_has_input(self.pointer):
            await trio.lowlevel.checkpoint()
        else:
            await self._socket.readable()

    async def writable(self) -> None:
        """Wait until the socket accepts more bytes."""
        await trio.lowlevel.wait_writable(self.descriptor())

    async def send(self, data: Buffer, /) -> None:
        """Send all of the data. It only waits when the socket's buffer is full."""
        view: Any = ffi.from_buffer(_BYTES, data)
        at = 0
        # A traceback must not keep the export: Python 3.11 crashes if it collects a reference
        # cycle that contains an exported memoryview.
        with view:
            while (sent := lib.connection_send(self.pointer, view + at, len(view) - at)) >= 0:
                if (at := at + sent) == len(view):
                    return
                await self.writable()
        raise self.error()

    def receive_up_to(self, size_bytes: int) -> None:
        """Limit what `receive` returns by default."""
        self._receive_bytes = size_bytes

    async def receive(self, size_bytes_max: int = 0) -> bytes:
        """Return some bytes, none at the stream's end."""
        while True:
            await self.readable()
            buffer = _allocate(_BYTES, size_bytes_max or self._receive_bytes)
            if count := self._receive_now(buffer):
                return bytes(ffi.buffer(buffer, max(0, count)))

    async def receive_into(self, buffer: memoryview) -> int:
        """See `atoll.world.real_network.SocketStream.receive_into`."""
        view: Any = ffi.from_buffer(_BYTES, buffer, True)
        with view:  # see `send`
            # OpenSSL may hold most of a record already.
            while not (count := self._receive_now(view)):
                await self._socket.wait_for_bytes(max(1, len(buffer) - 2 * RECORD_BYTES_MAX))
        return max(0, count)

    def shut_down(self) -> None:
        """See `atoll.world.real_network.SocketStream.shut_down`."""
        self._socket.shut_down()

    def stop_batching(self) -> None:
        """Let a waiting `receive_into` return as soon as there are any bytes."""
        self._socket.stop_batching()

    def _receive_now(self, buffer: Any) -> int:
        """Return the number of bytes, or -1 at the stream's end."""
        count = lib.connection_receive(self.pointer, buffer, len(buffer))
        if count < 0 and lib.connection_error(self.pointer) != ffi.NULL:
            raise self.error()
        return count

    async def receive_exactly(self, size_bytes: int) -> bytes:
        """Return a short message, and leave what follows unread. On cancel: a part may be lost."""
        data = b""
        while len(data) < size_bytes:
            if not (more := await self.receive(size_bytes - len(data))):
                raise self.error()
            data += more
        return data

    async def fill(self, buffer: memoryview) -> None:
        """Fill a buffer. It only waits when bytes are missing. On cancel: a part may be lost."""
        while buffer:
            if not (count := await self.receive_into(buffer)):
                raise self.error()
            buffer = buffer[count:]

    def error(self) -> ConnectionError:
        """Return the exception for a native call that found the connection closed or failed."""
        return connection_error(self.pointer)

    async def aclose(self) -> None:
        """Close at once."""
        lib.connection_detach(self.pointer)
        await self._socket.aclose()


def _text(pointer: Any) -> str:
    text = ffi.string(pointer)
    return text.decode(errors="replace") if isinstance(text, bytes) else text
