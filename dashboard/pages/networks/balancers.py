"""The load balancer pages."""

from __future__ import annotations

from typing import Final

from starlette.responses import Response

from dashboard.confirmations import Deletion
from dashboard.formatting import State, called, names, words
from dashboard.page_context import PageContext, Resource, View
from dashboard.pages.networks.addresses import allocate_floating_ip
from dashboard.pages.networks.networks import find_networks, own, server_ports
from dashboard.routing import page

SERVICE: Final = "load-balancer"
BALANCERS: Final = (SERVICE, "loadbalancers")
CHECK: Final = {"type": "TCP", "delay": 5, "timeout": 3, "max_retries": 2}
"""The health monitor of a new load balancer."""
_HEALTH: Final = {
    "ONLINE": State("ok", "Online"),
    "DEGRADED": State("warn", "Degraded"),
    "ERROR": State("bad", "Not responding"),
    "NO_MONITOR": State("off", "No monitor"),
    "OFFLINE": State("off", "Offline"),
}
_DELETE: Final = Deletion(
    "balancer",
    BALANCERS,
    "Open connections are closed. Its servers and floating IP are kept. This can't be undone.",
    noun="load balancer",
    query={"cascade": "true"},
)


def health(part: Resource) -> State:
    """Return the displayed state of a load balancer or a pool member."""
    if part.get("fault") or part["provisioning_status"] == "ERROR":
        return State("bad", "Failed")
    if part["provisioning_status"].startswith("PENDING"):
        return State("busy", "Provisioning")
    status = part["operating_status"]
    return _HEALTH.get(status) or State("warn", words(status))


async def _public(context: PageContext) -> dict[str, str]:
    """Return the project's floating IPs by the id of the associated port."""
    return {one["port_id"]: one["floating_ip_address"] for one in await own(context, "floatingips")}


async def list_balancers(context: PageContext) -> View:
    """Show the project's load balancers."""
    balancers = await context.all(*BALANCERS, project_id=context.session.project_id)
    networks = await find_networks(context)
    return View(
        "networks/balancers.html",
        balancers=sorted(balancers, key=called),
        check=CHECK,
        health=health,
        networks=names(one for one in networks if one["ranges"] and not one["router:external"]),
        public=await _public(context),
    )


async def _create(context: PageContext) -> Response:
    """Create a load balancer with a listener, a pool and a health monitor in one request."""
    both = {"name": context.text("name"), "protocol": context.text("protocol")}
    pool = {**both, "lb_algorithm": "ROUND_ROBIN", "healthmonitor": CHECK}
    listener = {**both, "protocol_port": context.number("port", 1, 65_535), "default_pool": pool}
    new = {"name": both["name"], "vip_network_id": context.text("network"), "listeners": [listener]}
    created = await context.call("POST", *BALANCERS, body={"loadbalancer": new})
    return context.redirect(
        "networks", "balancers", created["loadbalancer"]["id"], done="Load balancer created"
    )


async def show_balancer(context: PageContext) -> View:
    """Show a load balancer's listeners and the health of its members."""
    balancer = await context.get_one(*BALANCERS, context.path["balancer_id"])
    pools = await context.all(SERVICE, "pools", loadbalancer_id=balancer["id"])
    return View(
        "networks/balancer.html",
        balancer=balancer,
        health=health,
        listeners=await context.all(SERVICE, "listeners", loadbalancer_id=balancer["id"]),
        outside=names(await context.all("network", "networks", **{"router:external": "true"})),
        pools=[
            {**one, "members": await context.all(SERVICE, "pools", one["id"], "members")}
            for one in pools
        ],
        public=(await _public(context)).get(balancer["vip_port_id"]),
        servers={
            one["fixed_ips"][0]["ip_address"]: one["name"] for one in await server_ports(context)
        },
    )


async def _add(context: PageContext) -> str:
    member = {
        "address": context.text("address"),
        "protocol_port": context.number("port", 1, 65_535),
    }
    await context.call(
        "POST", SERVICE, "pools", context.text("pool"), "members", body={"member": member}
    )
    return "Member added"


async def _remove(context: PageContext) -> str:
    await context.call(
        "DELETE", SERVICE, "pools", context.text("pool"), "members", context.text("member")
    )
    return "Member removed"


ROUTES = (
    *page("/networks/balancers", list_balancers, create=_create, delete=_DELETE),
    *page(
        "/networks/balancers/{balancer_id}",
        show_balancer,
        create=_add,
        remove=_remove,
        address=allocate_floating_ip,
    ),
)
