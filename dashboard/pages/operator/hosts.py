"""The hosts that run servers, their agents, and the services of the catalogue."""

from __future__ import annotations

from dashboard.page_context import PageContext, View, optional
from dashboard.routing import page


async def show_hosts(visit: PageContext) -> View:
    """Show how full each host is, and which agents and processes work."""
    known = await visit.all("identity", "services")
    agents = [
        {
            **one,
            "service": service,
            "is_up": one["state"] == "up",
            "is_on": one["status"] == "enabled",
        }
        for service in ("compute", "volume")
        for one in await visit.all(service, "os-services")
    ] + [
        {**one, "service": "network", "is_up": one["alive"], "is_on": one["admin_state_up"]}
        for one in await visit.all("network", "agents")
    ]
    return View(
        "operator/hosts.html",
        agents=agents,
        fleet=await optional(visit.one("admin", "fleet")),
        hosts=await visit.all("compute", "os-hypervisors", "detail"),
        known=known,
        endpoints=await visit.all("identity", "endpoints", interface="public"),
    )


async def _switch(visit: PageContext) -> str:
    body, verb = {name: visit.text(name) for name in ("host", "binary")}, visit.text("do")
    await visit.ask("PUT", visit.text("service"), "os-services", verb, body=body)
    return f"{verb.capitalize()}d"


ROUTES = page("/operator/hosts", show_hosts, enable=_switch, disable=_switch)
