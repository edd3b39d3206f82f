"""The head of a request, without I/O (RFC 9112 sections 2 to 6; RFC 9110 for the fields' meaning).

llhttp in its strict mode (through httptools) checks the syntax. This module checks the meaning:
sizes, version, target, host, and above all how the body is framed. If two servers could frame a
body differently, an attacker could smuggle a request past one of them. The module never reads
beyond the head.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from functools import lru_cache
from typing import Final
from urllib.parse import unquote_to_bytes

from httptools import (
    HttpParserError,
    HttpParserUpgrade,
    HttpRequestParser,
)

from atoll.http.asgi import Headers
from atoll.http.errors import ProtocolError
from atoll.http.limits import Limits
from atoll.http.plain_head import read_plain_headers

LENGTH_DIGITS_MAX: Final = 18
"""Digits of a Content-Length. Whether the body is over the limit is checked when it is read."""

_HTTP_VERSIONS: Final = {b"HTTP/1.1": "1.1", b"HTTP/1.0": "1.0"}
_OTHER_HTTP_VERSION: Final = re.compile(rb"HTTP/[0-9](\.[0-9])?")
_PLAIN_LINE: Final = re.compile(
    rb"(GET|HEAD|PUT|POST|DELETE) (/[!-\"$->@-~]*)(?:\?([!-\"$-~]*))? HTTP/1\.1"
)
_METHOD: Final = re.compile(rb"[A-Za-z][A-Za-z0-9!#$%&'*+.^_`|~-]*")
_NOT_ASCII: Final = re.compile(rb"[\x80-\xff]")
_HOST: Final = re.compile(rb"([A-Za-z0-9._~!$&'()*+;=%\x80-\xff-]*|\[[0-9A-Fa-f:.]+\])(:[0-9]*)?")
_ABSOLUTE_TARGET: Final = re.compile(rb"(?i:https?)://([^/?#]+)(/[^?#]*)?(?:\?([^#]*))?")


@dataclass(slots=True, init=False)
class Request:
    """A request without its body; all fields are empty if it could not be parsed.

    Attributes:
        method: as sent: a token (RFC 9110 section 9.1) that begins with a letter.
        raw_path: the target's path as sent; "*" for a request about the whole server.
        path: the same percent-decoded as UTF-8. Bytes that are not UTF-8 become surrogates, so
            `raw_path` is authoritative.
        query_string: as sent, without the question mark.
        http_version: "1.0" or "1.1".
        headers: names in lower case; "host" comes from the target if the target names a host.
        keep_alive: whether the client may reuse the connection.
        says_keep_alive: whether it asked for that explicitly.
        content_length: the body's size in bytes, None if it is chunked.
        expects_continue: whether the client waits for "100 Continue" before it sends the body.
    """

    method: str
    raw_path: bytes
    path: str
    query_string: bytes
    http_version: str
    headers: Headers
    keep_alive: bool
    says_keep_alive: bool
    content_length: int | None
    expects_continue: bool

    def __init__(  # the one from `dataclass` would run interpreted
        self,
        method: str = "",
        raw_path: bytes = b"",
        path: str = "",
        query_string: bytes = b"",
        http_version: str = "1.1",
        headers: Headers | None = None,
        keep_alive: bool = False,
        says_keep_alive: bool = False,
        content_length: int | None = 0,
        expects_continue: bool = False,
    ) -> None:
        self.method = method
        self.raw_path = raw_path
        self.path = path
        self.query_string = query_string
        self.http_version = http_version
        self.headers = [] if headers is None else headers
        self.keep_alive = keep_alive
        self.says_keep_alive = says_keep_alive
        self.content_length = content_length
        self.expects_continue = expects_continue


class _Callbacks:
    """Collects what llhttp finds in a head."""

    __slots__ = ("complete", "headers")

    def __init__(self) -> None:
        self.headers: Headers = []
        self.complete = False

    def on_header(self, name: bytes, value: bytes) -> None:
        self.headers.append((name.lower(), value.rstrip(b" \t")))

    def on_headers_complete(self) -> None:
        self.complete = True


def parse_head(head: bytes, limits: Limits) -> Request:
    """Parse a whole head.

    Args:
        head: from the method up to and including the empty line.
        limits: the limits for a head.

    Raises:
        ProtocolError: 400 for what is malformed or ambiguous, 413, 414 and 431 for what is too
            long, 417, 501 and 505 for an expectation, a method or transfer coding, and a version
            that are not supported.
    """
    try:
        return _parse_head(head, limits)
    except ProtocolError:
        check_partial_head(head, limits)  # errors that already the first bytes show take precedence
        raise


def parse_again(line: bytes, earlier: Request, limits: Limits) -> Request | None:
    """Return the request of a request line that comes with the header lines of an earlier request.

    Clients that keep a connection mostly repeat the same header lines, so that only the request
    line is new. Only a request line in the simplest form is accepted here.

    Args:
        line: without its line end.
        earlier: a request that was fully parsed.
        limits: the limits for the line.

    Returns:
        None if the request has to be fully parsed.
    """
    match = _PLAIN_LINE.fullmatch(line)
    if match is None or len(line) > limits.request_line_bytes_max:
        return None
    method, raw_path, query = match.groups(b"")
    return Request(
        method.decode("ascii"),
        raw_path,
        _decode_path(raw_path),
        query,
        "1.1",
        earlier.headers,
        earlier.keep_alive,
        earlier.says_keep_alive,
        earlier.content_length,
        earlier.expects_continue,
    )


def parse_plain(line: bytes, lines: bytes, limits: Limits) -> Request | None:
    """Return the request of a head that is plain; see `atoll.http.plain_head`.

    Args:
        line: the request line, without its line end.
        lines: everything after it, beginning with its line end.
        limits: the limits for a head.

    Returns:
        None if the request has to be fully parsed, or will be refused.
    """
    match = _PLAIN_LINE.fullmatch(line)
    if (
        match is None
        or len(line) > limits.request_line_bytes_max
        or len(line) + len(lines) > limits.header_bytes_max
    ):
        return None
    headers = read_plain_headers(lines, limits)
    if headers is None:
        return None
    fields = _combine(headers)
    host = fields.get(b"host")
    length = fields.get(b"content-length", b"0")
    if host is None or not _is_host(host) or not length.isdigit():
        return None
    if len(length) > LENGTH_DIGITS_MAX:
        return None
    content_length = int(length)
    method, raw_path, query = match.groups(b"")
    path = _decode_path(raw_path)
    method_name = method.decode("ascii")
    return Request(
        method_name, raw_path, path, query, "1.1", headers, True, False, content_length, False
    )


def check_partial_head(head: bytes, limits: Limits, checked_bytes: int = 0) -> None:
    """Refuse an incomplete head as soon as it is certainly invalid.

    A longer prefix of the same bytes is refused for the same reason, so the answer does not depend
    on how the network split them.

    Args:
        head: the bytes received so far.
        limits: the limits for a head.
        checked_bytes: how many of them earlier calls have checked.

    Raises:
        ProtocolError: 400, 414 or 431.
    """
    header_end = limits.header_bytes_max
    if not head[:1].isalpha() and head not in (b"", b"\r"):
        raise ProtocolError(400, "not an HTTP request")
    if head.find(b"\n", 0, limits.request_line_bytes_max + 2) < 0:
        if len(head) >= limits.request_line_bytes_max + 2:
            raise ProtocolError(414, "the request line is too long")
    elif head.count(b"\n", checked_bytes, header_end) != head.count(
        b"\r\n", max(0, checked_bytes - 1), header_end
    ):
        raise ProtocolError(400, "a line ends without CR")
    if len(head) > header_end:
        raise ProtocolError(431, "the header is too long")


def _parse_head(head: bytes, limits: Limits) -> Request:
    line_end = head.find(b"\r\n")
    if line_end > limits.request_line_bytes_max:
        raise ProtocolError(414, "the request line is too long")
    if len(head) > limits.header_bytes_max:
        raise ProtocolError(431, "the header is too long")
    try:
        method_sent, target, version_sent = head[:line_end].split(b" ")
    except ValueError:
        raise ProtocolError(400, "malformed request line") from None
    version = _HTTP_VERSIONS.get(version_sent)
    if version is None:
        if _OTHER_HTTP_VERSION.fullmatch(version_sent):
            raise ProtocolError(505, "only HTTP/1.0 and HTTP/1.1 are spoken here")
        raise ProtocolError(400, "malformed HTTP version")
    if not _METHOD.fullmatch(method_sent):
        raise ProtocolError(400, "malformed method")
    method = method_sent.decode("ascii")
    if method == "CONNECT":
        raise ProtocolError(501, "this is not a proxy")
    if not target.isascii():
        target = _NOT_ASCII.sub(_percent_encode, target)

    callbacks = _Callbacks()
    # The application decides which methods it serves, and whether a path may contain raw UTF-8.
    # llhttp refuses methods that it does not know, so it is given a line that it does know.
    fault = _read_headers(callbacks, b"GET " + target + b" " + version_sent + head[line_end:])
    if not callbacks.complete:
        raise ProtocolError(400, f"malformed request: {fault}")
    headers = callbacks.headers
    _check_header_sizes(head, headers, limits)

    fields = _combine(headers)
    host = fields.get(b"host")
    if host is not None:
        if not _is_host(host):
            raise ProtocolError(400, "malformed or repeated Host header")
    elif version == "1.1":
        raise ProtocolError(400, "the Host header is missing")
    if target[:1] == b"/" and b"#" not in target:
        raw_path, _, query = target.partition(b"?")
    else:
        raw_path, query, headers = _read_unusual_target(method, target, headers)
    length = _content_length(fields, version)
    if fault is not None:
        raise ProtocolError(400, f"malformed request: {fault}")
    return Request(
        method,
        raw_path,
        _decode_path(raw_path),
        query,
        version,
        headers,
        *_connection(fields, version),
        length,
        _expects_continue(fields, version, length),
    )


def _read_headers(callbacks: _Callbacks, head: bytes) -> HttpParserError | None:
    """Have llhttp parse a head; return the error that it found, if any."""
    try:
        HttpRequestParser(callbacks).feed_data(head)
    except HttpParserUpgrade:
        pass  # ignored, as RFC 9110 section 7.8 allows; the answer uses HTTP/1.1
    except HttpParserError as error:
        return error
    return None


def _percent_encode(byte: re.Match[bytes]) -> bytes:
    return b"%%%02X" % byte[0][0]


def _check_header_sizes(head: bytes, headers: Headers, limits: Limits) -> None:
    if len(headers) > limits.header_count_max:
        raise ProtocolError(431, "too many header lines")
    line_bytes_max = limits.header_line_bytes_max
    if len(head) > line_bytes_max and max(map(len, head.split(b"\r\n")[1:])) > line_bytes_max:
        raise ProtocolError(431, "a header line is too long")


def _combine(headers: Headers) -> dict[bytes, bytes]:
    """Return the fields by name. A repeated field becomes one list (RFC 9110 section 5.3)."""
    fields = dict(headers)
    if len(fields) != len(headers):
        fields.clear()
        for name, value in headers:
            fields[name] = fields[name] + b", " + value if name in fields else value
    return fields


@lru_cache(maxsize=256)
def _is_host(host: bytes) -> bool:
    return _HOST.fullmatch(host) is not None


def _read_unusual_target(
    method: str, target: bytes, headers: Headers
) -> tuple[bytes, bytes, Headers]:
    """Return path, query and headers for a target that is not a path (RFC 9112 section 3.2)."""
    if target == b"*" and method == "OPTIONS":
        return target, b"", headers
    absolute = _ABSOLUTE_TARGET.fullmatch(target)
    if absolute is None or not _HOST.fullmatch(absolute[1]):
        raise ProtocolError(400, "malformed request target")
    others = [header for header in headers if header[0] != b"host"]
    return absolute[2] or b"/", absolute[3] or b"", [(b"host", absolute[1]), *others]


def _decode_path(raw_path: bytes) -> str:
    decoded = unquote_to_bytes(raw_path) if ord("%") in raw_path else raw_path
    return decoded.decode("utf-8", "surrogateescape")


def _connection(fields: dict[bytes, bytes], version: str) -> tuple[bool, bool]:
    """Return whether the connection persists (RFC 9112 section 9.3), and if the client said so."""
    connection = fields.get(b"connection")
    if connection is None:
        return version == "1.1", False
    options = [option.strip() for option in connection.lower().split(b",")]
    has_keep_alive = b"keep-alive" in options
    return b"close" not in options and (version == "1.1" or has_keep_alive), has_keep_alive


def _content_length(fields: dict[bytes, bytes], version: str) -> int | None:
    """Return the body's size in bytes, None if it is chunked (RFC 9112 section 6.3)."""
    length = fields.get(b"content-length")
    coding = fields.get(b"transfer-encoding")
    if coding is not None:
        if length is not None:
            raise ProtocolError(400, "both Content-Length and Transfer-Encoding")
        if version == "1.0":
            raise ProtocolError(400, "Transfer-Encoding in HTTP/1.0")
        if coding.lower() != b"chunked":
            raise ProtocolError(501, "the only transfer coding is chunked")
        return None
    if length is None:
        return 0
    if not length.isdigit():
        raise ProtocolError(400, "malformed Content-Length")
    if len(length) > LENGTH_DIGITS_MAX:
        raise ProtocolError(413, "the body is too large")
    return int(length)


def _expects_continue(fields: dict[bytes, bytes], version: str, length: int | None) -> bool:
    """Return whether the client waits for "100 Continue" (RFC 9110 section 10.1.1).

    It may do so even for a body that it declares as empty: botocore before 2025 does.
    """
    expectation = fields.get(b"expect")
    if expectation is None or version == "1.0":
        return False
    if expectation.lower() == b"100-continue":
        return length != 0 or b"content-length" in fields
    if length != 0:
        raise ProtocolError(417, "the only expectation is 100-continue")
    return False
