"""Can A reach B? An extension of Atoll's own."""

from __future__ import annotations

from typing import Literal

from atoll.web import Call, ResponseBody, Route, caller_of
from net.api.bodies import Body, OptionalId
from net.facade import Net
from net.protocol.values import PortNumber
from net.service.reachability.question import ask


class End(Body):
    """A port, maybe with the address that it uses; or an address alone."""

    port_id: OptionalId = None
    ip_address: str | None = None


class Question(Body):
    """A connection that somebody would like to make."""

    source: End
    destination: End
    protocol: Literal["icmp", "tcp", "udp"] = "icmp"
    port: PortNumber | None = None


class QuestionBody(Body):
    """A request for a verdict."""

    reachability: Question


async def check_reachability(net: Net, call: Call[QuestionBody]) -> ResponseBody:
    """Tell whether a packet arrives and is answered, what stops it, and which change would help."""
    return {"reachability": await ask(net, caller_of(call), call.body.reachability.model_dump())}


ROUTE = Route(
    "POST",
    "/v2.0/reachability",
    check_reachability,
    "network:check_reachability",
    body=QuestionBody,
    is_change=False,
)
