"""Security headers and compression for all responses."""

from __future__ import annotations

import gzip
from collections.abc import Mapping
from types import MappingProxyType
from typing import Final

from starlette.requests import Request
from starlette.responses import Response

POLICY: Final = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; media-src 'self'; "
    "connect-src 'self'; frame-src 'self'; form-action 'self'; base-uri 'none'; "
    "frame-ancestors 'none'"
)
HEADERS: Final = MappingProxyType(
    {
        "content-security-policy": POLICY,
        "cache-control": "no-store",
        "cross-origin-opener-policy": "same-origin",
        "referrer-policy": "same-origin",
        "x-content-type-options": "nosniff",
    }
)
"""Sent with every page: no content from other hosts, no inline code, no caching."""
UNPROCESSABLE: Final = 422
"""The status of a form that is shown again with errors."""


def respond(
    request: Request,
    content: str | bytes,
    status: int = 200,
    headers: Mapping[str, str] | None = None,
    media_type: str = "text/html",
) -> Response:
    """Return a page or a file. POST responses may contain secrets and are not compressed."""
    all_headers = {**HEADERS, "vary": "accept-encoding", **(headers or {})}
    data = content.encode(errors="replace") if isinstance(content, str) else content
    if request.method == "GET" and "gzip" in request.headers.get("accept-encoding", ""):
        data, all_headers["content-encoding"] = gzip.compress(data, 4, mtime=0), "gzip"
    return Response(data, status, all_headers, media_type)
