"""Storage nodes and devices: durability, capacity forecast, drain and replace."""

from __future__ import annotations

from typing import Final

from starlette.responses import Response

from atoll.web import HttpError
from dashboard.page_context import PageContext, Resource, View, whole_number
from dashboard.pages.operator.durability import DOWN, margins_of, repair_states, verdict_of
from dashboard.routing import page

NODES: Final = "/operator/nodes"
DAY_S: Final = 86_400


async def show_nodes(context: PageContext) -> View:
    """Show the storage nodes and devices, replica counts and running repairs."""
    fleet = await context.get_one("admin", "fleet")
    sized = [one for one in fleet["devices"] if one["total_bytes"] and one["state"] not in DOWN]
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
        margins=margins_of(fleet),
        repairs=list(repair_states(fleet)),
        verdict=verdict_of(fleet),
    )


async def show_ledger(context: PageContext) -> View:
    """Show the replica counts of each ring's partitions, and when they were last verified."""
    return View(
        "operator/ledger.html", ledger=await context.get_one("admin", "ledger"), now_s=context.now_s
    )


def _devices(context: PageContext) -> list[int]:
    return [whole_number(one, 0) for one in context.query.get("devices", "").split(",")]


def _change(context: PageContext) -> tuple[str, Resource]:
    """Return the operation named in the URL, "drain" or "replace", and its request body."""
    match context.path["change"], _devices(context):
        case "drain", devices:
            return "drain", {"devices": devices}
        case "replace", [device]:
            return "replace", {"device": device}
    raise HttpError(404, "Devices can be drained, and one at a time can be replaced.")


async def show_change(context: PageContext) -> View:
    """Show the preview of a drain or replacement, or its progress once started."""
    (change, body), fleet = _change(context), await context.get_one("admin", "fleet")
    variables = {"change": change, "fleet": fleet, "numbers": _devices(context)}
    if context.query.get("begun"):
        left = [one for one in fleet["devices"] if one["device"] in _devices(context)]
        is_moved = not left if change == "drain" else all(one["state"] == "up" for one in left)
        is_over = is_moved and fleet["rings"]["stage"] == "rest"
        ledger = await context.get_one("admin", "ledger") if is_over else None  # proves completion
        repairs = list(repair_states(fleet))
        return View(
            "operator/progress.html", ledger=ledger, left=left, repairs=repairs, **variables
        )
    try:
        preview = await context.call("POST", "admin", change, "preview", body=body)
    except HttpError as error:
        return View("operator/preview.html", preview=None, refusal=str(error), **variables)
    return View("operator/preview.html", preview=preview, refusal="", **variables)


async def _begin(context: PageContext) -> Response:
    change, body = _change(context)
    await context.call("POST", "admin", change, body=body)
    return context.redirect(
        "operator", "nodes", change, devices=context.query["devices"], begun="yes"
    )


ROUTES = (
    *page(NODES, show_nodes),
    *page(f"{NODES}/ledger", show_ledger),
    *page(NODES + "/{change}", show_change, begin=_begin),
)
