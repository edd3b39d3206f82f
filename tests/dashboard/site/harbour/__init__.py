"""A site's own page, panel and action. Its berths are buckets with a certain name."""

from dashboard.extensions import Action, Page, Panel
from dashboard.formatting import next_name
from dashboard.page_context import PageContext, View


async def find_berths(visit: PageContext) -> list[str]:
    return [one["name"] for one in await visit.objects.entries(prefix="berth-")]


async def show_page(visit: PageContext) -> View:
    return View("harbour/page.html", berths=await find_berths(visit))


async def show_panel(visit: PageContext) -> View:
    return View("harbour/panel.html", berths=await find_berths(visit))


async def create_berth(visit: PageContext) -> str:
    await visit.objects.ask("PUT", next_name("berth", await find_berths(visit)))
    return "Berth created"


PAGE = Page("berths", "Berths", show_page)
PANEL = Panel("/", show_panel)
ACTION = Action("/objects", "berth", "Create berth", create_berth)
