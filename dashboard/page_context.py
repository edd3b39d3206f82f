"""A request for a page by somebody who is signed in, and what every page needs."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, Final, TypeAlias
from urllib.parse import urlsplit

import trio
from starlette.datastructures import QueryParams
from starlette.requests import Request
from starlette.responses import Response

from atoll.config import Config
from atoll.log import get_logger
from atoll.web import Call, HttpError
from atoll.web.operations import Operations
from atoll.world import World, wall_s
from dashboard.apis import Query, Question, ask
from dashboard.menu import Place, current, shown_places
from dashboard.rendering import Templates
from dashboard.session import Session, Sessions
from dashboard.store.connections import Store
from dashboard.store.s3 import Bucket
from dashboard.store.swift import Account
from dashboard.urls import address, path_of, redirect, root_of

if TYPE_CHECKING:
    from compute.console.declaration import Consoles
    from dashboard.extensions import Extensions

UNDO_S: Final = 10.0
PAGES_MAX: Final = 20
"""How many pages of an API's list are read for one page of ours."""
_DONE: Final = "done: "
"""Tells the messages in addresses from all else that is sealed."""
Thing: TypeAlias = Mapping[str, Any]
"""Something as an API shows it."""

log = get_logger()


class View:
    """A page before it is HTML.

    Attributes:
        template: its name.
        facts: what the template is given.
    """

    def __init__(self, template: str, /, **facts: object) -> None:
        self.template = template
        self.facts = facts


@dataclass(frozen=True, slots=True)
class Dashboard:
    """The dashboard while it runs.

    Attributes:
        operations: of the services beside it.
        store: the object store.
        consoles: of servers, where that service runs.
        sessions: who is signed in.
        templates: make the pages.
        extensions: what other packages add.
        places: the whole menu.
        world: its clock.
        config: the settings of the cloud.
        stopping: set when the cloud stops.
    """

    operations: Operations
    store: Store
    consoles: Consoles | None
    sessions: Sessions
    templates: Templates
    extensions: Extensions
    places: Sequence[Place]
    world: World
    config: Config
    stopping: trio.Event

    def frame(self, request: Request, session: Session | None) -> dict[str, Any]:
        """Return what every template is given."""
        path, query = path_of(request).lstrip("/"), request.query_params
        has_rights = request.scope["atoll"].get("knows_administrators", True)
        is_operator = bool(session and session.is_admin and has_rights)
        places = shown_places(self.places, self.operations, is_operator=is_operator)
        done = self.sessions.reveal(request, query["done"]) if "done" in query else ""
        return {
            "root": root_of(request),
            "path": path,
            "here": path + address(**{**query, "done": ""}),
            "query": query,
            "session": session,
            "services": self.operations,
            "store_url": self.store.url,
            "places": places,
            "place": current(places, path),
            "done": done.removeprefix(_DONE) if done.startswith(_DONE) else "",
            "typed": QueryParams(),
            **dict.fromkeys(("complaints", "panels", "buttons"), ()),
        }


