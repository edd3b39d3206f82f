"""The page that lists a project's networks and routers."""

from __future__ import annotations

from collections import Counter, defaultdict
from typing import Final

from atoll.web import HttpError
from dashboard.confirmations import Deletion, confirm
from dashboard.formatting import called, count, names, words
from dashboard.page_context import PageContext, Resource, View
from dashboard.rollback import undoing
from dashboard.routing import page

INTERFACE: Final = "network:router_interface"
_DELETE_ROUTERS: Final = Deletion(
    "router", ("network", "routers"), "Delete the networks attached to it first."
)


async def find_networks(context: PageContext) -> list[Resource]:
    """Return the networks that the project can use, each with its subnets' CIDRs as `ranges`."""
    ranges: dict[str, list[str]] = defaultdict(list)
    for one in await context.all("network", "subnets"):
        ranges[one["network_id"]].append(one["cidr"])
    return [
        {**one, "ranges": ranges[one["id"]]}
        for one in sorted(await context.all("network", "networks"), key=called)
        # Neutron lists all projects' networks for administrators.
        if one["project_id"] == context.session.project_id
        or one["shared"]
        or one["router:external"]
    ]


async def own(context: PageContext, kind: str, **query: str) -> list[Resource]:
    """List the project's own resources in a Neutron collection."""
    return await context.all("network", kind, project_id=context.session.project_id, **query)


async def server_ports(context: PageContext) -> list[Resource]:
    """Return the servers' ports, named after their server, with the IP address if ambiguous."""
    servers = names(await context.all("compute", "servers"))
    ports = [
        one
        for one in await own(context, "ports")
        if one["device_id"] in servers and one["fixed_ips"]
    ]
    numbers = Counter(servers[one["device_id"]] for one in ports)

    def named(port: Resource) -> Resource:
        name, at = servers[port["device_id"]], port["fixed_ips"][0]["ip_address"]
        return {**port, "name": name if numbers[name] == 1 else f"{name}, {at}"}

    return sorted(map(named, ports), key=called)


async def find_routers(context: PageContext) -> dict[str, str]:
    """Return the router id of each network that is attached to a router."""
    ports = await context.all("network", "ports", device_owner=INTERFACE)
    return {one["network_id"]: one["device_id"] for one in ports}


async def list_networks(context: PageContext) -> View:
    """Show the project's networks and the external networks."""
    networks = await find_networks(context)
    taken = {cidr for one in networks for cidr in one["ranges"]}
    free = (cidr for number in range(1, 256) if (cidr := f"10.{number}.0.0/24") not in taken)
    return View(
        "networks/list.html",
        free=next(free, ""),
        networks=networks,
        routers=names(await own(context, "routers")),
        servers=Counter(one["network_id"] for one in await server_ports(context)),
        ways=await find_routers(context),
    )


async def _create(context: PageContext) -> str:
    """Create a network and a subnet and attach it to a router; roll back on failure."""
    name, cidr = context.text("name"), context.text("range").strip()
    created = await context.call("POST", "network", "networks", body={"network": {"name": name}})
    network_id = created["network"]["id"]
    async with undoing(lambda: _cascade(context, network_id)):
        subnet = {
            "name": name,
            "network_id": network_id,
            "cidr": cidr,
            "ip_version": 6 if ":" in cidr else 4,
        }
        created = await context.call("POST", "network", "subnets", body={"subnet": subnet})
        if router := context.text("router"):
            body = {"subnet_id": created["subnet"]["id"]}
            await context.call(
                "PUT", "network", "routers", router, "add_router_interface", body=body
            )
    return "Network created"


async def _create_router(context: PageContext) -> str:
    router: dict[str, object] = {"name": context.text("name")}
    if outside := context.text("outside"):
        router["external_gateway_info"] = {"network_id": outside}
    await context.call("POST", "network", "routers", body={"router": router})
    return "Router created"


async def _cascade(context: PageContext, network_id: str) -> None:
    await context.call("DELETE", "network", "networks", network_id, query={"cascade": "true"})


async def _delete(context: PageContext) -> View | str:
    ids = context.form.getlist("network")
    if context.text("sure") or not ids:
        await context.for_each(ids, lambda one: _cascade(context, one))
        return "Deleted" if ids else ""
    labels = [called(await context.get_one("network", "networks", one)) for one in ids]
    dependents: Counter[str] = Counter()
    for network_id, name in zip(ids, labels, strict=True):
        for one in await context.all("network", "networks", network_id, "dependents"):
            if one["action"] == "blocks":
                raise HttpError(409, f"{name} can't be deleted yet. {one['reason']}")
            dependents[words(one["type"]).lower().replace("floating ip", "floating IP")] += 1
    summary = ", ".join(count(number, kind) for kind, number in dependents.items()) or "nothing"
    return confirm(
        labels, "network", f"Deleted or detached with it: {summary}. This can't be undone."
    )


ROUTES = page(
    "/networks/list",
    list_networks,
    create=_create,
    delete=_delete,
    router=_create_router,
    delete_router=_DELETE_ROUTERS,
)
