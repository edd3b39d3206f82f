"""Asks another service in the caller's name."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from atoll.client.internal import InternalClient, ServiceError, api_path
from atoll.web import Call, HttpError, Route, caller_of
from compute.api.calls import Handler, route
from compute.errors import NotFoundError
from compute.facade import Compute

_PATCH = {"content-type": "application/openstack-images-v2.1-json-patch"}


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
    token = call.request.headers["x-auth-token"]
    client = InternalClient.for_request(compute.operations, call.request, token)
    target = api_path(service, *path, project_id=caller_of(call).project_id, query=query)
    headers = _PATCH if method == "PATCH" else None
    try:
        reply = await client.request(service, method, target, body=body, headers=headers)
    except ServiceError as error:
        status = error.status
        if (service, status) == ("network", 409):  # Nova has other statuses for Neutron's conflicts
            status = 403 if error.reply.json["NeutronError"]["type"] == "OverQuota" else 400
        raise HttpError(status, str(error)) from error
    return reply.json


def proxy(
    method: str, path: str, handler: Handler, status: int = 200, *, until: int = 35, **more: Any
) -> Route[Compute, Any]:
    """Return an operation that only passes a request on."""
    permission = "read_by_proxy" if method == "GET" else "change_by_proxy"
    return route(method, path, handler, permission, status, until=until, **more)


async def refuse_empty_id(_compute: Compute, _call: Call[Any]) -> None:
    """Answer 404: nothing has an empty id."""
    raise NotFoundError("The resource could not be found.")


def without_id(path: str) -> Route[Compute, Any]:
    """Return the operation that answers the deletion of an empty id."""
    return proxy("DELETE", path, refuse_empty_id, 404)
