"""Forwards requests to other services, with the caller's token."""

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
    """Send a request to another service, and return the response body.

    Raises:
        HttpError: the service returned an error; this carries its status and message.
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
    """Return the route of a deprecated proxy operation."""
    permission = "read_by_proxy" if method == "GET" else "change_by_proxy"
    return route(method, path, handler, permission, status, until=until, **more)


async def refuse_empty_id(_compute: Compute, _call: Call[Any]) -> None:
    """Respond with 404 to a path that ends in an empty id."""
    raise NotFoundError("The resource could not be found.")


def without_id(path: str) -> Route[Compute, Any]:
    """Return the route that responds with 404 to a DELETE without an id."""
    return proxy("DELETE", path, refuse_empty_id, 404)
