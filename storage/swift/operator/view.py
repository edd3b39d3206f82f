"""Answers operators' tools: where data is stored, and the state of the node's devices.

Paths and documents are those of OpenStack Swift's `list_endpoints` and `recon` middleware. So
`swift-recon` works, and so do schedulers that place jobs near their data.
"""

from __future__ import annotations

import json
from ipaddress import ip_address, ip_network
from typing import Final, NamedTuple, Protocol
from urllib.parse import quote

from atoll.http.asgi import Scope
from storage.proxy.engine import Engine
from storage.swift.request import Request
from storage.swift.response import PLAIN, Response, SwiftError, method_not_allowed
from storage.swift.settings import SwiftSettings
from storage.swift.target import decode_path

ENDPOINTS_PATH: Final = b"/endpoints/"
RECON_PATH: Final = b"/recon/"
_JSON: Final = (b"Content-Type", b"application/json")
_VERSIONS: Final = {"v1": 1, "v1.0": 1, "v2": 2, "v2.0": 2}
_KINDS: Final = ("account", "container", "object")


class Endpoint(NamedTuple):
    """A device that holds the data in question.

    Attributes:
        node: address of its machine.
        port: port of its node.
        device: its name.
    """

    node: str
    port: int
    device: str


class NodeView(Protocol):
    """Provides information about a node."""

    def locate(self, policy: int, *names: str) -> tuple[int, list[Endpoint]]:
        """Return the partition and the devices of an account, container or object."""

    def recon(self, check: str) -> object | None:
        """Return the document for a check, or None if there is no such check."""


class OperatorView:
    """Answers tools in the operator's networks, and nobody else.

    Args:
        engine: the engine of the store; knows the containers' storage policies.
        view: provides information about the node.
        settings: contain the operator's networks.
    """

    def __init__(self, engine: Engine, view: NodeView, settings: SwiftSettings) -> None:
        self._engine = engine
        self._view = view
        self._networks = [ip_network(one) for one in settings.operator_networks]

    def serves(self, scope: Scope) -> bool:
        """Tell whether a request has one of these paths, and comes from an operator's network."""
        client = scope.get("client")
        if client is None or not scope["raw_path"].startswith((ENDPOINTS_PATH, RECON_PATH)):
            return False
        try:
            address = ip_address(client[0])
        except ValueError:
            return False
        return any(address in network for network in self._networks)

    async def handle(self, request: Request) -> Response:
        """Answer a request for which `serves` is true.

        Raises:
            SwiftError: 400 or 405.
        """
        if request.path.startswith(RECON_PATH):
            return self._recon(request)
        if request.method != "GET":
            raise method_not_allowed(("GET",))
        return await self._endpoints(decode_path(request.path)[len(ENDPOINTS_PATH) :])

    def _recon(self, request: Request) -> Response:
        check = decode_path(request.path)[len(RECON_PATH) :]
        found = self._view.recon(check)
        if found is None:
            return Response(404, [PLAIN], f"Invalid path: /recon/{check}".encode())
        return Response(200, [_JSON], json.dumps(found).encode())

    async def _endpoints(self, path: str) -> Response:
        first, _, rest = path.partition("/")
        version = _VERSIONS.get(first, 1)
        if first not in _VERSIONS:
            if first.startswith("v") and "_" not in first:
                raise SwiftError(400, f"Unsupported version {first!r}", content_type=PLAIN)
            rest = path
        names = rest.split("/", 2)
        if not names[0]:
            raise SwiftError(400, "No account specified")
        names = [name for name in names if name]
        policy = 0
        if len(names) == len(_KINDS):
            container = await self._engine.container(names[0], names[1])
            policy = container.policy if container is not None else 0
        partition, devices = self._view.locate(policy, *names)
        urls = [
            f"http://{node}:{port}/{device}/{partition}/{quote('/'.join(names))}"
            for node, port, device in devices
        ]
        if version == 1:
            return Response(200, [_JSON], json.dumps(urls).encode())
        is_object = len(names) == len(_KINDS)
        headers = {"X-Backend-Storage-Policy-Index": str(policy)} if is_object else {}
        return Response(200, [_JSON], json.dumps({"endpoints": urls, "headers": headers}).encode())
