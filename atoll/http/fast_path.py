"""The interface of a fast path: code that answers some reads in place of the application.

When a connection without a request in progress receives a GET or HEAD, the server offers the bytes
to the fast path. If that accepts, it keeps the connection until a request comes that it does not
serve. The server still owns the connection, and enforces its timeouts. A fast path counts and logs
its own responses. It takes no slots of `atoll.http.admission`, so it must bound its own share of
the process's time, and divide that fairly between tenants.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import NamedTuple, Protocol

from atoll.http.limits import Limits
from atoll.http.response import Parts
from atoll.http.transport import Secure, Transport


class Progress(NamedTuple):
    """The state of a connection that a fast path has.

    Attributes:
        moved_bytes: what the fast path itself has moved, in both directions together.
        is_idle: whether no request is in progress.
        is_sending: whether it has bytes that the client has not taken yet.
    """

    moved_bytes: int
    is_idle: bool
    is_sending: bool


class Handback(NamedTuple):
    """How a fast path leaves a connection.

    Attributes:
        unread: received bytes, from the start of the first request that it has not answered.
        is_last: whether its last response announced the end of the connection.
        is_broken: whether a response was cut off.
    """

    unread: bytes
    is_last: bool
    is_broken: bool


class Takeover(Protocol):
    """A fast path's use of one connection, until `close` is called."""

    async def run(self, send: Callable[[Parts], Awaitable[None]]) -> None:
        """Return when the fast path is done; it may use `send` to complete a response.

        On cancel: a response may be cut off.
        """

    def progress(self) -> Progress:
        """Return the connection's state."""

    def recall(self) -> None:
        """Make `run` return once no request is in progress."""

    def close(self) -> Handback:
        """Stop using the connection at once."""


class Load(Protocol):
    """What a fast path must know about its server."""

    def is_closing(self) -> bool:
        """Tell whether the fast path must leave all new requests to the server."""

    def tenant_count(self) -> int:
        """Return for how many tenants the application works."""


class FastPath(Protocol):
    """Answers some of a server's requests."""

    @property
    def secure(self) -> Secure | None:
        """The handshake for new connections; None without TLS. It cannot use the server's TLS."""

    async def run(self, limits: Limits, load: Load) -> None:
        """Serve the connections that it has, until cancelled.

        Args:
            limits: it leaves requests that exceed them to the server.
        """

    def offer(self, transport: Transport, address: str, received: bytes) -> Takeover | None:
        """Take a connection, but only if its output is flushed; return None to leave it alone."""
