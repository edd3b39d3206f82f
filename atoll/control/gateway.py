"""Serves all services on one address, each below its name, and one of them also at the root."""

from __future__ import annotations

from collections.abc import Mapping

from starlette.responses import JSONResponse
from starlette.types import ASGIApp, Receive, Scope, Send

from atoll.browsers import is_visit, send_redirect
from atoll.control.addresses import DASHBOARD


class Gateway:
    """Passes each request to the service that it is for."""

    def __init__(
        self,
        apps: Mapping[str, ASGIApp],
        ports: Mapping[int, str],
        *,
        knows_administrators: bool = True,
    ) -> None:
        """Take the services.

        Args:
            apps: name → application.
            ports: port → name of the service that is served at its root.
            knows_administrators: whether administrators have their rights at this address.
        """
        self._apps = apps
        self._ports = ports
        self._knows_administrators = knows_administrators

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Answer a request."""
        name = scope["path"][1:].partition("/")[0]
        if name in self._apps:
            scope["root_path"] = f"/{name}"
        else:
            name = self._ports.get(scope["server"][1], "")
        scope["atoll"] = {
            "service": name,
            "knows_administrators": self._knows_administrators,
        }
        if scope["path"] == "/" and DASHBOARD in self._apps and is_visit(scope):
            await send_redirect(send, f"{DASHBOARD}/")
            return
        await self._apps.get(name, _nothing)(scope, receive, send)


async def _nothing(scope: Scope, receive: Receive, send: Send) -> None:
    await JSONResponse({"error": "there is no such service"}, 404)(scope, receive, send)
