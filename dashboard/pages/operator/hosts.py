"""The pages of compute hosts, agents and catalog services."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from atoll.client.drain import move_server
from atoll.errors import OperatorError
from atoll.web import HttpError
from dashboard.alerts import find_agents
from dashboard.confirmations import confirm
from dashboard.formatting import called
from dashboard.page_context import PageContext, Resource, View, optional
from dashboard.pages.operator.resources import ROWS, find_hosts
from dashboard.routing import page
from dashboard.tasks import Task

DRAIN: Final = "drain"
"""The kind of the tasks that drain hosts."""


async def show_hosts(context: PageContext) -> View:
    """Show each host's allocated capacity and the state of agents and processes."""
    known = await context.all("identity", "services")
    return View(
        "operator/hosts.html",
        agents=await find_agents(context),
        fleet=await optional(context.get_one("admin", "fleet")),
        hosts=await context.all("compute", "os-hypervisors", "detail"),
        known=known,
        endpoints=await context.all("identity", "endpoints", interface="public"),
    )


async def _switch(context: PageContext) -> str:
    body, verb = {name: context.text(name) for name in ("host", "binary")}, context.text("do")
    await context.call("PUT", context.text("service"), "os-services", verb, body=body)
    return f"{verb.capitalize()}d"


async def _find_host(context: PageContext) -> Resource:
    name = context.path["host"]
    if not (host := (await find_hosts(context)).get(name)):
        raise HttpError(404, f"There is no compute host {name[:64]}.")
    return host


async def _servers_on(context: PageContext, *path: str, **query: str) -> list[Resource]:
    """Return the host's servers, including deleted ones that can still be restored."""
    query |= {"all_tenants": "1", "host": context.path["host"]}
    servers = await context.all("compute", "servers", *path, **query)
    return servers + await context.all("compute", "servers", *path, **query, status="SOFT_DELETED")


async def show_host(context: PageContext) -> View:
    """Show a compute host with its first servers, and the progress of draining it."""
    host = await _find_host(context)
    return View(
        "operator/host.html",
        host=host,
        drain=context.dashboard.tasks.get(DRAIN, host["host"]),
        rows_max=ROWS,
        servers=await _servers_on(context, "detail", limit=str(ROWS)),
    )


async def _drain(context: PageContext) -> View | str:
    host = await _find_host(context)
    if not context.text("sure"):
        how = (
            "Running servers are migrated live, and stopped ones cold."
            if host["state"] == "up"
            else "It is down, so they are evacuated: those that were running start again elsewhere."
        )
        text = f"The host is disabled, and its servers are moved one at a time. {how}"
        return confirm([host["host"]], "host", text, "Drain")
    body = {"host": host["host"], "disabled_reason": "drained"}
    await context.call("PUT", "compute", "os-services", "disable-log-reason", body=body)
    task = Task((DRAIN, host["host"]), context.session.user_id, host["host"])
    context.dashboard.tasks.start(task, partial(_move_all, context))
    return "Draining"


async def _move_all(context: PageContext, task: Task) -> None:
    async def request(method: str, path: str, body: object) -> Any:
        return await context.call(method, "compute", *path.split("/"), body=body)

    for server in await _servers_on(context):
        host = await _find_host(context)
        if host["status"] == "enabled":  # the operator has changed their mind
            return
        try:
            await move_server(request, server["id"], host["host"], is_host_up=host["state"] == "up")
        except (HttpError, OperatorError) as error:
            if not isinstance(error, HttpError) or error.status != 404:  # deleted meanwhile
                task.errors.append(f"{called(server)}: {error}")


ROUTES = (
    *page("/operator/hosts", show_hosts, enable=_switch, disable=_switch),
    *page("/operator/hosts/{host}", show_host, drain=_drain, enable=_switch),
)
