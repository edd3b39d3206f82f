"""Asks the cloud's services for what pages show and do.

A question has the user's own token and address. So a page can do nothing that its user could not do
from the command line, and the audit log names who did it, and from where.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, TypeAlias
from urllib.parse import quote, urlencode

from pydantic_core import from_json
from starlette.requests import Request

from atoll.web import HttpError
from atoll.web.operations import Operations, Reply

ROOTS: Final[Mapping[str, tuple[str, ...]]] = {
    "admin": ("v1",),
    "identity": ("v3",),
    "image": ("v2",),
    "network": ("v2.0",),
    "load-balancer": ("v2", "lbaas"),
    "volume": ("v3", "{project_id}"),
    "compute": ("v2.1",),
    "metering": ("v1",),
    "orchestration": ("v1", "{project_id}"),
}
"""Service → the path of its API. `{project_id}` is that of the token."""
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
        request: of the browser.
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
    root = (one.format(project_id=project_id) for one in ROOTS.get(question.service, ()))
    path = "".join(f"/{quote(one, safe='')}" for one in (*root, *question.path))
    is_binary = isinstance(question.body, AsyncGenerator | Request)
    media_type = "application/octet-stream" if is_binary else "application/json"
    reply = await operations.ask(
        question.service,
        question.method,
        f"{path}?{urlencode(question.query, doseq=True)}",
        token=token,
        body=question.body,
        headers={
            "content-type": media_type,
            **VERSIONS.get(question.service, {}),
            **question.headers,
        },
        client=request,
        knows_administrators=request.scope["atoll"].get("knows_administrators", True),
    )
    if reply.status >= 400:
        told = {name: reply.headers[name] for name in PASSED_ON if name in reply.headers}
        raise HttpError(reply.status, reason_of(reply.body), told)
    return reply


def reason_of(body: bytes) -> str:
    """Return the sentence of a refusal, which each API puts elsewhere in its JSON."""
    try:
        told = from_json(body)
    except ValueError:
        return body.decode("utf-8", "replace")[:500]
    inner = told.values() if isinstance(told, dict) else ()
    for key in ("message", "description"):
        for one in (told, *inner):
            if isinstance(one, dict) and key in one:
                return str(one[key])
    return str(told)[:500]
