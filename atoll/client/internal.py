"""Calls the API of a service in the same process, on behalf of a user.

The service authorizes, counts and audits the request like one that came over the network.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Mapping
from dataclasses import dataclass, field
from typing import Final
from urllib.parse import quote, urlencode

from starlette.requests import Request

from atoll.client.errors import error_message
from atoll.web.operations import Operations, Reply

_ROOTS: Final[Mapping[str, tuple[str, ...]]] = {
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


def api_path(
    service: str, *segments: str, project_id: str = "", query: Mapping[str, object] | None = None
) -> str:
    """Return the encoded path and query of a resource below the root of a service's API."""
    root = (segment.format(project_id=project_id) for segment in _ROOTS.get(service, ()))
    path = "".join(f"/{quote(segment, safe='')}" for segment in (*root, *segments))
    return f"{path}?{urlencode(query or {}, doseq=True)}"


class ServiceError(Exception):
    """A service responded with an error. The text is the service's own message."""

    def __init__(self, reply: Reply) -> None:
        super().__init__(error_message(reply.body))
        self.reply = reply
        self.status = reply.status


@dataclass(frozen=True, slots=True)
class InternalClient:
    """A user's access to the services of this process.

    Attributes:
        operations: the running services.
        token: the user's token; empty before they have logged in.
        knows_administrators: whether the administrator role counts in these requests.
        origin: the user's own request, if any; the audit log records its address and id.
    """

    operations: Operations
    token: str = field(repr=False)
    knows_administrators: bool
    origin: Request | None = None

    @classmethod
    def for_request(cls, operations: Operations, request: Request, token: str) -> InternalClient:
        """Return a client with no more rights than the endpoint that received `request` grants."""
        knows_administrators = request.scope["atoll"].get("knows_administrators", True)
        return cls(operations, token, knows_administrators, request)

    async def request(
        self,
        service: str,
        method: str,
        path: str,
        *,
        body: object = None,
        headers: Mapping[str, str] | None = None,
    ) -> Reply:
        """Send a request; see `Operations.ask` for `path`, `body` and cancellation.

        Raises:
            ServiceError: the status is 400 or higher; 503 if the service does not run here.
        """
        if service not in self.operations:
            message = f"The service {service} does not run in this cloud."
            raise ServiceError(Reply(503, {}, message.encode()))
        is_stream = isinstance(body, AsyncGenerator | Request)
        media_type = "application/octet-stream" if is_stream else "application/json"
        reply = await self.operations.ask(
            service,
            method,
            path,
            token=self.token,
            body=body,
            headers={"content-type": media_type, **(headers or {})},
            client=self.origin,
            knows_administrators=self.knows_administrators,
        )
        if reply.status >= 400:
            raise ServiceError(reply)
        return reply
