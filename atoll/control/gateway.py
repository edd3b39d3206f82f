"""Serves all services on one address, each below its name, and one of them also at the root.

At the root, a request with an AWS signature goes to the service that the signature names.
"""

from __future__ import annotations

from collections.abc import Mapping

from starlette.responses import JSONResponse
from starlette.types import ASGIApp, Receive, Scope, Send

from atoll.aws.routing import refuse_service, restore_client, signed_service
from atoll.browsers import is_visit, send_redirect
from atoll.control.addresses import DASHBOARD
from atoll.crypto.cluster_secret import Secret, versions_of


class Gateway:
    """Passes each request to the service that it is for."""

    def __init__(
        self,
        apps: Mapping[str, ASGIApp],
        ports: Mapping[int, str],
        *,
        knows_administrators: bool = True,
        secret: Secret = b"",
    ) -> None:
        """Take the services.

        Args:
            apps: name → application.
            ports: port → name of the service that is served at its root.
            knows_administrators: whether administrators have their rights at this address.
            secret: the cluster's, with which workers vouch for the clients of relayed requests.
        """
        self._apps = apps
        self._ports = ports
        self._secret = secret
        self._knows_administrators = knows_administrators

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Answer a request."""
        name = scope["path"][1:].partition("/")[0]
        if name in self._apps:
            scope["root_path"] = f"/{name}"
        elif scope["path"] == "/" and (name := signed_service(scope)):
            # The store's address relays these, and must not expose the other services.
            if not getattr(self._apps.get(name), "is_signed", False):
                await refuse_service(scope, send, name)
                return
            if self._secret:
                for version in versions_of(self._secret).accepted:
                    restore_client(scope, version)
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
