"""Serves a role's application with the configured limits, TLS and time to stop."""

from __future__ import annotations

import errno
import resource
import socket
import sys
from collections.abc import Sequence
from dataclasses import replace
from functools import partial

import trio

from atoll.config import ServerSettings
from atoll.control.tls import certificates_of, terminate
from atoll.http import App, Arrival, Limits, OnResponse, Receive, Scope, Send, serve
from atoll.http.admission import Admission
from atoll.http.fast_path import FastPath
from atoll.http.loan import LEND, lend
from atoll.http.server import OpenConnections
from atoll.log import get_logger
from atoll.roles import RoleContext

log = get_logger()


async def host(
    context: RoleContext,
    app: App,
    sockets: Sequence[socket.socket],
    *,
    on_response: OnResponse,
    body_bytes_max: int | None = None,
    lends: bool = True,
    admission: Admission | None = None,
    arrivals: trio.MemoryReceiveChannel[Arrival] | None = None,
    fast_path: FastPath | None = None,
    open_connections: OpenConnections | None = None,
) -> None:
    """Serve until the role is told to stop, then finish the requests under way.

    Args:
        context: the context of the role's process.
        app: an ASGI application.
        sockets: listening ones.
        on_response: called for every response.
        body_bytes_max: limit for request bodies; it applies even if the settings of `http` allow
            more.
        lends: whether the application may lend connections; see `atoll.http.loan`. TLS then ends
            in a process of its own.
        admission: see `atoll.http.serve`.
        arrivals: see `atoll.http.serve`.
        fast_path: see `atoll.http.serve`.
        open_connections: see `atoll.http.serve`.

    Raises:
        RefusedError: the certificate cannot be used.
    """
    config, server = context.config, context.config[ServerSettings]
    limits = config[Limits]
    limits = replace(
        limits,
        connections_max=min(limits.connections_max, _connection_limit()),
        body_bytes_max=min(limits.body_bytes_max, body_bytes_max or limits.body_bytes_max),
        stop_timeout_s=min(limits.stop_timeout_s, server.stop_deadline_s),
    )
    tls = certificates_of(context) if fast_path is None else None
    await serve(
        _lending(app) if lends else app,
        sockets,
        world=context.world,
        stopping=context.stopping,
        on_error=_log_error,
        on_response=on_response,
        limits=limits,
        tls=None if lends else tls,
        terminate=partial(terminate, context.data) if lends and tls else None,
        admission=admission,
        arrivals=arrivals,
        fast_path=fast_path,
        open_connections=open_connections,
    )


def _lending(app: App) -> App:
    async def answer(scope: Scope, receive: Receive, send: Send) -> None:
        scope[LEND] = partial(lend, send)
        try:
            await app(scope, receive, send)
        finally:
            del scope[LEND]  # it refers back to the scope

    return answer


def _connection_limit() -> int:
    """Return how many connections may be open.

    Each takes a descriptor, and its request may need three more: one for each copy of an upload.
    """
    descriptors_max, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return sys.maxsize if descriptors_max == resource.RLIM_INFINITY else descriptors_max // 4


def _log_error(error: Exception, scope: Scope | None) -> None:
    if scope is None and isinstance(error, OSError) and error.errno == errno.EMFILE:
        log.warning("out of file descriptors; new connections are delayed")  # none of them fails
        return
    path = "" if scope is None else scope.get("path", "")
    log.error("request failed", error, path=path)
