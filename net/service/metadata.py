"""Whom a question for metadata is from; the compute service knows what to say.

It is asked on the bus, at `COMPUTE`, with what `Question` has, and answers with a status, the kind
of its body, and the body in base64:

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
_UNKNOWN = b"Nobody is known at this address.\n"


class Question(TypedDict):
    """What a guest asks.

    Attributes:
        port: by which it asks. The compute service knows which server has it; the port's
            `device_id` proves nothing, since tenants can write it.
        method: of HTTP.
        target: path and query, as they were sent.
        headers: those that begin with `x-`, in lower case.
        body: in base64.
    """

    port: str
    project: str
    address: str
    method: str
    target: str
    headers: Mapping[str, str]
    body: str


async def forward_request(net: Net, asked: Mapping[str, Any]) -> Body:
    """Return the answer to a guest."""
    address = str(asked["address"])
    port = await net.read(SYSTEM, port_at, str(asked["network"]), parse_address(address))
    if port is None:
        body = base64.b64encode(_UNKNOWN).decode()
        return {"status": 404, "kind": "text/plain", "body": body}
    question = Question(
        port=port["id"],
        project=port["project_id"],
        address=address,
        method=str(asked["method"]),
        target=str(asked["target"]),
        headers={str(name): str(value) for name, value in asked["headers"].items()},
        body=str(asked["body"]),
    )
    return await net.bus.call(COMPUTE, question, deadline_s=DEADLINE_S)
