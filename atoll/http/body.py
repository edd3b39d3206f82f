"""Reads the short body of a request in an ASGI application."""

from __future__ import annotations

from atoll.http.asgi import Receive


async def read_body(receive: Receive, size_bytes_max: int) -> bytes | None:
    """Return a request's body, or None if it is too long."""
    body = bytearray()
    while True:
        message = await receive()
        if message["type"] == "http.disconnect":
            raise ConnectionError("the client left before the end of its request")
        body += message.get("body", b"")
        if len(body) > size_bytes_max:
            return None
        if not message.get("more_body"):
            return bytes(body)
