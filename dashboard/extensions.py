"""Pages, panels and buttons that other packages add through `atoll.dashboard` entry points.

A package's `templates` folder is available under the package's name: "harbour/berths.html".
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from importlib.metadata import entry_points
from importlib.resources import files
from pathlib import Path
from typing import Final

from markupsafe import Markup
from starlette.responses import Response

from atoll.errors import RefusedError
from atoll.web import HttpError
from dashboard.menu import MenuEntry
from dashboard.page_context import Act, PageContext, Show, optional
from dashboard.routing import render, route, serve

GROUP: Final = "atoll.dashboard"


@dataclass(frozen=True, slots=True)
class Page:
    """A page at `site/NAME` with a menu entry; `actions` handles its forms."""

    name: str
    label: str
    show: Show
    actions: Mapping[str, Act] = field(default_factory=dict)
    icon: str = "list"
    is_operators: bool = False

    @property
    def place(self) -> MenuEntry:
        """The page's menu entry."""
        return MenuEntry(self.icon, f"site/{self.name}", self.label, is_operators=self.is_operators)


@dataclass(frozen=True, slots=True)
class Panel:
    """A section appended to the page with the route `on`, such as "/servers/{server_id}"."""

    on: str
    show: Show


@dataclass(frozen=True, slots=True)
class Action:
    """A button added to the page with the route `on`."""

    on: str
    name: str
    label: str
    run: Act


class Extensions:
    """The installed extensions.

    Attributes:
        pages: the added pages by name.
        folders: each package's template folder by package name.

    Raises:
        RefusedError: an entry point cannot be loaded, or has the wrong type.
    """

    def __init__(self) -> None:
        self._all: list[Page | Panel | Action] = []
        self.folders: dict[str, Path] = {}
        for point in sorted(entry_points(group=GROUP), key=lambda one: one.name):
            try:
                extension = point.load()
            except (ImportError, AttributeError) as error:
                raise RefusedError(f"{GROUP}: {point.value} cannot be loaded: {error}") from error
            if not isinstance(extension, Page | Panel | Action):
                raise RefusedError(f"{GROUP}: {point.value} is not a Page, Panel or Action")
            self._all.append(extension)
            package = point.module.partition(".")[0]
            self.folders[package] = Path(str(files(package)), "templates")
        self.pages = {one.name: one for one in self._all if isinstance(one, Page)}

    def actions_on(self, path: str) -> list[Action]:
        """Return the buttons added to the page with this route."""
        return [one for one in self._all if isinstance(one, Action) and one.on == path]

    def handlers_on(self, path: str) -> Mapping[str, Act]:
        """Return the handlers of those buttons by action name."""
        return {action.name: action.run for action in self.actions_on(path)}

    async def panels_on(self, path: str, visit: PageContext) -> list[Markup]:
        """Return the HTML of a page's panels, omitting those whose API requests fail."""
        panels = (one for one in self._all if isinstance(one, Panel) and one.on == path)
        views = [await optional(one.show(visit)) for one in panels]
        return [Markup(render(visit, one)) for one in views if one]  # noqa: S704 - templates escape

    async def serve_page(self, context: PageContext) -> Response:
        """Respond to a request for an added page."""
        page = self.pages.get(context.path["name"])
        if page is None:
            raise HttpError(404, "This page does not exist.")
        if page.is_operators and not context.session.is_admin:
            raise HttpError(403, "This page requires the admin role.")
        return await serve(context, f"/{page.place.path}", page.show, page.actions)


async def show_site_page(visit: PageContext) -> Response:
    """Show a page that an extension added, or handle one of its forms."""
    return await visit.dashboard.extensions.serve_page(visit)


ROUTES = tuple(route(method, "/site/{name}", show_site_page) for method in ("GET", "POST"))
