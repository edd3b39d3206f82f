"""The `reachability` extension, which only Atoll has."""

from __future__ import annotations

from typing import Literal

from atoll.web import Call, ResponseBody, Route, caller_of
from net.api.bodies import Body, OptionalId
from net.facade import Net
from net.protocol.values import PortNumber
from net.service.reachability import check


class End(Body):
    """A source or destination: a port, an IP address, or both."""

    port_id: OptionalId = None
    ip_address: str | None = None


class Question(Body):
    """The connection to check."""

    source: End
    destination: End
    protocol: Literal["icmp", "tcp", "udp"] = "icmp"
    port: PortNumber | None = None


class QuestionBody(Body):
    """A request for a reachability check."""

    reachability: Question


async def check_reachability(net: Net, call: Call[QuestionBody]) -> ResponseBody:
    """Check whether a packet and its reply arrive; if not, show the obstacle and a remedy."""
    return {
        "reachability": await check.run(net, caller_of(call), call.body.reachability.model_dump())
    }


ROUTE = Route(
    "POST",
    "/v2.0/reachability",
    check_reachability,
    "network:check_reachability",
    body=QuestionBody,
    is_change=False,
)
