"""The live list of servers, and what is done to many at once."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Final

from dashboard.confirmations import Deletion
from dashboard.formatting import SERVER_STATES, names
from dashboard.page_context import PageContext, Thing, View
from dashboard.routing import page
from dashboard.urls import address

ROWS: Final = 30
"""Of one page, which fills two screens. The script fetches the next ones while the user scrolls."""
POWER: Final[Mapping[str, tuple[Thing, str]]] = {
    "start": ({"os-start": None}, "Starting"),
    "stop": ({"os-stop": None}, "Stopping"),
    "restart": ({"reboot": {"type": "SOFT"}}, "Restarting"),
    "reset": ({"reboot": {"type": "HARD"}}, "Starting"),
    "unpause": ({"unpause": None}, "Resuming"),
    "resume": ({"resume": None}, "Resuming"),
    "keep": ({"confirmResize": None}, "New size kept"),
    "revert": ({"revertResize": None}, "Going back"),
}
"""A button → the body of Nova's action, and the message afterwards."""
_DELETE: Final = Deletion(
    "server",
    ("compute", "servers"),
    "The disk that was made with a server goes with it. Volumes that you attached stay. This "
    "can't be undone.",
    "Deleting",
)


async def list_servers(visit: PageContext) -> View:
    """Show the project's servers; to a browser that has them, only those that changed since."""
    name, state, sort, after, since = (
        visit.query.get(one, "") for one in ("name", "state", "sort", "after", "since")
    )
    if visit.is_following:
        changed = await visit.all("compute", "servers", "detail", **{"changes-since": since})
        return View("servers/rows.html", servers=await with_names(visit, changed))
    since = f"{datetime.fromtimestamp(visit.now_s, UTC):%FT%TZ}"
    wanted = {
        "limit": str(ROWS),
        "marker": after,
        "name": re.escape(name),
        "sort_dir": "desc" if sort == "-name" else "asc",
        "sort_key": "display_name",
        "status": state if state in SERVER_STATES else "",
    }
    found = await visit.all(
        "compute", "servers", "detail", **{key: one for key, one in wanted.items() if one}
    )
    return View(
        "servers/list.html",
        name=name,
        next=len(found) == ROWS
        and address(name=name, state=state, sort=sort, after=found[-1]["id"]),
        servers=await with_names(visit, found),
        since=since,
        sort=sort,
        state=state,
        states=SERVER_STATES,
    )


async def with_names(visit: PageContext, servers: Sequence[Thing]) -> list[Thing]:
    """Return servers with the names of their images as `system`."""
    used = {one["image"]["id"] for one in servers if one["image"]}
    only = {"id": f"in:{','.join(used)}"} if len(used) <= ROWS else {}  # filters are bounded
    images = names(await visit.all("image", "images", **only)) if used else {}
    return [
        {"fault": None, **one, "system": one["image"] and images.get(one["image"]["id"])}
        for one in servers
    ]


async def _power(visit: PageContext) -> str:
    (body, done), ids = POWER[visit.text("do")], visit.typed.getlist("server")
    await visit.each(
        ids, lambda one: visit.ask("POST", "compute", "servers", one, "action", body=body)
    )
    return done if ids else ""


POWER_ACTIONS: Final = dict.fromkeys(POWER, _power)
ROUTES = page("/servers", list_servers, delete=_DELETE, **POWER_ACTIONS)
