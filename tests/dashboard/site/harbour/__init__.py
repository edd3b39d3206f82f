"""A site's own page, panel and action. Its berths are buckets with a certain name."""

from dashboard.extensions import Action, Page, Panel
from dashboard.formatting import next_name
from dashboard.page_context import PageContext, View


async def find_berths(context: PageContext) -> list[str]:
    return [one["name"] for one in await context.objects.entries(prefix="berth-")]


async def show_page(context: PageContext) -> View:
    return View("harbour/page.html", berths=await find_berths(context))


async def show_panel(context: PageContext) -> View:
    return View("harbour/panel.html", berths=await find_berths(context))


async def create_berth(context: PageContext) -> str:
    await context.objects.request("PUT", next_name("berth", await find_berths(context)))
    return "Berth created"


PAGE = Page("berths", "Berths", show_page)
PANEL = Panel("/", show_panel)
ACTION = Action("/objects", "berth", "Create berth", create_berth)
