"""Tells a person's browser from an API client, so that `/` can lead to the dashboard."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, MutableMapping
from typing import Any, Final

_CREDENTIALS: Final = frozenset((b"authorization", b"x-auth-token", b"x-storage-token"))


def is_visit(scope: MutableMapping[str, Any]) -> bool:
    """Return whether an ASGI request is a browser's, for a page, without query or credentials."""
    if scope.get("method") not in ("GET", "HEAD") or scope["query_string"]:
        return False
    wants_page = False
    for name, value in scope["headers"]:
        # Java's HTTP client asks for HTML unless the program sets another type.
        if name in _CREDENTIALS or (name == b"user-agent" and value.startswith(b"Java")):
            return False
        if name == b"accept":
            wants_page = value.startswith(b"text/html")
    return wants_page


async def send_redirect(send: Callable[[Any], Awaitable[None]], location: str) -> None:
    """Send a browser elsewhere. API clients get another response, so no cache may keep this one."""
    headers = [
        (b"location", location.encode()),
        (b"cache-control", b"no-store"),
        (b"content-length", b"0"),
    ]
    await send({"type": "http.response.start", "status": 302, "headers": headers})
    await send({"type": "http.response.body", "body": b""})
