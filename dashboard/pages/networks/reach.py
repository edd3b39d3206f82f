"""The network map, which checks whether one endpoint can reach another and explains why not."""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Mapping
from functools import partial
from typing import Final

from atoll.web import HttpError
from dashboard.formatting import names
from dashboard.page_context import PageContext, Resource, View, whole_number
from dashboard.pages.networks.networks import find_networks, find_routers, own, server_ports
from dashboard.pages.networks.rules import SERVICES
from dashboard.routing import page

INTERNET: Final = "internet"
INTERNET_ADDRESS: Final = "198.51.100.1"
"""A documentation address (RFC 5737) that stands for the internet; no packet is sent to it."""
_WORDS: Final = {
    f"from {INTERNET_ADDRESS}": "from anywhere",
    INTERNET_ADDRESS: "the internet",
    "Router router ": "The router ",
    "the port a": "the server a",
}


async def show_map(context: PageContext) -> View:
    """Show routers, networks and servers, and whether the two selected endpoints can connect."""
    ports, ways, answer = await server_ports(context), await find_routers(context), None
    behind: dict[str, list[Resource]] = defaultdict(list)
    for one in await find_networks(context):
        if not one["router:external"]:
            behind[ways.get(one["id"], "")].append(one)
    if context.query.get("from") and context.query.get("to"):
        try:
            answer = await _check(context)
        except HttpError as error:
            context.errors.append(str(error))
    return View(
        "networks/map.html",
        answer=answer,
        behind=behind,
        ends={INTERNET: "Internet", **names(ports)},
        known=SERVICES,
        ports=ports,
        reword=partial(_reword, names(ports)),
        routers={one["id"]: one for one in await own(context, "routers")},
    )


async def _check(context: PageContext) -> Resource:
    ends = (context.query.get(one, "") for one in ("from", "to"))
    source, destination = (
        {"ip_address": INTERNET_ADDRESS} if one == INTERNET else {"port_id": one} for one in ends
    )
    protocol = context.query.get("protocol", "tcp")
    check: dict[str, object] = {"source": source, "destination": destination, "protocol": protocol}
    if protocol != "icmp":
        check["port"] = whole_number(context.query.get("port", "22"), 1, 65_535)
    body = await context.call("POST", "network", "reachability", body={"reachability": check})
    # The suggested rule must allow any source, not just the placeholder address.
    answer: Resource = json.loads(json.dumps(body).replace(f"{INTERNET_ADDRESS}/32", "0.0.0.0/0"))[
        "reachability"
    ]
    return answer


def _reword(ports: Mapping[str, str], sentence: str) -> str:
    """Replace port ids and the placeholder address in a message with the names on the map."""
    for theirs, ours in _WORDS.items():
        sentence = sentence.replace(theirs, ours)
    return re.sub(r"[Pp]ort ([0-9a-f-]{36})", lambda match: ports.get(match[1], match[0]), sentence)


async def _apply_fix(context: PageContext) -> str:
    """Apply the suggested fix, unless it differs from the one that the user saw."""
    remedy = (await _check(context))["remedy"]
    if not remedy or not remedy.get("request") or remedy["description"] != context.text("remedy"):
        raise HttpError(409, "The network has changed since the check. Review the new result.")
    request = remedy["request"]
    await context.call(
        request["method"], "network", *request["path"].split("/")[2:], body=request["body"]
    )
    return "Change applied"


ROUTES = page("/networks", show_map, mend=_apply_fix)
