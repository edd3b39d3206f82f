"""The page that shows imports from other stores."""

from __future__ import annotations

from dashboard.page_context import PageContext, View
from dashboard.routing import page


async def show_imports(context: PageContext) -> View:
    """Show each import's progress, and the first versions that it could not copy."""
    return View("operator/imports.html", imports=(await context.get("admin", "imports"))["imports"])


ROUTES = page("/operator/imports", show_imports)
