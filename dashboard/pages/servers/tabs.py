"""A server's tabs: summary, console, volumes, network, events and first boot."""

from __future__ import annotations

from typing import Any, Final

import trio
from starlette.responses import JSONResponse, Response

from atoll.web import HttpError
from compute.defaults.names import FIRST_KEY_PAIR
from dashboard.confirmations import confirm
from dashboard.formatting import called, names, plain
from dashboard.page_context import PageContext, Resource, View, optional
from dashboard.pages.networks.addresses import assign_address, unused_addresses
from dashboard.pages.networks.rules import lets_in
from dashboard.pages.servers.graphs import LIVE_RANGE, RANGES, find_graphs
from dashboard.pages.servers.listing import POWER_ACTIONS
from dashboard.responses import HEADERS
from dashboard.rollback import undoing
from dashboard.routing import page, route

SERVER: Final = "/servers/{server_id}"
LAST_LINES: Final = 15
BOOT_LINES: Final = 2000
VOLUME_S: Final = 20.0
"""How long a new volume may take to become available."""
POLL_S: Final = 0.1
_REBUILDS_VOLUMES: Final = {"openstack-api-version": "compute 2.93"}


def _path(context: PageContext) -> tuple[str, ...]:
    return "compute", "servers", context.path["server_id"]


async def _find(context: PageContext) -> Resource:
    body = await context.get(*_path(context), query={"with_first_boot": "true"})
    server = {"fault": None, "security_groups": (), **body["server"]}
    image_id = server["image"]["id"] if server["image"] else await _origin(context, server)
    return {
        **server,
        "system": image_id and await optional(context.get("image", "images", image_id)),
    }


async def _origin(context: PageContext, server: Resource) -> str:
    """Return the id of the image that a server's root volume was created from, if any."""
    for attached in server["os-extended-volumes:volumes_attached"][:1]:
        volume = await optional(context.get_one("volume", "volumes", attached["id"])) or {}
        return str(volume.get("volume_image_metadata", {}).get("image_id", ""))
    return ""


async def _action(context: PageContext, name: str, /, **arguments: object) -> Any:
    return await context.call("POST", *_path(context), "action", body={name: arguments})


async def _output(context: PageContext, lines: int) -> str:
    """Return the last lines of a server's console log; empty if it is unavailable."""
    body = await optional(_action(context, "os-getConsoleOutput", length=lines))
    return plain(body["output"]) if body else ""


async def show_server(context: PageContext) -> View:
    """Show a server with its load and the end of its console log."""
    server, time_range = await _find(context), context.query.get("range", LIVE_RANGE)
    return View(
        "servers/summary.html",
        server=server,
        graphs=await find_graphs(context, server, time_range),
        range=time_range,
        ranges=RANGES,
        is_live=time_range == LIVE_RANGE,
        first_key=FIRST_KEY_PAIR,
        images={}
        if context.is_following  # the form is not a live part
        else names(await context.all("image", "images", status="active")),
        output=await _output(context, LAST_LINES),
        sizes=await context.all("compute", "flavors", "detail"),
    )


async def get_load(context: PageContext) -> Response:
    """Return a running server's current usage counters."""
    body = await context.get(*_path(context), "os-load")
    memory, disks = body["memory_details"], body["disk_details"]
    counters = {
        "at_s": context.now_s,
        "cpus": body["num_cpus"],
        "cpu_s": sum(one["time"] or 0 for one in body["cpu_details"]) / 1e9,
        "memory_mib": memory["maximum"],
        "used_mib": memory["used"],
        "memory_source": body["memory_source"],
        "disk_bytes": sum((one["read_bytes"] or 0) + (one["write_bytes"] or 0) for one in disks),
    }
    return JSONResponse(counters, headers=HEADERS)


async def _resize(context: PageContext) -> str:
    await _action(context, "resize", flavorRef=context.text("size"))
    return "Resizing"


async def _rebuild(context: PageContext) -> View | str:
    if not context.text("sure"):
        server = await context.get_one(*_path(context))
        image = await context.get("image", "images", context.text("image"))
        text = f"Its root disk is erased, and recreated from {called(image)}. This can't be undone."
        return confirm([called(server)], "server", text, "Rebuild")
    body = {"rebuild": {"imageRef": context.text("image")}}
    await context.call("POST", *_path(context), "action", body=body, headers=_REBUILDS_VOLUMES)
    return "Rebuilding"


async def _rename(context: PageContext) -> str:
    await context.call("PUT", *_path(context), body={"server": {"name": context.text("name")}})
    return "Server renamed"


async def _make_image(context: PageContext) -> Response:
    await _action(context, "createImage", name=context.text("name"))
    return context.redirect("images", done="Creating the image")


