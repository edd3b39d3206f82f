"""The page of compute hosts, agents and catalog services."""

from __future__ import annotations

from dashboard.page_context import PageContext, View, optional
from dashboard.routing import page


async def show_hosts(context: PageContext) -> View:
    """Show each host's allocated capacity and the state of agents and processes."""
    known = await context.all("identity", "services")
    agents = [
        {
            **one,
            "service": service,
            "is_up": one["state"] == "up",
            "is_on": one["status"] == "enabled",
        }
        for service in ("compute", "volume")
        for one in await context.all(service, "os-services")
    ] + [
        {**one, "service": "network", "is_up": one["alive"], "is_on": one["admin_state_up"]}
        for one in await context.all("network", "agents")
    ]
    return View(
        "operator/hosts.html",
        agents=agents,
        fleet=await optional(context.get_one("admin", "fleet")),
        hosts=await context.all("compute", "os-hypervisors", "detail"),
        known=known,
        endpoints=await context.all("identity", "endpoints", interface="public"),
    )


async def _switch(context: PageContext) -> str:
    body, verb = {name: context.text(name) for name in ("host", "binary")}, context.text("do")
    await context.call("PUT", context.text("service"), "os-services", verb, body=body)
    return f"{verb.capitalize()}d"


ROUTES = page("/operator/hosts", show_hosts, enable=_switch, disable=_switch)
