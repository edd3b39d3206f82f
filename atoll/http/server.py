"""The server: accepts connections, serves an application on them, and stops gracefully."""

from __future__ import annotations

import errno
import socket
import ssl
from collections.abc import Awaitable, Callable, Sequence
from contextlib import nullcontext, suppress
from pathlib import Path
from typing import Any, NamedTuple, TypeAlias

import trio

from atoll.crypto.certificates import load_chain
from atoll.guest_access import client_address
from atoll.http.admission import Admission
from atoll.http.asgi import App
from atoll.http.connection import Connection
from atoll.http.fast_path import FastPath
from atoll.http.lifespan import lifespan
from atoll.http.limits import Limits
from atoll.http.poller import Poller
from atoll.http.service import OnError, OnResponse, Service
from atoll.http.transport import Secure, SocketTransport, TlsTransport, Transport
from atoll.world import World
from atoll.world.tls import TlsContext, current

_ACCEPT_BACK_OFF_S = 0.2
_ACCEPTS_PER_TURN = 64
"""With one per turn of a busy event loop, a health check would wait behind all new clients."""
_NOTICE_S = 0.25
"""Connections that a stopping server has just received get this long to send their request."""
_LISTENER_SHUT = frozenset((errno.EINVAL, errno.EBADF))

Terminate: TypeAlias = Callable[[socket.socket], Awaitable[tuple[socket.socket, int]]]
"""Returns a socket with a client's plain text, and the version of its TLS; or raises OSError."""


class Arrival(NamedTuple):
    """A connection that somebody else has accepted; the server closes its socket.

    Attributes:
        sock: carries the plain text.
        tls_version: of the client's own connection; 0 without TLS.
    """

    sock: socket.socket
    client: tuple[str, int]
    server: tuple[str, int]
    tls_version: int


class OpenConnections:
    """Counts the connections that servers have accepted and not yet closed.

    Attributes:
        total: also counts the closed ones.
    """

    def __init__(self) -> None:
        self.count = self.total = 0


async def serve(
    app: App,
    sockets: Sequence[socket.socket],
    *,
    world: World,
    stopping: trio.Event,
    on_error: OnError,
    on_response: OnResponse | None = None,
    limits: Limits | None = None,
    tls: TlsContext | None = None,
    terminate: Terminate | None = None,
    with_lifespan: bool = False,
    admission: Admission | None = None,
    arrivals: trio.MemoryReceiveChannel[Arrival] | None = None,
    fast_path: FastPath | None = None,
    open_connections: OpenConnections | None = None,
) -> None:
    """Serve an ASGI application until `stopping` is set and the requests under way are done.

    On cancel: every connection is reset and all sockets are closed.

    Args:
        app: the application.
        sockets: listening sockets, TCP or Unix; closed here, at the latest when stopping begins.
        world: clocks.
        stopping: set to stop the server. It then accepts no more connections, closes idle ones, and
            closes the others after their current request. After `Limits.stop_timeout_s` it resets
            the rest.
        on_error: called with errors of the application, and of accepting connections.
        on_response: called for every response, see `OnResponse`.
        limits: the limits for clients.
        tls: the TLS context, see `tls_context`, or a function that returns it for each connection.
        terminate: has another process speak TLS, in place of `tls`.
        with_lifespan: whether the application has an ASGI start-up and shutdown.
        admission: limits the requests in progress; the application must then honour `SHED`.
        arrivals: further connections to serve; closed here when stopping begins.
        fast_path: answers some reads in place of the application, and brings its own TLS.
        open_connections: kept up to date, if given.

    Raises:
        ValueError: `tls` allows less than TLS 1.2, or there is other TLS than the fast path's.
        ApplicationError: the application says that its start-up or shutdown failed.
        OSError: a listening socket was shut down from outside.
    """
    try:
        if tls is not None and current(tls).minimum_version < ssl.TLSVersion.TLSv1_2:
            raise ValueError("the TLS context must refuse what is older than TLS 1.2")
        if fast_path is not None and (tls or terminate or arrivals):
            raise ValueError("a fast path cannot use connections with another's TLS")
        service = Service(app, limits or Limits(), world.clock, on_error, on_response, admission)
        service.fast_path = fast_path
        server = _Server(service, tls, terminate, open_connections or OpenConnections())
        async with lifespan(app) if with_lifespan else nullcontext() as service.state:
            await server.run(sockets, arrivals, stopping)
    finally:
        for listener in sockets:
            listener.close()


