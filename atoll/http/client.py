"""A small HTTP/1.1 client for requests of the cloud to other services, over the World's network.

One connection is kept for a short time, for the next request. Servers close idle connections. A
request on a connection that the server has just closed fails like any other request; the caller
decides whether to repeat it.
"""

from __future__ import annotations

import ssl
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable
from contextlib import aclosing
from math import inf
from typing import NamedTuple, TypeAlias
from urllib.parse import SplitResult, urlsplit

import httptools
import trio
from typing_extensions import Buffer

from atoll.http.outbound_proxy import OutboundProxy, host_and_port
from atoll.world import Stream, World
from atoll.world.proxies import DIRECT, PORTS, Proxies
from atoll.world.tls import secure

ANSWER_SIZE_BYTES_MAX = 1024 * 1024
IDLE_S_MAX = 1.0
"""How long an idle connection is reused. Some servers close it after only two seconds."""
_LENGTHS = frozenset(("content-length", "transfer-encoding"))
_FINAL = 200
"""The first status code that is not an interim one (1xx)."""

Body: TypeAlias = bytes | AsyncGenerator[Buffer]
"""The body of a request: bytes, or an iterator of pieces."""


class HttpFailedError(Exception):
    """The server gave no answer, or one that is not HTTP. The server or the network is at fault."""


class HttpUnreachableError(HttpFailedError):
    """No connection could be made, so nothing was sent."""


class HttpAnswer(NamedTuple):
    """An answer.

    Attributes:
        status: code.
        headers: lower-case name → value; the last value if a header is repeated.
        body: the whole body.
    """

    status: int
    headers: dict[str, str]
    body: bytes


OnPiece: TypeAlias = Callable[[HttpAnswer], Awaitable[None]]
"""Takes a successful answer while it arrives: each time with the next piece as its body."""


class HttpClient:
    """Sends requests to one server, one at a time.

    Args:
        world: provides the network.
        url: http or https; its path is ignored.
        timeout_s: limit for a request with a short body; for a long body it applies to each piece.
        tls: for https; by default the system's trusted authorities are used.
        answer_size_bytes_max: limit for the body of an answer; a longer one makes the request fail.
        answer_s_max: limit for an answer that keeps arriving without a pause of `timeout_s`; by
            default the whole answer must arrive within `timeout_s`.
        proxies: `world.proxies` for a server outside the cluster.
    """

    def __init__(
        self,
        world: World,
        url: str,
        timeout_s: float,
        tls: ssl.SSLContext | None = None,
        *,
        answer_size_bytes_max: int = ANSWER_SIZE_BYTES_MAX,
        answer_s_max: float = 0.0,
        proxies: Proxies = DIRECT,
    ) -> None:
        self._network = world.network
        self._parts: SplitResult = urlsplit(url)
        self._timeout_s = timeout_s
        self._tls = tls
        self._proxy = proxies.select(url)
        self._size_max = answer_size_bytes_max
        self._answer_s_max = answer_s_max
        self._stream: Stream | None = None
        self._used_s = 0.0
        self._lock = trio.Lock()
        self.host = self._parts.netloc.rpartition("@")[2]

    async def request(
        self,
        method: str,
        target: str,
        headers: Iterable[tuple[str, str]],
        body: Body = b"",
        size_bytes: int | None = None,
        on_piece: OnPiece | None = None,
    ) -> HttpAnswer:
        """Send one request.

        On cancel: it is unknown whether the server acted; the connection is closed.

        Args:
            method: the HTTP method.
            target: path and query, encoded.
            headers: all except Host and those that frame the body.
            body: bytes, or pieces of them.
            size_bytes: total size of a body in pieces; an unknown one is sent in chunks.
            on_piece: gets the body of a successful answer instead, which may have any length.

        Raises:
            HttpUnreachableError: no connection could be made.
            HttpFailedError: there was no valid answer; the server may have acted all the same.
        """
        length = len(body) if isinstance(body, bytes) else size_bytes
        framing = "Transfer-Encoding: chunked" if length is None else f"Content-Length: {length}"
        lines = [f"{method} {target} HTTP/1.1", f"Host: {self.host}", framing]
        lines += [f"{name}: {value}" for name, value in headers]
        head = ("\r\n".join(lines) + "\r\n\r\n").encode("latin-1")
        if length is None and not isinstance(body, bytes):
            body = _chunked(body)
        async with self._lock:
            reading = _Reading(has_body=method != "HEAD", size_max=self._size_max)
            try:
                return await self._exchange(head, body, on_piece, reading)
            except BaseException as failure:
                kind = HttpUnreachableError if self._stream is None else HttpFailedError
                await self.aclose()
                error = _first(failure)
                if isinstance(error, trio.TooSlowError):
                    reason = f"no answer within {self._timeout_s:g} s"
                    raise kind(f"{self.host}: {reason}") from error
                if isinstance(error, _FAILURES):
                    reason = str(error) or type(error).__name__
                    raise kind(f"{self.host}: {reason}") from error
                raise error from error.__cause__
            finally:
                reading.body.clear()  # its parser forms a cycle with it, and collections are rare

    async def _exchange(
        self, head: bytes, body: Body, on_piece: OnPiece | None, reading: _Reading
    ) -> HttpAnswer:
        if trio.current_time() - self._used_s > IDLE_S_MAX:
            await self.aclose()
        if self._proxy and self._parts.scheme == "http":
            head = self._for_proxy(head)
        with trio.fail_after(self._timeout_s) as patience:
            stream = self._stream or await self._connect()
            sent = trio.Event()
            if body == b"":  # no task is needed, and GETs come in large numbers
                await self._send(stream, head, body, patience, sent)
                await self._receive(stream, reading, patience, on_piece)
            else:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self._send, stream, head, body, patience, sent)
                    await self._receive(stream, reading, patience, on_piece)
                    nursery.cancel_scope.cancel()  # a server may answer before the body ends
        self._used_s = trio.current_time()
        if not (reading.keeps_connection and sent.is_set()):
            await self.aclose()
        return HttpAnswer(reading.status, reading.headers, bytes(reading.body))

    def _for_proxy(self, head: bytes) -> bytes:
        """Return a request in absolute form, because most proxies tunnel only to port 443."""
        head = head.replace(b" ", f" http://{self.host}".encode("latin-1"), 1)
        return head.removesuffix(b"\r\n") + OutboundProxy(self._proxy).authorization + b"\r\n"

    async def _send(
        self, stream: Stream, head: bytes, body: Body, patience: trio.CancelScope, sent: trio.Event
    ) -> None:
        """Send a request. If the server closes the connection meanwhile, its answer says why."""
        async with aclosing(_message(head, body)) as pieces:
            async for piece in pieces:
                try:
                    await stream.send(piece)
                except OSError:
                    return
                if not isinstance(body, bytes):
                    patience.deadline = trio.current_time() + self._timeout_s
        sent.set()

    async def _receive(
        self,
        stream: Stream,
        reading: _Reading,
        patience: trio.CancelScope,
        on_piece: OnPiece | None,
    ) -> None:
        """Receive an answer. Each piece that arrives extends the deadline for the next one."""
        begun_s = 0.0
        while not reading.is_complete:
            reading.take(await stream.receive())
            if on_piece is not None and reading.status // 100 == 2:
                patience.deadline = inf  # the server is not to blame for a slow taker
                await on_piece(HttpAnswer(reading.status, reading.headers, bytes(reading.body)))
                reading.body.clear()
                patience.deadline = trio.current_time() + self._timeout_s
            now_s = trio.current_time()
            begun_s = begun_s or now_s
            until_s = min(now_s + self._timeout_s, begun_s + self._answer_s_max)
            patience.deadline = max(patience.deadline, until_s)

    async def _connect(self) -> Stream:
        scheme, host = self._parts.scheme, self._parts.hostname or ""
        address = host_and_port(host, self._parts.port or PORTS[scheme])
        if self._proxy:
            tunnel_to = address if scheme == "https" else ""
            stream = await OutboundProxy(self._proxy).connect(self._network, tunnel_to)
        else:
            stream = await self._network.connect(address)
        if scheme == "https":
            context = self._tls or ssl.create_default_context()
            try:
                stream = await secure(stream, context, hostname=host)
            except BaseException:
                await stream.aclose()
                raise
        self._stream = stream
        return stream

    async def aclose(self) -> None:
        """Close the connection, if there is one."""
        stream, self._stream = self._stream, None
        if stream is not None:
            await stream.aclose()


