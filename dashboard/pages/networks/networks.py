"""The networks of a project, and its routers."""

from __future__ import annotations

from collections import Counter, defaultdict
from typing import Final

from atoll.web import HttpError
from dashboard.confirmations import Deletion, question
from dashboard.formatting import called, count, names, words
from dashboard.page_context import PageContext, Thing, View, undoing
from dashboard.routing import page

INTERFACE: Final = "network:router_interface"
_DELETE_ROUTERS: Final = Deletion(
    "router", ("network", "routers"), "Its networks have to be deleted first."
)


async def find_networks(visit: PageContext) -> list[Thing]:
    """Return the networks that the project has or may use, each with its subnets' `ranges`."""
    ranges: dict[str, list[str]] = defaultdict(list)
    for one in await visit.all("network", "subnets"):
        ranges[one["network_id"]].append(one["cidr"])
    return [
        {**one, "ranges": ranges[one["id"]]}
        for one in sorted(await visit.all("network", "networks"), key=called)
        # Administrators are shown those of all projects.
        if one["project_id"] == visit.session.project_id or one["shared"] or one["router:external"]
    ]


async def own(visit: PageContext, kind: str, **query: str) -> list[Thing]:
    """Return the project's own things of a kind."""
    return await visit.all("network", kind, project_id=visit.session.project_id, **query)


async def server_ports(visit: PageContext) -> list[Thing]:
    """Return the ports of servers, each called as its server, and by its address if it has more."""
    servers = names(await visit.all("compute", "servers"))
    ports = [
        one for one in await own(visit, "ports") if one["device_id"] in servers and one["fixed_ips"]
    ]
    numbers = Counter(servers[one["device_id"]] for one in ports)

    def named(port: Thing) -> Thing:
        name, at = servers[port["device_id"]], port["fixed_ips"][0]["ip_address"]
        return {**port, "name": name if numbers[name] == 1 else f"{name}, {at}"}

    return sorted(map(named, ports), key=called)


async def find_ways(visit: PageContext) -> dict[str, str]:
    """Return the id of the router of each network that has one."""
    ports = await visit.all("network", "ports", device_owner=INTERFACE)
    return {one["network_id"]: one["device_id"] for one in ports}


async def list_networks(visit: PageContext) -> View:
    """Show the networks of the project, and those that lead outside."""
    networks = await find_networks(visit)
    taken = {cidr for one in networks for cidr in one["ranges"]}
    free = (cidr for number in range(1, 256) if (cidr := f"10.{number}.0.0/24") not in taken)
    return View(
        "networks/list.html",
        free=next(free, ""),
        networks=networks,
        routers=names(await own(visit, "routers")),
        servers=Counter(one["network_id"] for one in await server_ports(visit)),
        ways=await find_ways(visit),
    )


async def _create(visit: PageContext) -> str:
    """Create a network with its range, and join it to a router; or none of it."""
    name, cidr = visit.text("name"), visit.text("range").strip()
    made = await visit.ask("POST", "network", "networks", body={"network": {"name": name}})
    network_id = made["network"]["id"]
    async with undoing(lambda: _cascade(visit, network_id)):
        subnet = {
            "name": name,
            "network_id": network_id,
            "cidr": cidr,
            "ip_version": 6 if ":" in cidr else 4,
        }
        made = await visit.ask("POST", "network", "subnets", body={"subnet": subnet})
        if router := visit.text("router"):
            body = {"subnet_id": made["subnet"]["id"]}
            await visit.ask("PUT", "network", "routers", router, "add_router_interface", body=body)
    return "Network created"


async def _create_router(visit: PageContext) -> str:
    router: dict[str, object] = {"name": visit.text("name")}
    if outside := visit.text("outside"):
        router["external_gateway_info"] = {"network_id": outside}
    await visit.ask("POST", "network", "routers", body={"router": router})
    return "Router created"


async def _cascade(visit: PageContext, network_id: str) -> None:
    await visit.ask("DELETE", "network", "networks", network_id, query={"cascade": "true"})


async def _delete(visit: PageContext) -> View | str:
    ids = visit.typed.getlist("network")
    if visit.text("sure") or not ids:
        await visit.each(ids, lambda one: _cascade(visit, one))
        return "Deleted" if ids else ""
    found = [called(await visit.one("network", "networks", one)) for one in ids]
    going: Counter[str] = Counter()
    for network_id, name in zip(ids, found, strict=True):
        for one in await visit.all("network", "networks", network_id, "dependents"):
            if one["action"] == "blocks":
                raise HttpError(409, f"{name} can't be deleted yet. {one['reason']}")
            going[words(one["type"]).lower()] += 1
    told = ", ".join(count(number, kind) for kind, number in going.items()) or "nothing"
    return question(found, "network", f"Deleted or detached with it: {told}. This can't be undone.")


ROUTES = page(
    "/networks/list",
    list_networks,
    create=_create,
    delete=_delete,
    router=_create_router,
    delete_router=_DELETE_ROUTERS,
)
