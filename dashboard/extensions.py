"""Pages, panels and actions of other packages: entry points in the group `atoll.dashboard`.

The folder `templates` of such a package is found under the package's name: "harbour/berths.html".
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
from dashboard.menu import Place
from dashboard.page_context import PageContext, optional
from dashboard.routing import Act, Show, render, route, serve

GROUP: Final = "atoll.dashboard"


@dataclass(frozen=True, slots=True)
class Page:
    """A page at `site/NAME`, with an entry in the menu. Its actions are those of its forms."""

    name: str
    label: str
    show: Show
    actions: Mapping[str, Act] = field(default_factory=dict)
    icon: str = "list"
    is_operators: bool = False

    @property
    def place(self) -> Place:
        """Its entry in the menu."""
        return Place(self.icon, f"site/{self.name}", self.label, is_operators=self.is_operators)


@dataclass(frozen=True, slots=True)
class Panel:
    """A part at the end of the page whose route is `on`, such as "/servers/{server_id}"."""

    on: str
    show: Show


@dataclass(frozen=True, slots=True)
class Action:
    """A button on the page whose route is `on`."""

    on: str
    name: str
    label: str
    run: Act


class Extensions:
    """All that is installed.

    Attributes:
        pages: by their names.
        folders: name of a package → the folder of its templates.

    Raises:
        RefusedError: an entry point cannot be loaded, or is something else.
    """

    def __init__(self) -> None:
        self._all: list[Page | Panel | Action] = []
        self.folders: dict[str, Path] = {}
        for point in sorted(entry_points(group=GROUP), key=lambda one: one.name):
            try:
                found = point.load()
            except (ImportError, AttributeError) as error:
                raise RefusedError(f"{GROUP}: {point.value} cannot be loaded: {error}") from error
            if not isinstance(found, Page | Panel | Action):
                raise RefusedError(f"{GROUP}: {point.value} is no Page, Panel or Action")
            self._all.append(found)
            package = point.module.partition(".")[0]
            self.folders[package] = Path(str(files(package)), "templates")
        self.pages = {one.name: one for one in self._all if isinstance(one, Page)}

    def actions_on(self, path: str) -> list[Action]:
        """Return the buttons of a page."""
        return [one for one in self._all if isinstance(one, Action) and one.on == path]

    async def panels_on(self, path: str, visit: PageContext) -> list[Markup]:
        """Return the HTML of a page's panels, without those that a service refuses."""
        panels = (one for one in self._all if isinstance(one, Panel) and one.on == path)
        views = [await optional(one.show(visit)) for one in panels]
        return [Markup(render(visit, one)) for one in views if one]  # noqa: S704 - templates escape


async def show_site_page(visit: PageContext) -> Response:
    """Show a page that another package has added, or do what its form asks for."""
    found = visit.dashboard.extensions.pages.get(visit.path["name"])
    if found is None:
        raise HttpError(404, "This cloud has no such page.")
    if found.is_operators and not visit.session.is_admin:
        raise HttpError(403, "This page is for the operators of the cloud.")
    return await serve(visit, f"/{found.place.path}", found.show, found.actions)


ROUTES = tuple(route(method, "/site/{name}", show_site_page) for method in ("GET", "POST"))
