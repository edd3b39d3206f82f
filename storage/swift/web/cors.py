"""Cross-origin requests: what a container allows the web pages of other sites to do.

The container's metadata says so: X-Container-Meta-Access-Control-Allow-Origin, -Max-Age and
-Expose-Headers. As in Swift's "strict" mode, a page with an origin that is not allowed gets no
permission at all.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from storage.model.header_text import encode
from storage.swift.metadata import RequestHeaders
from storage.swift.response import Header, Response, page

_PREFIX = "x-container-meta-access-control-"
_EXPOSED = (
    "cache-control", "content-language", "content-type", "etag", "expires", "last-modified",
    "pragma", "x-openstack-request-id", "x-timestamp", "x-trans-id",
)  # fmt: skip
_EXPOSED_PREFIXES = (b"X-Container-Meta-", b"X-Object-Meta-")


class CorsRule(NamedTuple):
    """What a container allows to the page that sends a request.

    Attributes:
        origin: value for Access-Control-Allow-Origin: "*", or the page's own origin.
        exposed: headers that pages may read.
        max_age: how long a browser may cache the answer.
    """

    origin: bytes
    exposed: tuple[str, ...]
    max_age: str

    def expose(self, _status: int, headers: list[Header]) -> list[Header]:
        """Add the headers to a response that allow the page to read it."""
        own = (name for name, _ in headers if name.startswith(_EXPOSED_PREFIXES))
        names = {*_EXPOSED, *self.exposed, *(name.decode("latin-1").lower() for name in own)}
        exposed = ", ".join(sorted(names)).encode("latin-1", "replace")
        return [
            *self._vary(headers),
            (b"Access-Control-Expose-Headers", exposed),
            (b"Access-Control-Allow-Origin", self.origin),
        ]

    def permit(self, methods: Sequence[str], asked_headers: bytes) -> Response:
        """Return the response to a preflight request.

        Args:
            methods: the methods that the resource supports.
            asked_headers: the headers that the page wants to send.
        """
        allowed = ", ".join(methods).encode()
        headers: list[Header] = [
            (b"Allow", allowed),
            (b"Access-Control-Allow-Origin", self.origin),
            (b"Access-Control-Allow-Methods", allowed),
        ]
        if self.max_age:
            headers.append((b"Access-Control-Max-Age", encode(self.max_age)))
        if asked_headers:
            headers.append((b"Access-Control-Allow-Headers", asked_headers))
            headers.append((b"Vary", b"Access-Control-Request-Headers"))
        return page(200, *self._vary(headers))

    def _vary(self, headers: Sequence[Header]) -> list[Header]:
        """Return the Vary header if the response depends on the origin."""
        if self.origin == b"*":
            return list(headers)
        varies = [value for name, value in headers if name == b"Vary"]
        rest = [header for header in headers if header[0] != b"Vary"]
        return [*rest, (b"Vary", b", ".join([*varies, b"Origin"]))]


def rule_for(values: Mapping[str, str], origin: bytes) -> CorsRule | None:
    """Return a container's rule for an origin, or None if it does not allow the origin.

    Args:
        values: the container's metadata.
        origin: the page's origin, as sent by the browser.
    """
    allowed = values.get(_PREFIX + "allow-origin", "").split()
    if "*" not in allowed and origin.decode("latin-1") not in allowed:
        return None
    return CorsRule(
        b"*" if allowed == ["*"] else origin,
        tuple(values.get(_PREFIX + "expose-headers", "").lower().split()),
        values.get(_PREFIX + "max-age", ""),
    )


def preflight(
    values: Mapping[str, str], headers: RequestHeaders, methods: Sequence[str]
) -> Response:
    """Return the response to an OPTIONS request for a container or object.

    Args:
        values: the container's metadata; empty if the container does not exist.
        methods: the methods that the resource supports.
    """
    allow = (b"Allow", ", ".join(methods).encode())
    origin = headers.get(b"origin")
    if origin is None:
        return page(200, allow)
    rule = rule_for(values, origin)
    asked = headers.get(b"access-control-request-method", b"").decode("latin-1")
    if rule is None or asked not in methods:
        return page(401, allow)
    return rule.permit(methods, headers.get(b"access-control-request-headers", b""))
