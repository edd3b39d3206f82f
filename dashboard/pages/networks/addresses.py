"""The public addresses by which servers are reached, which OpenStack calls floating IPs."""

from __future__ import annotations

from ipaddress import ip_address
from typing import Final

from dashboard.confirmations import Deletion
from dashboard.formatting import called, names
from dashboard.page_context import PageContext, View
from dashboard.pages.networks.networks import own, server_ports
from dashboard.routing import page

ADDRESSES: Final = ("network", "floatingips")
_DELETE: Final = Deletion(
    "address", ADDRESSES, "Somebody else may get it. Servers that it leads to stay."
)


async def list_addresses(visit: PageContext) -> View:
    """Show the project's public addresses."""
    found = await own(visit, "floatingips")
    return View(
        "networks/addresses.html",
        addresses=sorted(found, key=lambda one: int(ip_address(one["floating_ip_address"]))),
        balancers={
            one["vip_port_id"]: called(one)
            for one in await visit.all("load-balancer", "loadbalancers")
        },
        outside=names(await visit.all("network", "networks", **{"router:external": "true"})),
        ports=names(await server_ports(visit)),
    )


async def get_address(visit: PageContext) -> str:
    """Get a public address that leads to the port of a form."""
    new = {"floating_network_id": visit.text("outside"), "port_id": visit.text("port") or None}
    made = await visit.ask("POST", *ADDRESSES, body={"floatingip": new})
    return f"{made['floatingip']['floating_ip_address']} is yours"


async def _lead(visit: PageContext) -> str:
    body = {"floatingip": {"port_id": visit.text("port") or None}}
    await visit.each(
        visit.typed.getlist("address"), lambda one: visit.ask("PUT", *ADDRESSES, one, body=body)
    )
    return "Address changed"


ROUTES = page("/networks/addresses", list_addresses, create=get_address, lead=_lead, delete=_DELETE)
