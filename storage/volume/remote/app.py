"""Serves the API in a worker: checks a request, and passes it to the node's volume process.

That process sleeps until it is first used, so only requests with a valid token may reach it.
"""

from __future__ import annotations

import json
from typing import Any, Final

import trio
from pydantic import ValidationError

from atoll.http import Receive, Scope, Send
from atoll.http.admission import SHED
from atoll.http.body import read_body
from atoll.validation import explain
from atoll.world import World
from storage.auth.audit import record_change
from storage.auth.authenticator import Identity
from storage.model.reserved import VOLUMES
from storage.node.node import Node
from storage.volume.client import VolumeClient
from storage.volume.errors import ERRORS, UnreachableError, VolumeError
from storage.volume.hosting.objects import StoreObjects
from storage.volume.remote import openapi
from storage.volume.remote.protocol import (
    BODY_BYTES_MAX,
    DEADLINE_S,
    OPERATIONS,
    PREFIX,
    READS,
    STATUSES,
    ForbiddenError,
    MethodError,
    Request,
    TokenError,
    TooLargeError,
    UnknownOperationError,
)
from storage.volume.remote.tokens import Token, Tokens

REQUESTS_MAX: Final = 8
"""In progress, per worker. The volume process also has to serve commands and agents."""
_HEADERS: Final = {401: [(b"www-authenticate", b"Bearer")], 405: [(b"allow", b"POST")]}


class VolumeApi:
    """The ASGI application."""

    def __init__(self, world: World, node: Node) -> None:
        self._world = world
        self._data = node.folder.root
        self._tokens = Tokens(world, StoreObjects(node, VOLUMES))
        self._limiter = trio.CapacityLimiter(REQUESTS_MAX)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request. On cancel: its change may be made."""
        try:
            status, body = 200, await self._respond(scope, receive)
        except ERRORS as error:
            status = _status(error)
            body = json.dumps({"error": str(error), "kind": type(error).__name__})
        headers = [(b"content-type", b"application/json"), (b"content-length", b"%d" % len(body))]
        headers += _HEADERS.get(status, ())
        await send({"type": "http.response.start", "status": status, "headers": headers})
        await send({"type": "http.response.body", "body": body.encode()})

    async def _respond(self, scope: Scope, receive: Receive) -> str:
        name = scope["raw_path"].decode("latin-1").removeprefix(PREFIX)
        if name == "openapi.json" and scope["method"] in ("GET", "HEAD"):
            return openapi.document()
        if name not in OPERATIONS:
            raise UnknownOperationError(f"there is no such operation; see {PREFIX}openapi.json")
        if scope["method"] != "POST":
            raise MethodError(f"the operation {name} needs the method POST")
        if SHED in scope:
            raise UnreachableError("this node is overloaded; try again")
        with trio.move_on_after(DEADLINE_S):
            token = await self._tokens.verify(_bearer_token(scope))
            request = await _read_request(OPERATIONS[name].request, receive)
            return json.dumps({"result": await self._execute(scope, token, name, request)})
        raise UnreachableError(f"{name} did not finish within {DEADLINE_S:g} s; repeat it")

    async def _execute(self, scope: Scope, token: Token, name: str, request: Request) -> Any:
        operation, status = OPERATIONS[name], 0
        try:
            if request.pool not in (None, token.pool):
                raise ForbiddenError(
                    f"the token {token.name!r} is for the pool {token.pool!r}, not {request.pool!r}"
                )
            client = VolumeClient(self._world.network, self._data, token.pool)
            arguments = {**request.arguments(), **operation.fixed}
            if name == "attach":
                arguments["creator"] = token.id
            async with self._limiter:
                result = await client.request(operation.method or name, **arguments)
            status = 200
            return _without_paths(result)
        except ERRORS as error:
            status = _status(error)
            raise
        finally:
            if name not in READS:
                caller = Identity(f"volume-token:{token.name}", "", frozenset(), False, False, 0)
                target = f"{token.pool} {request.model_dump_json(exclude_defaults=True)}"
                id_ = self._world.random.randbytes(16).hex()
                record_change(scope, id_, caller, f"volumes:{name}", target, status)


def _status(error: Exception) -> int:
    return next(STATUSES[kind] for kind in type(error).__mro__ if kind in STATUSES)


def _bearer_token(scope: Scope) -> str:
    header: bytes = dict(scope["headers"]).get(b"authorization", b"")
    scheme, _, token = header.decode("latin-1").partition(" ")
    if scheme.lower() != "bearer":
        raise TokenError("the request needs the header Authorization: Bearer TOKEN")
    return token.strip()


async def _read_request(model: type[Request], receive: Receive) -> Request:
    if (body := await read_body(receive, BODY_BYTES_MAX)) is None:
        raise TooLargeError(f"the body is longer than {BODY_BYTES_MAX} bytes")
    try:
        return model.model_validate_json(body or b"{}")
    except ValidationError as error:
        raise VolumeError(explain(error)) from error


def _without_paths(view: Any) -> Any:
    """Return a result without the node's sockets and folders, which a remote caller cannot use."""
    if isinstance(view, list):
        return [_without_paths(item) for item in view]
    if not isinstance(view, dict):
        return view
    view = {key: _without_paths(value) for key, value in view.items()}
    if isinstance(view.get("socket"), str):
        view["socket"] = None
    if isinstance(uri := view.get("uri"), str):
        view["uri"] = uri.partition("?")[0] if uri.startswith("nbds:") else ""
    return view
