"""Serves an application on the simulated network; the real HTTP server needs sockets."""

from __future__ import annotations

from contextlib import aclosing, suppress

import trio

from atoll.http import App
from atoll.http.head import Request
from atoll.http.limits import Limits
from atoll.http.parser import RequestParser
from atoll.world import Listener, Stream
from storage.proxy.engine import BytesBody
from storage.simulation.doors.exchange import Answer, exchange


async def serve_http(app: App, listener: Listener) -> None:
    """Accept connections until cancelled. Requests and responses are buffered whole."""
    async with aclosing(listener), trio.open_nursery() as nursery:
        while True:
            nursery.start_soon(_serve_connection, app, await listener.accept())


async def _serve_connection(app: App, stream: Stream) -> None:
    async with aclosing(stream):
        with suppress(ConnectionError):
            while True:
                request, body = await _receive(stream)
                path, query = request.raw_path.decode(), request.query_string.decode()
                headers = {name.decode(): value.decode() for name, value in request.headers}
                answer = await exchange(app, request.method, path, query, headers, BytesBody(body))
                if not answer.is_complete:
                    return
                await stream.send(_head(answer) + answer.body)


async def _receive(stream: Stream) -> tuple[Request, bytes]:
    """Return the next request and its body."""
    parser, request, body = RequestParser(Limits()), None, b""
    while data := await stream.receive():
        parser.feed(data)
        if request is None and (request := parser.next_request()) and request.expects_continue:
            await stream.send(b"HTTP/1.1 100 Continue\r\n\r\n")
        if request is not None:
            while not parser.body_done and (piece := parser.next_body()):
                body += piece
            if parser.body_done:
                return request, body
    raise ConnectionResetError("the client has closed the connection")


def _head(answer: Answer) -> bytes:
    headers = {"content-length": str(len(answer.body)), **answer.headers}
    lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    return f"HTTP/1.1 {answer.status} -\r\n{lines}\r\n".encode()
