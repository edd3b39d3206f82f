"""The live list of servers, with bulk actions."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Final

from dashboard.confirmations import Deletion
from dashboard.formatting import SERVER_STATES, names
from dashboard.page_context import PageContext, Resource, View
from dashboard.pages.servers.launches import unfinished_launches
from dashboard.routing import page
from dashboard.urls import address

ROWS: Final = 30
"""Rows per page, about two screens. The script fetches further pages as the user scrolls."""
POWER: Final[Mapping[str, tuple[Resource, str]]] = {
    "start": ({"os-start": None}, "Starting"),
    "stop": ({"os-stop": None}, "Stopping"),
    "restart": ({"reboot": {"type": "SOFT"}}, "Rebooting"),
    "reset": ({"reboot": {"type": "HARD"}}, "Rebooting"),
    "unpause": ({"unpause": None}, "Resuming"),
    "resume": ({"resume": None}, "Resuming"),
    "shelve": ({"shelve": None}, "Shelving"),
    "unshelve": ({"unshelve": None}, "Unshelving"),
    "keep": ({"confirmResize": None}, "Resize confirmed"),
    "revert": ({"revertResize": None}, "Reverting the resize"),
}
"""For each button: the body of Nova's action, and the status message."""
_DELETE: Final = Deletion(
    "server",
    ("compute", "servers"),
    "Its root disk is deleted too. Volumes that you attached are kept. This can't be undone.",
    "Deleting",
)


async def list_servers(context: PageContext) -> View:
    """Show the project's servers; the event stream sends only those that changed."""
    name, state, sort, after, since = (
        context.query.get(one, "") for one in ("name", "state", "sort", "after", "since")
    )
    if context.is_following:
        changed = await context.all("compute", "servers", "detail", **{"changes-since": since})
        rows = await with_names(context, changed)
        return View("servers/changes.html", launches=unfinished_launches(context), servers=rows)
    since = f"{datetime.fromtimestamp(context.now_s, UTC):%FT%TZ}"
    filters = {
        "limit": str(ROWS),
        "marker": after,
        "name": re.escape(name),
        "sort_dir": "desc" if sort == "-name" else "asc",
        "sort_key": "display_name",
        "status": state if state in SERVER_STATES else "",
    }
    servers = await context.all(
        "compute", "servers", "detail", **{key: one for key, one in filters.items() if one}
    )
    return View(
        "servers/list.html",
        launches=unfinished_launches(context),
        name=name,
        next=len(servers) == ROWS
        and address(name=name, state=state, sort=sort, after=servers[-1]["id"]),
        servers=await with_names(context, servers),
        since=since,
        sort=sort,
        state=state,
        states=SERVER_STATES,
    )


async def with_names(context: PageContext, servers: Sequence[Resource]) -> list[Resource]:
    """Return the servers, each with its image's name added as `system`."""
    used = {one["image"]["id"] for one in servers if one["image"]}
    only = {"id": f"in:{','.join(used)}"} if len(used) <= ROWS else {}  # filters are bounded
    images = names(await context.all("image", "images", **only)) if used else {}
    return [
        {"fault": None, **one, "system": one["image"] and images.get(one["image"]["id"])}
        for one in servers
    ]


async def _power(context: PageContext) -> str:
    (body, done), ids = POWER[context.text("do")], context.form.getlist("server")
    await context.for_each(
        ids, lambda one: context.call("POST", "compute", "servers", one, "action", body=body)
    )
    return done if ids else ""


POWER_ACTIONS: Final = dict.fromkeys(POWER, _power)
ROUTES = page("/servers", list_servers, delete=_DELETE, **POWER_ACTIONS)
