"""Nodes and devices: whether the data is safe, when room ends, and how to drain and replace."""

from __future__ import annotations

from typing import Final

from starlette.responses import Response

from atoll.web import HttpError
from dashboard.page_context import PageContext, Thing, View, whole_number
from dashboard.routing import page

NODES: Final = "/operator/nodes"
DAY_S: Final = 86_400


async def show_nodes(visit: PageContext) -> View:
    """Show the store's nodes and devices, its copies, and the repairs under way."""
    fleet = await visit.one("admin", "fleet")
    sized = [one for one in fleet["devices"] if one["total_bytes"]]
    watched = [one for one in sized if one["growth_bytes_per_day"] is not None]
    ends = (
        one["free_bytes"] / growth
        for one in watched
        if (growth := one["growth_bytes_per_day"]) >= 1
    )
    return View(
        "operator/nodes.html",
        fleet=fleet,
        full_in_s=DAY_S * min(ends, default=-1),
        fullest=min(sized, key=lambda one: one["free_bytes"] / one["total_bytes"], default=None),
        is_watched=bool(watched),
    )


async def show_ledger(visit: PageContext) -> View:
    """Show how many copies the partitions of each ring have, and when that was proven."""
    return View(
        "operator/ledger.html", ledger=await visit.one("admin", "ledger"), now_s=visit.now_s
    )


def _devices(visit: PageContext) -> list[int]:
    return [whole_number(one, 0) for one in visit.query.get("devices", "").split(",")]


def _change(visit: PageContext) -> tuple[str, Thing]:
    """Return the operation that the address asks for, and its body."""
    match visit.path["change"], _devices(visit):
        case "drain", devices:
            return "drain", {"devices": devices}
        case "replace", [device]:
            return "replace", {"device": device}
    raise HttpError(404, "Devices can be drained, and one at a time can be replaced.")


async def show_change(visit: PageContext) -> View:
    """Show what draining or replacing would do, or how far it is."""
    (change, body), fleet = _change(visit), await visit.one("admin", "fleet")
    facts = {"change": change, "fleet": fleet, "numbers": _devices(visit)}
    if visit.query.get("begun"):
        left = [one for one in fleet["devices"] if one["device"] in _devices(visit)]
        is_moved = not left if change == "drain" else all(one["state"] == "up" for one in left)
        is_over = is_moved and fleet["rings"]["stage"] == "rest"
        ledger = await visit.one("admin", "ledger") if is_over else None  # it alone is proof
        return View("operator/progress.html", ledger=ledger, left=left, **facts)
    try:
        preview = await visit.ask("POST", "admin", change, "preview", body=body)
    except HttpError as error:
        return View("operator/preview.html", preview=None, refusal=str(error), **facts)
    return View("operator/preview.html", preview=preview, refusal="", **facts)


async def _begin(visit: PageContext) -> Response:
    change, body = _change(visit)
    await visit.ask("POST", "admin", change, body=body)
    return visit.go("operator", "nodes", change, devices=visit.query["devices"], begun="yes")


ROUTES = (
    *page(NODES, show_nodes),
    *page(f"{NODES}/ledger", show_ledger),
    *page(NODES + "/{change}", show_change, begin=_begin),
)
