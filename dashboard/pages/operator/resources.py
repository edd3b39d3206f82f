"""The servers, volumes and networks of all projects, one page of the API at a time."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from atoll.client.drain import move_action
from atoll.web import HttpError
from dashboard.formatting import SERVER_STATES, called, count, names
from dashboard.page_context import PageContext, Resource, View
from dashboard.pages.servers.listing import POWER_ACTIONS
from dashboard.routing import page
from dashboard.urls import address

ROWS: Final = 50
HOST: Final = "OS-EXT-SRV-ATTR:host"
_ID: Final = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_IPV4: Final = re.compile(r"[0-9]{1,3}(\.[0-9]{1,3}){3}")
_VERSION: Final = {"openstack-api-version": "compute 2.56"}
"""From this microversion on, a cold migration can name its destination."""


async def _page_of(
    context: PageContext, service: str, /, *path: str, **filters: str | Sequence[str]
) -> list[Resource]:
    """Return the page of a listing that the URL names. Empty filters are omitted."""
    query = {
        **filters,
        "limit": str(ROWS),
        "marker": context.query.get("after", ""),
        "project_id": context.query.get("project", ""),
    }
    return await context.all(service, *path, **{name: one for name, one in query.items() if one})


async def _view(context: PageContext, kind: str, rows: Sequence[Resource], **more: object) -> View:
    is_full = len(rows) == ROWS
    return View(
        f"operator/{kind}.html",
        rows=rows,
        next=is_full and address(**{**context.query, "done": "", "after": rows[-1]["id"]}),
        hosts=await find_hosts(context),
        projects=names(await context.all("identity", "projects")),
        **more,
    )


def _search(context: PageContext) -> str:
    return context.query.get("q", "").strip()


async def find_hosts(context: PageContext) -> dict[str, Resource]:
    """Return the compute hosts' services by host name."""
    services = await context.all("compute", "os-services")
    return {one["host"]: one for one in sorted(services, key=lambda one: str(one["host"]))}


async def list_all_servers(context: PageContext) -> View:
    """Show the servers of all projects, ordered by host."""
    text, state = _search(context), context.query.get("state", "")
    if _ID.fullmatch(text):
        search = {"uuid": text}
    elif _IPV4.fullmatch(text):
        search = {"ip": f"^{re.escape(text)}$"}
    else:
        search = {"name": re.escape(text)}
    servers = await _page_of(
        context,
        *("compute", "servers", "detail"),
        all_tenants="1",
        host=context.query.get("host", ""),
        sort_dir=("asc", "asc"),
        sort_key=("host", "display_name"),
        status=state if state in SERVER_STATES else "",
        **search,
    )
    return await _view(context, "servers", servers, states=SERVER_STATES)


async def _move(context: PageContext) -> str:
    """Migrate or evacuate the selected servers."""
    is_migration, ids = context.text("do") == "migrate", context.form.getlist("server")
    if len(ids) > ROWS:
        raise HttpError(400, f"Select at most {ROWS} servers, or drain their host.")

    async def move(server_id: str) -> None:
        path = "compute", "servers", server_id
        server = await context.get_one(*path)
        action = move_action(server["status"], is_host_up=is_migration)
        body = {action: {"host": context.text("host") or None}}
        try:
            await context.call("POST", *path, "action", body=body, headers=_VERSION)
        except HttpError as error:
            raise HttpError(error.status, f"{called(server)}: {error}") from error

    await context.for_each(ids, move)
    verb = "Migrating" if is_migration else "Evacuating"
    return f"{verb} {count(len(ids), 'server')}" if ids else ""


async def _page_among(
    context: PageContext,
    ids: set[str] | None,
    name_filter: str,
    service: str,
    *path: str,
    **filters: str,
) -> list[Resource]:
    """Return a page of the search's results by name, limited to these ids unless they are None."""
    text = _search(context)
    if _ID.fullmatch(text):
        ids, text = {text} if ids is None else ids & {text}, ""
    if ids is not None and not ids:
        return []
    search = {"id": sorted(ids or ()), name_filter: text}
    return await _page_of(context, service, *path, sort="name:asc", **filters, **search)


async def list_all_volumes(context: PageContext) -> View:
    """Show the volumes of all projects, or those attached to one host's servers."""
    await context.all("volume", "os-services")  # Cinder would ignore a member's `all_tenants`
    ids = None
    if host := context.query.get("host"):
        servers = await context.all("compute", "servers", "detail", all_tenants="1", host=host)
        ids = {at["id"] for one in servers for at in one["os-extended-volumes:volumes_attached"]}
    path = "volume", "volumes", "detail"
    volumes = await _page_among(context, ids, "name~", *path, all_tenants="1")
    return await _view(context, "volumes", volumes)


async def list_all_networks(context: PageContext) -> View:
    """Show the networks of all projects, or those with a port on one host, with their subnets."""
    await context.all("network", "agents", limit="1")  # refuses those who would see only a part
    used = None
    if host := context.query.get("host"):
        ports = await context.all("network", "ports", **{"binding:host_id": host})
        used = {one["network_id"] for one in ports}
    networks = await _page_among(context, used, "name__icontains", "network", "networks")
    ids = [one["id"] for one in networks]
    subnets = await context.all("network", "subnets", network_id=ids) if ids else []
    return await _view(context, "networks", networks, subnets=subnets)


ROUTES = (
    *page(
        "/operator/resources",
        list_all_servers,
        migrate=_move,
        evacuate=_move,
        keep=POWER_ACTIONS["keep"],
    ),
    *page("/operator/resources/volumes", list_all_volumes),
    *page("/operator/resources/networks", list_all_networks),
)
