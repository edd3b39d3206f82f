"""The floating IP page."""

from __future__ import annotations

from ipaddress import ip_address
from typing import Final

from atoll.web import HttpError
from dashboard.confirmations import Deletion
from dashboard.formatting import called, names
from dashboard.page_context import PageContext, Resource, View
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


async def unused_addresses(context: PageContext) -> list[Resource]:
    """Return the project's floating IPs that lead nowhere."""
    addresses = await own(context, "floatingips")
    return [one for one in addresses if not (one["port_id"] or one.get("port_forwardings"))]


async def assign_address(context: PageContext, choice: str, port_id: str) -> str:
    """Associate a floating IP with a port, and return the address.

    Args:
        choice: the id of an unused floating IP, or of the external network of a new one.
    """
    owned = await own(context, "floatingips", id=choice) if choice else []
    if not owned:
        new = {"floating_network_id": choice, "port_id": port_id}
        answer = await context.call("POST", *ADDRESSES, body={"floatingip": new})
    elif owned[0]["port_id"]:
        raise HttpError(409, f"{called(owned[0])} is in use by now. Choose another address.")
    else:
        unchanged = {"if-match": f"revision_number={owned[0]['revision_number']}"}
        body = {"floatingip": {"port_id": port_id}}
        answer = await context.call("PUT", *ADDRESSES, choice, body=body, headers=unchanged)
    return str(answer["floatingip"]["floating_ip_address"])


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
