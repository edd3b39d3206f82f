"""Who changed what, from where, and what was refused."""

from __future__ import annotations

from typing import Final

from dashboard.formatting import names
from dashboard.page_context import PageContext, View
from dashboard.routing import page
from dashboard.urls import address

ROWS: Final = 100
_FILTERS: Final = ("user_id", "project_id", "refused", "marker")


async def show_audit(visit: PageContext) -> View:
    """Show the latest records of the audit log."""
    query = {name: visit.query[name] for name in _FILTERS if visit.query.get(name)}
    found = await visit.get("admin", "audit", query={**query, "limit": str(ROWS)})
    records = found["records"]
    return View(
        "operator/audit.html",
        homes=names(await visit.all("identity", "projects")),
        next=found["next"] and address(**{**query, "marker": records[-1]["request_id"]}),
        records=records,
        users=names(await visit.all("identity", "users")),
    )


ROUTES = page("/operator/audit", show_audit)
