"""The audit log page."""

from __future__ import annotations

from typing import Final

from dashboard.formatting import names
from dashboard.page_context import PageContext, View
from dashboard.routing import page
from dashboard.urls import address

ROWS: Final = 100
_FILTERS: Final = ("user_id", "project_id", "refused", "marker")


async def show_audit(context: PageContext) -> View:
    """Show the latest records of the audit log."""
    query = {name: context.query[name] for name in _FILTERS if context.query.get(name)}
    body = await context.get("admin", "audit", query={**query, "limit": str(ROWS)})
    records = body["records"]
    return View(
        "operator/audit.html",
        homes=names(await context.all("identity", "projects")),
        next=body["next"] and address(**{**query, "marker": records[-1]["request_id"]}),
        records=records,
        users=names(await context.all("identity", "users")),
    )


ROUTES = page("/operator/audit", show_audit)