class PageContext:
    """A request by somebody who is signed in. Whatever asks a service may raise `HttpError`.

    Attributes:
        dashboard: that answers.
        session: who it is.
        path: the values in the path by name.
        query: the parameters of the address.
        typed: the form that was sent, if one was.
        complaints: why it was not done, or not all of it.
    """

    def __init__(self, dashboard: Dashboard, call: Call[Any], session: Session) -> None:
        self.dashboard = dashboard
        self.request = call.request
        self.session = session
        self.path = call.path
        self.query = call.request.query_params
        self.typed = QueryParams()
        self.complaints: list[str] = []

    @property
    def objects(self) -> Account:
        """The objects of the project."""
        return Account(self.dashboard.store, self.session)

    @property
    def bucket(self) -> Bucket:
        """The bucket in the path, for what only S3 can do."""
        return Bucket(self.dashboard.store, self.session, self.path["bucket"])

    @property
    def now_s(self) -> float:
        """Seconds since 1970."""
        return wall_s(self.dashboard.world.clock)

    @property
    def is_following(self) -> bool:
        """Whether the browser has the page already, and asks for what changes on it."""
        return "text/event-stream" in self.request.headers.get("accept", "")

    def has(self, service: str) -> bool:
        """Tell whether a service runs."""
        return service in self.dashboard.operations

    def text(self, field: str) -> str:
        """Return what was typed into a field."""
        return self.typed.get(field, "")

    def number(self, field: str, least: int, most: int = 2**31 - 1) -> int:
        """Return the whole number that was typed into a field."""
        return whole_number(self.text(field), least, most)

    async def get(self, service: str, *path: str, query: Query | None = None) -> Any:
        """Return the JSON that a service has at a path of its API."""
        return await self.ask("GET", service, *path, query=query)

    async def one(self, service: str, *path: str) -> Any:
        """Return a thing, without the envelope that most APIs put around it."""
        found = await self.get(service, *path)
        return next(iter(found.values())) if len(found) == 1 else found

    async def all(self, service: str, *path: str, **query: str | Sequence[str]) -> list[Thing]:
        """Return the things of a list, from page after page; none if the service does not run."""
        things: list[Thing] = []
        for _ in range(PAGES_MAX if self.has(service) else 0):
            some, marker = _unpack(await self.get(service, *path, query=query))
            things += some
            if not marker or "limit" in query:
                break
            query["marker"] = marker
        return things

    async def ask(
        self,
        method: str,
        service: str,
        *path: str,
        query: Query | None = None,
        body: object = None,
        headers: Mapping[str, str] | None = None,
    ) -> Any:
        """Have a service do something, and return its JSON."""
        question = Question(
            method=method,
            service=service,
            path=path,
            query=query or {},
            body=body,
            headers=headers or {},
        )
        dashboard, session = self.dashboard, self.session
        reply = await ask(
            dashboard.operations, question, self.request, session.token, session.project_id
        )
        return reply.json

    async def each(self, things: Iterable[str], work: Callable[[str], Awaitable[object]]) -> None:
        """Do something to each of several things; refusals become complaints."""
        for thing in things:
            try:
                await work(thing)
            except HttpError as error:
                self.complaints.append(str(error))

    def seal(self, done: str) -> str:
        """Return a message for an address. It is sealed, so no link puts words into our mouth."""
        return done and self.dashboard.sessions.hide(self.request, _DONE + done)

    def go(self, *path: str, done: str = "", **query: str) -> Response:
        """Lead on to another page.

        Args:
            path: segments below the dashboard's root, not encoded.
            done: the message that it shows.
            query: the parameters of its address.
        """
        return redirect(self.request, address(*path, **query, done=self.seal(done)))


def _unpack(page: Thing) -> tuple[list[Thing], str]:
    """Return the things on a page of any API's list, and the marker of the next page."""
    name = next(key for key, one in page.items() if isinstance(one, list) and "links" not in key)
    links = page.get(f"{name}_links") or page.get("links") or page
    if isinstance(links, list):
        links = {one["rel"]: one["href"] for one in links}
    return page[name], QueryParams(urlsplit(links.get("next") or "").query).get("marker", "")


def whole_number(text: str, least: int, most: int = 2**31 - 1) -> int:
    """Return a number that somebody typed.

    Raises:
        HttpError: it is none, or out of range.
    """
    text = text.strip()
    if len(text) < 20 and text.removeprefix("-").isdecimal() and least <= int(text) <= most:
        return int(text)
    raise HttpError(400, f"{text[:50]!r} won't do. Enter a whole number from {least} to {most:,}.")


async def optional(asking: Awaitable[Any]) -> Any:
    """Return what a page can do without; None if the user may not see it, or it is not there."""
    try:
        return await asking
    except HttpError as error:
        if error.status == HTTPStatus.UNAUTHORIZED:
            raise
        log.debug("a part of a page is left out", reason=str(error))
        return None


@asynccontextmanager
async def undoing(undo: Callable[[], Awaitable[object]]) -> AsyncIterator[None]:
    """Undo what was done before, if the block does not succeed."""
    try:
        yield
    except BaseException:
        with trio.CancelScope(shield=True, deadline=trio.current_time() + UNDO_S):
            try:
                await undo()
            except HttpError as error:  # the reason why it is undone says more
                log.warning("half of a change stays", reason=str(error))
        raise
