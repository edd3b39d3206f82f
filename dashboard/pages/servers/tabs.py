"""One server: summary, console, disks, addresses and rules, events, first boot."""

from __future__ import annotations

from typing import Any, Final

from starlette.responses import JSONResponse, Response

from compute.defaults.names import FIRST_KEY_PAIR
from dashboard.formatting import plain
from dashboard.page_context import PageContext, Thing, View, optional
from dashboard.pages.networks.addresses import get_address
from dashboard.pages.networks.rules import lets_in
from dashboard.pages.servers.listing import POWER_ACTIONS
from dashboard.responses import HEADERS
from dashboard.routing import page, route

SERVER: Final = "/servers/{server_id}"
LAST_LINES: Final = 15
BOOT_LINES: Final = 2000


def _path(visit: PageContext) -> tuple[str, ...]:
    return "compute", "servers", visit.path["server_id"]


async def _find(visit: PageContext) -> Thing:
    found = await visit.get(*_path(visit), query={"with_first_boot": "true"})
    server = {"fault": None, "security_groups": (), **found["server"]}
    image = server["image"] and await optional(visit.get("image", "images", server["image"]["id"]))
    return {**server, "system": image}


async def _action(visit: PageContext, name: str, /, **arguments: object) -> Any:
    return await visit.ask("POST", *_path(visit), "action", body={name: arguments})


async def _output(visit: PageContext, lines: int) -> str:
    """Return what a server last wrote to its console. If there is nothing, its state says why."""
    found = await optional(_action(visit, "os-getConsoleOutput", length=lines))
    return plain(found["output"]) if found else ""


async def show_server(visit: PageContext) -> View:
    """Show a server, with its load and the end of its console."""
    return View(
        "servers/summary.html",
        server=await _find(visit),
        first_key=FIRST_KEY_PAIR,
        output=await _output(visit, LAST_LINES),
        sizes=await visit.all("compute", "flavors", "detail"),
    )


async def get_load(visit: PageContext) -> Response:
    """Return a running server's counters, of which the script draws graphs."""
    found = await visit.get(*_path(visit), "os-load")
    memory, disks = found["memory_details"], found["disk_details"]
    counters = {
        "at_s": visit.now_s,
        "cpus": found["num_cpus"],
        "cpu_s": sum(one["time"] or 0 for one in found["cpu_details"]) / 1e9,
        "memory_mib": memory["maximum"],
        "used_mib": memory["used"],
        "disk_bytes": sum((one["read_bytes"] or 0) + (one["write_bytes"] or 0) for one in disks),
    }
    return JSONResponse(counters, headers=HEADERS)


async def _resize(visit: PageContext) -> str:
    await _action(visit, "resize", flavorRef=visit.text("size"))
    return "Resizing"


async def _rename(visit: PageContext) -> str:
    await visit.ask("PUT", *_path(visit), body={"server": {"name": visit.text("name")}})
    return "Server renamed"


async def _make_image(visit: PageContext) -> Response:
    await _action(visit, "createImage", name=visit.text("name"))
    return visit.go("images", done="Making the image")


async def show_console(visit: PageContext) -> View:
    """Show a server's serial terminal or its screen in a frame, which `consoles.py` serves."""
    kind = "screen" if visit.query.get("kind") == "screen" else "terminal"
    consoles, lack = visit.dashboard.consoles, ""
    if consoles is None:
        lack = "This cloud does not run the service console."
    elif "xterm.js" not in consoles.files:
        lack = "noVNC and xterm.js are missing. The operator runs tools/servers.sh --console."
    return View("servers/console.html", server=await _find(visit), kind=kind, lack=lack)


async def show_disks(visit: PageContext) -> View:
    """Show the volumes of a server."""
    server = await _find(visit)
    return View(
        "servers/disks.html", server=server, volumes=await visit.all("volume", "volumes", "detail")
    )


async def attach(visit: PageContext) -> str:
    """Attach the volume of a form to its server."""
    body = {"volumeAttachment": {"volumeId": visit.text("volume")}}
    await visit.ask(
        "POST", "compute", "servers", visit.text("server"), "os-volume_attachments", body=body
    )
    return "Attaching"


async def detach(visit: PageContext) -> str:
    """Detach the volume of a form from its server."""
    await visit.ask(
        "DELETE",
        "compute",
        "servers",
        visit.text("server"),
        "os-volume_attachments",
        visit.text("volume"),
    )
    return "Detaching"


async def show_network(visit: PageContext) -> View:
    """Show the addresses of a server, and the rules that guard it."""
    server = await _find(visit)
    # Not by `device_id`, which any project can set to this server.
    attached = await visit.get("compute", "servers", server["id"], "os-interface")
    ids = [one["port_id"] for one in attached["interfaceAttachments"]]
    ports = await visit.all("network", "ports", id=ids) if ids else []
    groups = await visit.all("network", "security-groups", project_id=visit.session.project_id)
    used = {group for port in ports for group in port["security_groups"]}
    return View(
        "servers/network.html",
        server=server,
        groups=[one for one in groups if one["id"] in used],
        lets_in=lets_in,
        others=[one for one in groups if one["id"] not in used],
        outside=await visit.all("network", "networks", **{"router:external": "true"}),
        ports=ports,
    )


async def _join(visit: PageContext) -> str:
    await _action(visit, "addSecurityGroup", name=visit.text("group"))
    return "Group added"


async def _leave(visit: PageContext) -> str:
    await _action(visit, "removeSecurityGroup", name=visit.text("group"))
    return "Group removed"


async def show_events(visit: PageContext) -> View:
    """Show what was done to a server, and what failed."""
    server = await _find(visit)
    return View(
        "servers/events.html",
        server=server,
        events=await visit.all(*_path(visit), "os-instance-actions"),
    )


async def show_boot(visit: PageContext) -> View:
    """Show how the first boot went, and the console's log."""
    return View(
        "servers/boot.html", server=await _find(visit), output=await _output(visit, BOOT_LINES)
    )


ROUTES = (
    *page(SERVER, show_server, resize=_resize, rename=_rename, image=_make_image, **POWER_ACTIONS),
    *page(f"{SERVER}/console", show_console, **POWER_ACTIONS),
    *page(f"{SERVER}/disks", show_disks, attach=attach, detach=detach, **POWER_ACTIONS),
    *page(
        f"{SERVER}/network",
        show_network,
        address=get_address,
        join=_join,
        leave=_leave,
        **POWER_ACTIONS,
    ),
    *page(f"{SERVER}/events", show_events, **POWER_ACTIONS),
    *page(f"{SERVER}/boot", show_boot, **POWER_ACTIONS),
    route("GET", f"{SERVER}/load", get_load),
)
