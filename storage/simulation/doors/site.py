"""Serves a standby's calls on the simulated network; the real HTTP server needs sockets."""

from __future__ import annotations

from contextlib import aclosing, suppress

import trio

from atoll.http.limits import Limits
from atoll.http.parser import RequestParser
from atoll.world import Stream
from storage.node.node import Node
from storage.proxy.engine import BytesBody
from storage.simulation.doors.exchange import exchange
from storage.sites.primary import Primary
from storage.sites.site import Site

ADDRESS = "primary:80"


async def serve_standby(node: Node) -> None:
    """Accept connections until cancelled."""
    app = Primary(Site.of(node))

    async def serve(stream: Stream) -> None:
        async with aclosing(stream):
            with suppress(ConnectionError):
                while True:
                    path, body = await _receive(stream)
                    with node.epochs.request():
                        response = await exchange(app, "POST", path, "", {}, BytesBody(body))
                    head = b"HTTP/1.1 %d -\r\nContent-Length: %d\r\n\r\n"
                    await stream.send(head % (response.status, len(response.body)) + response.body)

    listener = await node.store.world.network.listen(ADDRESS)
    async with aclosing(listener), trio.open_nursery() as nursery:
        while True:
            nursery.start_soon(serve, await listener.accept())


async def _receive(stream: Stream) -> tuple[str, bytes]:
    """Return the path and body of the next request."""
    parser, request, body = RequestParser(Limits()), None, b""
    while data := await stream.receive():
        parser.feed(data)
        if request := request or parser.next_request():
            body += parser.next_body()
            if parser.body_done:
                return request.path, body
    raise ConnectionResetError("the standby has closed the connection")
