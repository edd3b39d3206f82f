"""The page that shows the schedules of off-site backups."""

from __future__ import annotations

from atoll.times import format_time
from dashboard.page_context import PageContext, View
from dashboard.routing import page


async def show_schedules(context: PageContext) -> View:
    """Show each schedule, its newest backup and rehearsal, and why it needs attention."""
    schedules = (await context.get("admin", "backup-schedules"))["schedules"]
    return View("operator/backups.html", schedules=schedules, format_time=format_time)


ROUTES = page("/operator/backups", show_schedules)
