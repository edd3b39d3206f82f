"""The data path's HTTP server: ASGI 3 over HTTP/1.1, built on trio and httptools for throughput.

`head`, `chunked`, `parser` and `response` implement the protocol without I/O. `transport` and
`wire` move the bytes. `exchange` handles one request, `connection` the requests of one client, and
`server` all connections. `fast_path` lets other code answer some reads. Nothing in this package
depends on the application.
"""

from atoll.http.asgi import App, Headers, Message, Receive, Scope, Send
from atoll.http.errors import ApplicationError, ClientDisconnectedError
from atoll.http.limits import Limits
from atoll.http.server import Arrival, serve, tls_context
from atoll.http.service import OnError, OnResponse

__all__ = [
    "App",
    "ApplicationError",
    "Arrival",
    "ClientDisconnectedError",
    "Headers",
    "Limits",
    "Message",
    "OnError",
    "OnResponse",
    "Receive",
    "Scope",
    "Send",
    "serve",
    "tls_context",
]
