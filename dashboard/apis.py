"""Calls the cloud's APIs on behalf of a browser.

Each request carries the user's own token and IP address. A page can therefore do nothing that the
user could not do from the command line, and the audit log records the real user and address.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, TypeAlias

from starlette.requests import Request

from atoll.client.internal import InternalClient, ServiceError, api_path
from atoll.web import HttpError
from atoll.web.operations import Operations, Reply

VERSIONS: Final = {"compute": {"openstack-api-version": "compute 2.47"}}
"""From this microversion on, a server embeds its flavor's details, even of a deleted flavor."""

RECEIPT: Final = "openstack-auth-receipt"
PASSED_ON: Final = ("retry-after", RECEIPT)
"""Headers of an error response that the caller needs in order to retry."""
Query: TypeAlias = Mapping[str, str | Sequence[str]]
"""Query parameters, each with one value or several."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ApiRequest:
    """A request to a service's API.

    Attributes:
        service: the service's name in the registry.
        path: unencoded segments below the API's root.
        body: see `InternalClient.request`.
    """

    method: str
    service: str
    path: tuple[str, ...]
    query: Query = field(default_factory=dict)
    body: object = None
    headers: Mapping[str, str] = field(default_factory=dict)


async def send(
    operations: Operations,
    api_request: ApiRequest,
    request: Request,
    token: str = "",
    project_id: str = "",
) -> Reply:
    """Send a request to a service on behalf of a browser.

    On cancel: the service may or may not have carried out the request.

    Args:
        token: the user's token; empty before signing in.
        project_id: the token's project.

    Raises:
        HttpError: the service returns an error or is not enabled.
        ClientDisconnect: the browser disconnected before sending the whole body.
    """
    if api_request.service not in operations:
        raise HttpError(404, f"The service {api_request.service} is not enabled in this cloud.")
    if not all(api_request.path):  # an empty id would address the whole collection
        raise HttpError(400, "Nothing is selected. Select a resource first.")
    service = api_request.service
    path = api_path(service, *api_request.path, project_id=project_id, query=api_request.query)
    headers = {**VERSIONS.get(service, {}), **api_request.headers}
    client = InternalClient.for_request(operations, request, token)
    try:
        return await client.request(
            service, api_request.method, path, body=api_request.body, headers=headers
        )
    except ServiceError as error:
        passed_on = {
            name: value for name, value in error.reply.headers.items() if name in PASSED_ON
        }
        raise HttpError(error.status, str(error), passed_on) from error
