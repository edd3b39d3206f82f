"""Encodes ASGI response messages, without I/O (RFC 9112 sections 4 to 7; RFC 9110)."""

from __future__ import annotations

from collections.abc import Iterable
from email.utils import formatdate
from http import HTTPStatus
from typing import Final, TypeAlias

from typing_extensions import Buffer

from atoll.http.errors import ApplicationError, ProtocolError
from atoll.world import Clock, wall_s

Parts: TypeAlias = list[bytes | memoryview]
"""Buffers to send one after the other, none of them empty."""

CONTINUE: Final = b"HTTP/1.1 100 Continue\r\n\r\n"

_LAST_CHUNK: Final = b"0\r\n\r\n"
_STATUS_LINES: Final = {s.value: b"HTTP/1.1 %d %b" % (s, s.phrase.encode()) for s in HTTPStatus}
_SPECIAL_LENGTHS: Final = {
    len(one) for one in ("content-length", "transfer-encoding", "connection", "date")
}


class DateLine:
    """The line of the Date header, formatted once a second."""

    __slots__ = ("_clock", "_line", "_second")

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._second = -1
        self._line = b""

    def line(self) -> bytes:
        """Return "date: …" for the current time."""
        second = int(wall_s(self._clock))
        if second != self._second:
            self._second = second
            self._line = b"date: %b" % formatdate(second, usegmt=True).encode("ascii")
        return self._line


class ResponseFramer:
    """One response: `start` once, then `body` until `complete`.

    The body's framing is the first of these that is possible: the length that the application
    declares, the length of a body that comes in one piece, chunks, or (for HTTP/1.0) the end of the
    connection.

    Args:
        date: provides the Date header.
        says_keep_alive: whether the client explicitly asked to keep the connection. The response
            then explicitly confirms it, as some clients expect. HTTP/1.0 clients always get the
            confirmation.

    Attributes:
        status: the status code; 0 before `start`.
        head_sent: whether the head was returned for sending.
        complete: whether the response was returned for sending to its end.
        keep_alive: whether the connection can carry another request afterwards; final once the head
            is sent.
        body_bytes: how many bytes of the body were returned for sending, without framing.
    """

    status = 0
    head_sent = False
    complete = False
    keep_alive = True
    body_bytes = 0
    _headers: Iterable[tuple[bytes, bytes]] = ()
    _length: int | None = None
    _chunked = False

    def __init__(
        self, method: str, http_version: str, date: DateLine, *, says_keep_alive: bool = False
    ) -> None:
        self._bodiless = self._head_only = method == "HEAD"
        self._http_1_0 = http_version == "1.0"
        self._says_keep_alive = says_keep_alive or self._http_1_0
        self._date = date

    def start(self, status: int, headers: Iterable[tuple[bytes, bytes]]) -> None:
        """Take the head. It is sent together with the first piece of the body.

        Raises:
            ApplicationError: there is a head already, or the status is not a valid final one.
        """
        if self.status:
            raise ApplicationError("the response was started twice")
        if not 200 <= status <= 999:
            raise ApplicationError(f"{status} cannot be the status of a final response")
        self.status = status
        self._headers = headers
        self._bodiless = self._head_only or status == 204 or status == 304

    def body(self, body: Buffer, *, more: bool, keep_alive: bool) -> Parts:
        """Return what to send for the next piece of the body, which is never copied.

        Args:
            body: may be empty; dropped if the response has no body (HEAD, 204, 304).
            more: whether more of the body follows.
            keep_alive: whether the connection may be kept; only the value given with the first
                piece counts.

        Raises:
            ApplicationError: the response was not started or is complete, its head is malformed,
                or the body is longer or shorter than declared. Nothing of it may be sent.
        """
        if not self.status or self.complete:
            raise ApplicationError("a body without a response to belong to")
        if type(body) is not bytes:
            body = memoryview(body).cast("B")
        parts: Parts = []
        if not self.head_sent:
            parts.append(self._head(None if more else len(body), keep_alive))
        if not self._bodiless:
            self._count(len(body), more)
            if self._chunked:
                _add_chunk(parts, body, last=not more)
            elif body:
                parts.append(body)
        self.head_sent = True
        self.complete = not more
        return parts

    def refuse(self, status: int, headers: Iterable[tuple[bytes, bytes]], body: bytes) -> Parts:
        """Return a complete response that replaces one whose head was not sent yet."""
        self.status = 0
        self.body_bytes = 0
        self._length = None
        self.start(status, headers)
        return self.body(body, more=False, keep_alive=False)

    def _head(self, whole_body_bytes: int | None, keep_alive: bool) -> bytes:
        """Encode the head. The size of the body is known if it came in one piece."""
        lines = [_STATUS_LINES.get(self.status) or b"HTTP/1.1 %d " % self.status]
        dated = False
        for name, value in self._headers:
            lowered = name.lower() if len(name) in _SPECIAL_LENGTHS else b""
            if lowered == b"content-length":
                self._declare_length(value)
            elif lowered == b"connection":
                keep_alive = keep_alive and b"close" not in value.lower()
            elif lowered != b"transfer-encoding":
                dated = dated or lowered == b"date"
                lines.append(name + b": " + value)
        if not dated:
            lines.append(self._date.line())

        if self._length is None and not self._bodiless:
            self._length = whole_body_bytes
            self._chunked = whole_body_bytes is None and not self._http_1_0
        if self._length is not None:
            lines.append(b"content-length: %d" % self._length)
        elif self._chunked:
            lines.append(b"transfer-encoding: chunked")
        elif not self._bodiless:
            keep_alive = False
        self.keep_alive = keep_alive
        if not keep_alive:
            lines.append(b"connection: close")
        elif self._says_keep_alive:
            lines.append(b"connection: keep-alive")
        lines += (b"", b"")

        head = b"\r\n".join(lines)
        line_end_bytes = len(head) - len(head.translate(None, b"\r\n\0"))
        if line_end_bytes != 2 * (len(lines) - 1):
            raise ApplicationError("a response header contains CR, LF or NUL")
        return head

    def _declare_length(self, value: bytes) -> None:
        if self._length is not None or not value.isdigit():
            raise ApplicationError("the response's Content-Length is repeated or not a number")
        self._length = int(value)

    def _count(self, size_bytes: int, more: bool) -> None:
        self.body_bytes += size_bytes
        if self._length is not None:
            if self.body_bytes > self._length:
                raise ApplicationError(f"the body is longer than its {self._length} bytes")
            if not more and self.body_bytes < self._length:
                raise ApplicationError(f"the body ended before its {self._length} bytes")


def of_fault(fault: ProtocolError) -> tuple[int, Iterable[tuple[bytes, bytes]], bytes]:
    """Return status, headers and body of the error response for a fault."""
    headers = [(b"content-type", b"text/plain; charset=utf-8")]
    return fault.status, headers, f"{fault.reason}\n".encode()


def _add_chunk(parts: Parts, body: bytes | memoryview, *, last: bool) -> None:
    if body:
        parts += (b"%x\r\n" % len(body), body, b"\r\n" + _LAST_CHUNK if last else b"\r\n")
    elif last:
        parts.append(_LAST_CHUNK)
