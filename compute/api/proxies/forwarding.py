"""Asks another service in the caller's name."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any
from urllib.parse import quote, urlencode

from atoll.web import Call, HttpError, Route
from compute.api.calls import Handler, caller_of, route
from compute.errors import MissingError
from compute.service.compute import Compute

_ROOTS = {"image": "/v2", "network": "/v2.0", "volume": "/v3/{}"}
_PATCH = "application/openstack-images-v2.1-json-patch"


async def forward(
    compute: Compute,
    call: Call[Any],
    service: str,
    method: str,
    *path: str,
    query: Mapping[str, object] | None = None,
    body: object = None,
) -> Any:
    """Return what a service answers.

    Raises:
        HttpError: it refuses, with its status and its sentence.
    """
    root = _ROOTS[service].format(caller_of(call).project_id)
    target = "/".join((root, *(quote(part, safe="") for part in path)))
    reply = await compute.operations.ask(
        service,
        method,
        f"{target}?{urlencode(query or {}, doseq=True)}",
        token=call.request.headers["x-auth-token"],
        body=body,
        headers={"content-type": _PATCH if method == "PATCH" else "application/json"},
        client=call.request,
        knows_administrators=call.request.scope["atoll"].get("knows_administrators", True),
    )
    if reply.status >= 400:
        told = reply.json if "message" in reply.json else next(iter(reply.json.values()))
        status = reply.status
        if (service, status) == ("network", 409):  # Nova has other statuses for Neutron's conflicts
            status = 403 if told["type"] == "OverQuota" else 400
        raise HttpError(status, told["message"])
    return reply.json


def proxy(
    method: str, path: str, handler: Handler, status: int = 200, *, until: int = 35, **more: Any
) -> Route[Compute, Any]:
    """Return an operation that only passes a request on."""
    permission = "read_by_proxy" if method == "GET" else "change_by_proxy"
    return route(method, path, handler, permission, status, until=until, **more)


async def refuse_empty_id(_compute: Compute, _call: Call[Any]) -> None:
    """Answer 404: nothing has an empty id."""
    raise MissingError("The resource could not be found.")


def without_id(path: str) -> Route[Compute, Any]:
    """Return the operation that answers the deletion of an empty id."""
    return proxy("DELETE", path, refuse_empty_id, 404)
