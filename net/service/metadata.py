"""Identifies the port behind a guest's metadata request, and forwards it to the compute service.

The compute service receives a `MetadataRequest` at the bus address `COMPUTE`. It replies with the
HTTP status, the content type, and the body in base64:

    {"status": 200, "kind": "application/json", "body": "e30="}
"""

from __future__ import annotations

import base64
from collections.abc import Mapping
from typing import Any, TypedDict

from atoll.bus import Body
from atoll.sql.transaction import SYSTEM
from net.facade import Net
from net.service.addresses import port_at
from net.service.ip import parse_address

COMPUTE = "compute.metadata"
DEADLINE_S = 8.0
_UNKNOWN = b"No port has this address.\n"


class MetadataRequest(TypedDict):
    """A guest's HTTP request to the metadata service.

    Attributes:
        port: the id of the port that sent it. The compute service looks up the server; the port's
            `device_id` proves nothing, since tenants can write it.
        target: the path and query, as sent.
        headers: only the `x-` headers, with lower-case names.
        body: base64-encoded.
    """

    port: str
    project: str
    address: str
    method: str
    target: str
    headers: Mapping[str, str]
    body: str


async def forward_request(net: Net, message: Mapping[str, Any]) -> Body:
    """Forward a guest's request, as relayed by an agent, and return the response."""
    address = str(message["address"])
    port = await net.read(SYSTEM, port_at, str(message["network"]), parse_address(address))
    if port is None:
        body = base64.b64encode(_UNKNOWN).decode()
        return {"status": 404, "kind": "text/plain", "body": body}
    request = MetadataRequest(
        port=port["id"],
        project=port["project_id"],
        address=address,
        method=str(message["method"]),
        target=str(message["target"]),
        headers={str(name): str(value) for name, value in message["headers"].items()},
        body=str(message["body"]),
    )
    return await net.bus.call(COMPUTE, request, deadline_s=DEADLINE_S)
