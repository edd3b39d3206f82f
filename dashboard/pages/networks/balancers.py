"""Load balancers: one address whose connections are shared among servers."""

from __future__ import annotations

from typing import Final

from starlette.responses import Response

from dashboard.confirmations import Deletion
from dashboard.formatting import State, called, names, words
from dashboard.page_context import PageContext, Thing, View
from dashboard.pages.networks.addresses import get_address
from dashboard.pages.networks.networks import find_networks, own, server_ports
from dashboard.routing import page

SERVICE: Final = "load-balancer"
BALANCERS: Final = (SERVICE, "loadbalancers")
CHECK: Final = {"type": "TCP", "delay": 5, "timeout": 3, "max_retries": 2}
"""How a new balancer finds out which of its servers answer."""
_HEALTH: Final = {
    "ONLINE": State("ok", "Working"),
    "DEGRADED": State("warn", "Not all servers answer"),
    "ERROR": State("bad", "No answer"),
    "NO_MONITOR": State("off", "Not checked"),
    "OFFLINE": State("off", "Not in use"),
}
_DELETE: Final = Deletion(
    "balancer",
    BALANCERS,
    "Its connections end. Its servers and its public address stay. This can't be undone.",
    query={"cascade": "true"},
)


def health(part: Thing) -> State:
    """Return the state of a balancer, or of a server behind it."""
    if part.get("fault") or part["provisioning_status"] == "ERROR":
        return State("bad", "Failed")
    if part["provisioning_status"].startswith("PENDING"):
        return State("busy", "Being set up")
    status = part["operating_status"]
    return _HEALTH.get(status) or State("warn", words(status))


async def _public(visit: PageContext) -> dict[str, str]:
    """Return the project's public addresses by the ports that they lead to."""
    return {one["port_id"]: one["floating_ip_address"] for one in await own(visit, "floatingips")}


async def list_balancers(visit: PageContext) -> View:
    """Show the project's load balancers."""
    found = await visit.all(*BALANCERS, project_id=visit.session.project_id)
    networks = await find_networks(visit)
    return View(
        "networks/balancers.html",
        balancers=sorted(found, key=called),
        check=CHECK,
        health=health,
        networks=names(one for one in networks if one["ranges"] and not one["router:external"]),
        public=await _public(visit),
    )


async def _create(visit: PageContext) -> Response:
    """Create a balancer with a listener, its pool and a health monitor, in one request."""
    both = {"name": visit.text("name"), "protocol": visit.text("protocol")}
    pool = {**both, "lb_algorithm": "ROUND_ROBIN", "healthmonitor": CHECK}
    listener = {**both, "protocol_port": visit.number("port", 1, 65_535), "default_pool": pool}
    new = {"name": both["name"], "vip_network_id": visit.text("network"), "listeners": [listener]}
    made = await visit.ask("POST", *BALANCERS, body={"loadbalancer": new})
    return visit.go("networks", "balancers", made["loadbalancer"]["id"], done="Balancer created")


async def show_balancer(visit: PageContext) -> View:
    """Show where a balancer listens, and which of its servers answer."""
    balancer = await visit.one(*BALANCERS, visit.path["balancer_id"])
    pools = await visit.all(SERVICE, "pools", loadbalancer_id=balancer["id"])
    return View(
        "networks/balancer.html",
        balancer=balancer,
        health=health,
        listeners=await visit.all(SERVICE, "listeners", loadbalancer_id=balancer["id"]),
        outside=names(await visit.all("network", "networks", **{"router:external": "true"})),
        pools=[
            {**one, "members": await visit.all(SERVICE, "pools", one["id"], "members")}
            for one in pools
        ],
        public=(await _public(visit)).get(balancer["vip_port_id"]),
        servers={
            one["fixed_ips"][0]["ip_address"]: one["name"] for one in await server_ports(visit)
        },
    )


async def _add(visit: PageContext) -> str:
    member = {"address": visit.text("address"), "protocol_port": visit.number("port", 1, 65_535)}
    await visit.ask(
        "POST", SERVICE, "pools", visit.text("pool"), "members", body={"member": member}
    )
    return "Server added"


async def _remove(visit: PageContext) -> str:
    await visit.ask("DELETE", SERVICE, "pools", visit.text("pool"), "members", visit.text("member"))
    return "Server removed"


ROUTES = (
    *page("/networks/balancers", list_balancers, create=_create, delete=_DELETE),
    *page(
        "/networks/balancers/{balancer_id}",
        show_balancer,
        create=_add,
        remove=_remove,
        address=get_address,
    ),
)