async def show_console(context: PageContext) -> View:
    """Show a server's serial terminal or its screen in a frame, which `consoles.py` serves."""
    kind = "screen" if context.query.get("kind") == "screen" else "terminal"
    consoles, reason = context.dashboard.consoles, ""
    if consoles is None:
        reason = "The console service is not enabled in this cloud."
    elif not consoles.has_libraries:
        reason = "noVNC and xterm.js are missing. The operator must run atoll setup, and restart."
    return View("servers/console.html", server=await _find(context), kind=kind, lack=reason)


async def show_disks(context: PageContext) -> View:
    """Show the volumes of a server."""
    server = await _find(context)
    return View(
        "servers/disks.html",
        server=server,
        volumes=await context.all("volume", "volumes", "detail"),
    )


async def attach(context: PageContext) -> str:
    """Attach the form's volume to the form's server."""
    await _attach(context, context.text("volume"))
    return "Attaching"


async def _attach(context: PageContext, volume_id: str) -> None:
    body = {"volumeAttachment": {"volumeId": volume_id}}
    await context.call(
        "POST", "compute", "servers", context.text("server"), "os-volume_attachments", body=body
    )


async def _create_volume(context: PageContext) -> str:
    """Create a volume and attach it; delete it again if the server refuses it."""
    body = {"volume": {"name": context.text("name"), "size": context.number("size", 1)}}
    volume = (await context.call("POST", "volume", "volumes", body=body))["volume"]
    path = "volume", "volumes", volume["id"]
    with trio.move_on_after(VOLUME_S):
        while (volume := await context.get_one(*path))["status"] == "creating":
            await trio.sleep(POLL_S)
    if volume["status"] != "available":
        text = f"The volume was not attached, because its status is {volume['status']}."
        raise HttpError(409, f"{text} Its page under Volumes has the details.")
    async with undoing(lambda: context.call("DELETE", *path)):
        await _attach(context, volume["id"])
    return "Volume created; attaching"


async def detach(context: PageContext) -> str:
    """Detach the form's volume from the form's server."""
    await context.call(
        "DELETE",
        "compute",
        "servers",
        context.text("server"),
        "os-volume_attachments",
        context.text("volume"),
    )
    return "Detaching"


async def show_network(context: PageContext) -> View:
    """Show a server's IP addresses and security groups."""
    server = await _find(context)
    # Ask Nova for the ports: any project can set a port's `device_id` to this server.
    attached = await context.get("compute", "servers", server["id"], "os-interface")
    ids = [one["port_id"] for one in attached["interfaceAttachments"]]
    ports = await context.all("network", "ports", id=ids) if ids else []
    groups = await context.all("network", "security-groups", project_id=context.session.project_id)
    used = {group for port in ports for group in port["security_groups"]}
    return View(
        "servers/network.html",
        server=server,
        groups=[one for one in groups if one["id"] in used],
        lets_in=lets_in,
        others=[one for one in groups if one["id"] not in used],
        outside=await context.all("network", "networks", **{"router:external": "true"}),
        ports=ports,
        unused=await unused_addresses(context),
    )


async def _get_address(context: PageContext) -> str:
    address = await assign_address(context, context.text("outside"), context.text("port"))
    return f"Associated {address}"


async def _join(context: PageContext) -> str:
    await _action(context, "addSecurityGroup", name=context.text("group"))
    return "Security group added"


async def _leave(context: PageContext) -> str:
    await _action(context, "removeSecurityGroup", name=context.text("group"))
    return "Security group removed"


async def show_events(context: PageContext) -> View:
    """Show a server's instance actions and their errors."""
    server = await _find(context)
    return View(
        "servers/events.html",
        server=server,
        events=await context.all(*_path(context), "os-instance-actions"),
    )


async def show_boot(context: PageContext) -> View:
    """Show the result of the first boot, and the console log."""
    return View(
        "servers/boot.html", server=await _find(context), output=await _output(context, BOOT_LINES)
    )


ROUTES = (
    *page(
        SERVER,
        show_server,
        resize=_resize,
        rebuild=_rebuild,
        rename=_rename,
        image=_make_image,
        **POWER_ACTIONS,
    ),
    *page(f"{SERVER}/console", show_console, **POWER_ACTIONS),
    *page(
        f"{SERVER}/disks",
        show_disks,
        attach=attach,
        create=_create_volume,
        detach=detach,
        **POWER_ACTIONS,
    ),
    *page(
        f"{SERVER}/network",
        show_network,
        address=_get_address,
        join=_join,
        leave=_leave,
        **POWER_ACTIONS,
    ),
    *page(f"{SERVER}/events", show_events, **POWER_ACTIONS),
    *page(f"{SERVER}/boot", show_boot, **POWER_ACTIONS),
    route("GET", f"{SERVER}/load", get_load),
)
