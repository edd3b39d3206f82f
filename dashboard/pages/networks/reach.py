"""The map of a project's networks: can one thing on it reach another, and if not, why."""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Mapping
from functools import partial
from typing import Final

from atoll.web import HttpError
from dashboard.formatting import names
from dashboard.page_context import PageContext, Thing, View, whole_number
from dashboard.pages.networks.networks import find_networks, find_ways, own, server_ports
from dashboard.pages.networks.rules import SERVICES
from dashboard.routing import page

INTERNET: Final = "internet"
STRANGER: Final = "198.51.100.1"
"""Stands for anybody on the internet (RFC 5737). The answer is computed; nothing is sent."""
_WORDS: Final = {
    f"from {STRANGER}": "from anywhere",
    STRANGER: "the internet",
    "Router router ": "The router ",
    "an ingress rule for": "a rule that lets in",
    "an egress rule for": "a rule that lets out",
    "floating IP": "public address",
    "security group": "group",
    "the port a": "the server a",
}


async def show_map(visit: PageContext) -> View:
    """Show routers, networks and servers, and whether the two picked ones can talk."""
    ports, ways, answer = await server_ports(visit), await find_ways(visit), None
    behind: dict[str, list[Thing]] = defaultdict(list)
    for one in await find_networks(visit):
        if not one["router:external"]:
            behind[ways.get(one["id"], "")].append(one)
    if visit.query.get("from") and visit.query.get("to"):
        try:
            answer = await _check(visit)
        except HttpError as error:
            visit.complaints.append(str(error))
    return View(
        "networks/map.html",
        answer=answer,
        behind=behind,
        ends={INTERNET: "Internet", **names(ports)},
        known=SERVICES,
        ports=ports,
        reword=partial(_reword, names(ports)),
        routers={one["id"]: one for one in await own(visit, "routers")},
    )


async def _check(visit: PageContext) -> Thing:
    ends = (visit.query.get(one, "") for one in ("from", "to"))
    source, destination = (
        {"ip_address": STRANGER} if one == INTERNET else {"port_id": one} for one in ends
    )
    protocol = visit.query.get("protocol", "tcp")
    asked: dict[str, object] = {"source": source, "destination": destination, "protocol": protocol}
    if protocol != "icmp":
        asked["port"] = whole_number(visit.query.get("port", "22"), 1, 65_535)
    found = await visit.ask("POST", "network", "reachability", body={"reachability": asked})
    # A rule for the stranger alone would let nobody else in.
    answer: Thing = json.loads(json.dumps(found).replace(f"{STRANGER}/32", "0.0.0.0/0"))[
        "reachability"
    ]
    return answer


def _reword(ports: Mapping[str, str], sentence: str) -> str:
    """Return a sentence of the network service in the words of these pages."""
    for theirs, ours in _WORDS.items():
        sentence = sentence.replace(theirs, ours)
    return re.sub(r"[Pp]ort ([0-9a-f-]{36})", lambda found: ports.get(found[1], found[0]), sentence)


async def _mend(visit: PageContext) -> str:
    """Do what the network service suggests, if it still is what the user read."""
    remedy = (await _check(visit))["remedy"]
    if not remedy or not remedy.get("request") or remedy["description"] != visit.text("remedy"):
        raise HttpError(409, "The network has changed meanwhile. Look at the new answer.")
    request = remedy["request"]
    await visit.ask(
        request["method"], "network", *request["path"].split("/")[2:], body=request["body"]
    )
    return "Change made"


ROUTES = page("/networks", show_map, mend=_mend)
