"""Asks the cloud's services for what pages show and do.

A question has the user's own token and address. So a page can do nothing that its user could not do
from the command line, and the audit log names who did it, and from where.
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
"""From this microversion on, a server has its size in it, also if the flavor is gone."""

RECEIPT: Final = "openstack-auth-receipt"
PASSED_ON: Final = ("retry-after", RECEIPT)
"""Headers of a refusal that say how to go on."""
Query: TypeAlias = Mapping[str, str | Sequence[str]]
"""Name of a parameter → its value, or several."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Question:
    """A request to a service.

    Attributes:
        method: of HTTP.
        service: its name in the registry.
        path: the segments below the root of its API, not encoded.
        query: the parameters.
        body: see `Operations.ask`.
        headers: more of them.
    """

    method: str
    service: str
    path: tuple[str, ...]
    query: Query = field(default_factory=dict)
    body: object = None
    headers: Mapping[str, str] = field(default_factory=dict)


async def ask(
    operations: Operations,
    question: Question,
    request: Request,
    token: str = "",
    project_id: str = "",
) -> Reply:
    """Ask a service on behalf of a browser.

    On cancel: what the service has begun may have happened or not.

    Args:
        operations: of the services that run here.
        question: what is asked.
        token: of its user; empty before they have one.
        project_id: that the token is for.

    Raises:
        HttpError: the service refuses, or does not run.
        ClientDisconnect: the browser left before it had sent what was to be passed on.
    """
    if question.service not in operations:
        raise HttpError(404, f"The service {question.service} does not run in this cloud.")
    if not all(question.path):  # the request would be one about the whole list
        raise HttpError(400, "Nothing was chosen. Choose something first.")
    service = question.service
    path = api_path(service, *question.path, project_id=project_id, query=question.query)
    headers = {**VERSIONS.get(service, {}), **question.headers}
    client = InternalClient.for_request(operations, request, token)
    try:
        return await client.request(
            service, question.method, path, body=question.body, headers=headers
        )
    except ServiceError as error:
        passed_on = {
            name: value for name, value in error.reply.headers.items() if name in PASSED_ON
        }
        raise HttpError(error.status, str(error), passed_on) from error
