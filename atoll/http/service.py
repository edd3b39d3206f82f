"""The objects that all connections of a server share."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Protocol, TypeAlias

from atoll.http.admission import Admission
from atoll.http.asgi import App, Scope
from atoll.http.burst import Burst
from atoll.http.deadlines import Sweeper
from atoll.http.fast_path import FastPath
from atoll.http.limits import Limits
from atoll.http.response import DateLine
from atoll.world import Clock

OnError: TypeAlias = Callable[[Exception, Scope | None], None]
"""Called with an error of ours, and with the request that it broke, if any."""

OnResponse: TypeAlias = Callable[[Scope, int, int, int, float], None]
"""Called once per request.

Its arguments are the request's scope, the status (0 if none was sent), the bytes of the sent body,
the bytes of the received body, and the duration in seconds. The method of a request that could not
be parsed is empty.
"""


class Stoppable(Protocol):
    """A connection."""

    def stop_if_idle(self) -> None:
        """End unless a request is under way."""


@dataclass(slots=True)
class Service:
    """An application, and the objects that its connections share.

    Attributes:
        app: the ASGI application.
        limits: the limits for clients.
        clock: dates responses and times requests.
        on_error: see `OnError`.
        on_response: see `OnResponse`.
        admission: limits the requests in progress, if given.
        state: the state that the application's start-up created for its requests, if any.
        stopping: whether connections close after their current request.
        waiting: how many listeners have clients waiting because the connection limit is reached.
        connections: the open connections.
        sweeper: enforces the clients' timeouts.
        burst: sends their small responses.
        fast_path: answers some reads in place of the application, if given.
        date: provides the Date header of responses.
    """

    app: App
    limits: Limits
    clock: Clock
    on_error: OnError
    on_response: OnResponse | None = None
    admission: Admission | None = None
    state: dict[str, Any] | None = None
    stopping: bool = False
    waiting: int = 0
    connections: set[Stoppable] = field(default_factory=set)
    sweeper: Sweeper = field(default_factory=Sweeper)
    burst: Burst = field(default_factory=Burst)
    fast_path: FastPath | None = None
    date: DateLine = field(init=False)

    def __post_init__(self) -> None:
        """Create the objects that are derived from the others."""
        self.date = DateLine(self.clock)

    def is_closing(self) -> bool:
        """Tell whether connections must close after their current request."""
        return self.stopping or self.waiting > 0

    def tenant_count(self) -> int:
        """Return for how many tenants the application works, as far as that is known."""
        return 0 if self.admission is None else self.admission.tenant_count()

    def stop(self) -> None:
        """Let every connection close after its current request."""
        self.stopping = True
        if self.admission is not None:
            self.admission.is_stopping = True
        for connection in list(self.connections):
            connection.stop_if_idle()