class _Reading:
    """Collects the parser's callbacks for an answer.

    An answer without a body ends with its headers.
    """

    def __init__(self, *, has_body: bool, size_max: int) -> None:
        self._has_body = has_body
        self._size_max = size_max
        self._ends_with_connection = False
        self.status = 0
        self.headers: dict[str, str] = {}
        self.body = bytearray()
        self.is_complete = False
        self.keeps_connection = False
        self._parser = httptools.HttpResponseParser(self)

    def take(self, data: bytes) -> None:
        """Process received bytes; empty bytes mean that the connection has ended."""
        if data:
            self._parser.feed_data(data)
        elif self._ends_with_connection:
            self.is_complete = True
        else:
            raise ConnectionError("the server closed the connection")

    def on_message_begin(self) -> None:
        self.headers.clear()  # those of an interim answer

    def on_header(self, name: bytes, value: bytes) -> None:
        self.headers[name.decode("latin-1").lower()] = value.decode("latin-1")

    def on_headers_complete(self) -> None:
        self.status = self._parser.get_status_code()
        self.keeps_connection = self._parser.should_keep_alive()  # the parser forgets it later
        self._ends_with_connection = not _LENGTHS & self.headers.keys()
        self.is_complete = not self._has_body and self.status >= _FINAL

    def on_body(self, data: bytes) -> None:
        self.body += data
        if len(self.body) > self._size_max:
            raise ConnectionError("the answer is too long")

    def on_message_complete(self) -> None:
        self.is_complete = self.status >= _FINAL


async def _message(head: bytes, body: Body) -> AsyncGenerator[Buffer]:
    """Yield the pieces in which a request is sent."""
    if isinstance(body, bytes):
        yield head + body
        return
    yield head
    async with aclosing(body):
        async for piece in body:
            yield piece


async def _chunked(pieces: AsyncGenerator[Buffer]) -> AsyncGenerator[Buffer]:
    """Yield a body of unknown size as chunks (RFC 9112 section 7.1); it ends only if all came."""
    async with aclosing(pieces):
        async for piece in pieces:
            if data := bytes(piece):
                yield b"%x\r\n%b\r\n" % (len(data), data)
    yield b"0\r\n\r\n"


def _first(failure: BaseException) -> BaseException:
    """Return the first real error in the exception groups that nurseries raise."""
    while isinstance(failure, BaseExceptionGroup):
        failure = failure.exceptions[0]
    return failure


_FAILURES = (
    OSError,
    trio.BrokenResourceError,
    trio.ClosedResourceError,
    httptools.HttpParserError,
)