def tls_context(certificate_chain: Path, private_key: Path) -> ssl.SSLContext:
    """Return a server's TLS context: TLS 1.2 and up, HTTP/1.1.

    Raises:
        OSError: a file cannot be read. ssl.SSLError: a file is not PEM, or certificate and key do
            not match.
        ValueError: the key is encrypted with a password.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_alpn_protocols(["http/1.1"])
    load_chain(context, certificate_chain, private_key)
    return context


class _Server:
    def __init__(
        self,
        service: Service,
        tls: TlsContext | None,
        terminate: Terminate | None,
        open_connections: OpenConnections,
    ) -> None:
        self._open = open_connections
        self._service = service
        self._tls = tls
        self._terminate = terminate
        self._secure = None if service.fast_path is None else service.fast_path.secure
        self._poller = Poller()
        self._room = trio.Semaphore(service.limits.connections_max)

    async def run(
        self,
        sockets: Sequence[socket.socket],
        arrivals: trio.MemoryReceiveChannel[Arrival] | None,
        stopping: trio.Event,
    ) -> None:
        async with trio.open_nursery() as sweeping:
            sweeping.start_soon(self._service.sweeper.run)
            sweeping.start_soon(self._service.burst.run)
            sweeping.start_soon(self._poller.run)
            if self._service.admission is not None:
                sweeping.start_soon(self._service.admission.run)
            if (fast_path := self._service.fast_path) is not None:
                sweeping.start_soon(fast_path.run, self._service.limits, self._service)
            async with trio.open_nursery() as connections:
                async with trio.open_nursery() as accepting:
                    for listener in sockets:
                        listener.setblocking(False)
                        accepting.start_soon(self._accept, listener, connections, stopping)
                    if arrivals is not None:
                        accepting.start_soon(self._receive, arrivals, connections)
                    await stopping.wait()
                    accepting.cancel_scope.cancel()
                for listener in sockets:
                    listener.close()
                if arrivals is not None:  # another server takes over, so no request should fail
                    self._service.stopping = True
                    await trio.sleep(_NOTICE_S)
                self._service.stop()
                timeout_s = self._service.limits.stop_timeout_s
                connections.cancel_scope.deadline = trio.current_time() + timeout_s
            sweeping.cancel_scope.cancel()

    async def _accept(
        self, listener: socket.socket, connections: trio.Nursery, stopping: trio.Event
    ) -> None:
        while True:
            await trio.lowlevel.wait_readable(listener)
            for _ in range(_ACCEPTS_PER_TURN):
                await self._take_room()
                if stopping.is_set():  # the next process serves the connections in the queue
                    self._room.release()
                    return
                try:
                    sock, address = listener.accept()
                except OSError as error:
                    self._room.release()
                    await self._pass_over(error)
                    break
                self._open.count += 1
                self._open.total += 1
                connections.start_soon(self._serve, sock, address)
                if not self._room.value:
                    break  # only a client that is known to wait may end the others' keep-alive

    async def _receive(
        self, arrivals: trio.MemoryReceiveChannel[Arrival], connections: trio.Nursery
    ) -> None:
        with arrivals:
            while True:
                await self._take_room()
                connections.start_soon(self._serve_arrival, await arrivals.receive())

    async def _serve_arrival(self, arrival: Arrival) -> None:
        try:
            with arrival.sock as sock:
                sock.setblocking(False)
                transport = SocketTransport(sock, self._service.burst, self._poller)
                transport.tls_version = arrival.tls_version
                await Connection(
                    self._service,
                    transport,
                    client=arrival.client,
                    server=arrival.server,
                    scheme="https" if arrival.tls_version else "http",
                    tls_version=arrival.tls_version,
                ).run()
        finally:
            self._room.release()

    async def _take_room(self) -> None:
        """Wait until another connection is allowed.

        Meanwhile open connections close after their request.
        """
        try:
            self._room.acquire_nowait()
        except trio.WouldBlock:
            self._service.waiting += 1
            try:
                await self._room.acquire()
            finally:
                self._service.waiting -= 1

    async def _pass_over(self, error: OSError) -> None:
        """Handle an error of accepting, and go on.

        Raises:
            OSError: the listening socket was shut down.
        """
        if isinstance(error, BlockingIOError):  # no further client is waiting
            admission = self._service.admission
            if admission is not None and (pause_s := admission.accept_pause_s()):
                await trio.sleep(pause_s)
            return
        if isinstance(error, ConnectionAbortedError):
            return  # the client has left
        if error.errno in _LISTENER_SHUT:
            raise error
        # Errors such as EMFILE go away when connections end. accept also reports errors of the
        # client's network.
        self._service.on_error(error, None)
        await trio.sleep(_ACCEPT_BACK_OFF_S)

    async def _serve(self, sock: socket.socket, address: Any) -> None:
        try:
            with sock:
                sock.setblocking(False)
                transport: Transport | None
                if self._terminate is not None:
                    transport = await self._hand_over(sock, self._terminate)
                elif self._secure is not None:
                    transport = await self._secure_with(sock, self._secure)
                elif self._tls is None:
                    transport = SocketTransport(sock, self._service.burst, self._poller)
                else:
                    transport = await self._shake_hands(sock, self._tls)
                if transport is not None:
                    connection = self._connection(sock, address, transport)
                    if self._terminate is not None:
                        sock.close()  # or it would outlive the other process
                    await connection.run()
        finally:
            self._open.count -= 1
            self._room.release()

    async def _hand_over(self, sock: socket.socket, terminate: Terminate) -> SocketTransport | None:
        """Have another process do the TLS handshake; see `_shake_hands`."""
        with trio.move_on_after(self._service.limits.tls_handshake_timeout_s), suppress(OSError):
            plain, version = await terminate(sock)
            plain.setblocking(False)
            transport = SocketTransport(plain, self._service.burst, self._poller)
            transport.tls_version = version
            return transport
        return None

    async def _secure_with(self, sock: socket.socket, secure: Secure) -> Transport | None:
        """Have the fast path do the TLS handshake; see `_shake_hands`."""
        with trio.move_on_after(self._service.limits.tls_handshake_timeout_s), suppress(OSError):
            return await secure(sock)
        return None

    async def _shake_hands(self, sock: socket.socket, tls: TlsContext) -> SocketTransport | None:
        """Do the TLS handshake; return None if the client fails it or is too slow."""
        plain = trio.SocketStream(trio.socket.from_stdlib_socket(sock))
        stream = trio.SSLStream(plain, current(tls), server_side=True)
        with trio.move_on_after(self._service.limits.tls_handshake_timeout_s):
            with suppress(trio.BrokenResourceError):
                await stream.do_handshake()
                return TlsTransport(sock, stream)
        return None

    def _connection(self, sock: socket.socket, address: Any, transport: Transport) -> Connection:
        local = sock.getsockname()
        unix = sock.family == socket.AF_UNIX
        return Connection(
            self._service,
            transport,
            client=None if unix else (client_address(address[0]), address[1]),
            server=(local, None) if unix else local[:2],
            scheme="https" if transport.tls_version else "http",
            tls_version=transport.tls_version,
        )
