"""The floating IP page."""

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
    "address",
    ADDRESSES,
    "The address may be allocated to another project. The associated server is not deleted.",
    noun="floating IP",
)


async def list_addresses(context: PageContext) -> View:
    """Show the project's floating IPs."""
    addresses = await own(context, "floatingips")
    return View(
        "networks/addresses.html",
        addresses=sorted(addresses, key=lambda one: int(ip_address(one["floating_ip_address"]))),
        balancers={
            one["vip_port_id"]: called(one)
            for one in await context.all("load-balancer", "loadbalancers")
        },
        outside=names(await context.all("network", "networks", **{"router:external": "true"})),
        ports=names(await server_ports(context)),
    )


async def allocate_floating_ip(context: PageContext) -> str:
    """Allocate a floating IP and associate it with the form's port, if any."""
    new = {"floating_network_id": context.text("outside"), "port_id": context.text("port") or None}
    created = await context.call("POST", *ADDRESSES, body={"floatingip": new})
    return f"Allocated {created['floatingip']['floating_ip_address']}"


async def _associate(context: PageContext) -> str:
    body = {"floatingip": {"port_id": context.text("port") or None}}
    await context.for_each(
        context.form.getlist("address"), lambda one: context.call("PUT", *ADDRESSES, one, body=body)
    )
    return "Association changed"


ROUTES = page(
    "/networks/addresses",
    list_addresses,
    create=allocate_floating_ip,
    lead=_associate,
    delete=_DELETE,
)
