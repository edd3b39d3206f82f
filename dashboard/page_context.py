"""The context that page handlers receive: session, form, and clients for the cloud's APIs."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from http import HTTPStatus
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Protocol, TypeAlias
from urllib.parse import urlsplit

import trio
from markupsafe import Markup
from starlette.datastructures import QueryParams
from starlette.requests import Request
from starlette.responses import Response

from atoll.config import Config, ServerSettings
from atoll.log import get_logger
from atoll.oidc import Providers
from atoll.web import Call, HttpError
from atoll.web.operations import Operations
from atoll.world import World, wall_s
from dashboard import rollback
from dashboard.apis import ApiRequest, Query, send
from dashboard.menu import IAM_MENU, OWN_KEYS, MenuEntry, current, is_store_only, visible_entries
from dashboard.rendering import Templates
from dashboard.session import Session, Sessions
from dashboard.store.connections import Store
from dashboard.store.iam import Iam
from dashboard.store.s3 import Bucket
from dashboard.store.s3_account import S3Account
from dashboard.store.swift import Account
from dashboard.tasks import Tasks
from dashboard.urls import address, path_of, redirect, root_of

if TYPE_CHECKING:
    from compute.facade import ConsoleService
    from identity.facade import Identity

UNDO_S: Final = rollback.UNDO_S
undoing: Final = rollback.undoing
PAGES_MAX: Final = 20
"""The most pages of an API listing that are fetched to render one dashboard page."""
_DONE: Final = "done: "
"""Prefix that distinguishes status messages in URLs from other sealed values."""
Resource: TypeAlias = Mapping[str, Any]
"""A resource as an API returns it."""

log = get_logger()


class View:
    """The name of a template and the variables to render it with."""

    def __init__(self, template: str, /, **variables: object) -> None:
        self.template = template
        self.variables = variables
        self.facts = variables  # the released name


Show: TypeAlias = Callable[["PageContext"], Awaitable[View]]
"""A handler that shows a page."""
Act: TypeAlias = Callable[["PageContext"], Awaitable[View | Response | str]]
"""A handler of a form. A string result reloads the page with that status message."""


class PageExtensions(Protocol):
    """What installed packages add to pages; `dashboard.extensions` implements it."""

    def actions_on(self, path: str) -> Sequence[object]:
        """Return the buttons added to the page with this route, for its template."""

    def handlers_on(self, path: str) -> Mapping[str, Act]:
        """Return the handlers of those buttons by action name."""

    async def panels_on(self, path: str, context: PageContext, /) -> Sequence[Markup]:
        """Return the HTML of the panels added to the page with this route."""

    async def serve_page(self, context: PageContext) -> Response:
        """Respond to a request for an added page."""


@dataclass(frozen=True, slots=True)
class Dashboard:
    """The state that all requests to the running dashboard share.

    Attributes:
        operations: the APIs of the services in this process.
        consoles: None if the console service is not enabled.
        places: all menu entries.
        stopping: set when the cloud shuts down.
        data: the node's data folder, for the commands that operators see.
        providers: the OpenID Connect providers, whose cached keys it shares with identity.
        identity: checks the access keys of IAM users; without it, they cannot sign in.
    """

    operations: Operations
    store: Store
    consoles: ConsoleService | None
    sessions: Sessions
    templates: Templates
    extensions: PageExtensions
    places: Sequence[MenuEntry]
    world: World
    config: Config
    stopping: trio.Event
    tasks: Tasks = field(default_factory=Tasks)
    data: Path = field(default_factory=Path)
    providers: Providers = field(default_factory=dict)
    identity: Identity | None = None

    def store_url(self, request: Request) -> str:
        """Return the store's URL for a browser, which may not reach a container's own address."""
        server, own, host = (
            self.config[ServerSettings],
            urlsplit(self.store.url),
            request.url.hostname,
        )
        if public := self.config.value("swift.storage_url"):
            return str(public).rstrip("/")
        if server.name or not host or not server.listen.startswith(("0.0.0.0:", "[::]:")):
            return self.store.url
        return f"{own.scheme}://{f'[{host}]' if ':' in host else host}:{own.port}"

    def frame(self, request: Request, session: Session | None) -> dict[str, Any]:
        """Return the variables that every template receives."""
        path, query = path_of(request).lstrip("/"), request.query_params
        has_rights = request.scope["atoll"].get("knows_administrators", True)
        is_operator = bool(session and session.is_admin and has_rights)
        is_limited = bool(session and session.is_limited)
        menu = IAM_MENU if is_limited else self.places
        places = visible_entries(menu, self.operations, is_operator=is_operator)
        if session and session.has_own_keys:
            places.append(OWN_KEYS)
        done = self.sessions.reveal(request, query["done"]) if "done" in query else ""
        return {
            "root": root_of(request),
            "path": path,
            "here": path + address(**{**query, "done": ""}),
            "query": query,
            "session": session,
            "is_operator": is_operator,
            "is_limited": is_limited,
            "is_store_only": is_limited or is_store_only(self.operations),
            "data_folder": str(self.data) if is_operator else "",
            "services": self.operations,
            "store_url": self.store_url(request),
            "places": places,
            "place": current(places, path),
            "done": done.removeprefix(_DONE) if done.startswith(_DONE) else "",
            "typed": QueryParams(),
            **dict.fromkeys(("complaints", "panels", "buttons", "alerts"), ()),
        }


class PageContext:
    """A request of a signed-in user. Methods that call a service may raise `HttpError`.

    Attributes:
        path: the route's path parameters.
        query: the URL's query parameters.
        form: the submitted form; empty for a GET request.
        errors: messages about failed actions, shown at the top of the page.
    """

    def __init__(self, dashboard: Dashboard, call: Call[Any], session: Session) -> None:
        self.dashboard = dashboard
        self.request = call.request
        self.session = session
        self.path = call.path
        self.query = call.request.query_params
        self.form = QueryParams()
        self.errors: list[str] = []

    @property
    def objects(self) -> Account:
        """A client for the project's buckets: Swift's, or S3's for an IAM user."""
        client = S3Account if self.session.is_limited else Account
        return client(self.dashboard.store, self.session, self.dashboard.store_url(self.request))

    @property
    def iam(self) -> Iam:
        """An IAM client for the project's account."""
        return Iam(self.dashboard.store, self.session)

    @property
    def bucket(self) -> Bucket:
        """An S3 client for the bucket in the path, for features that Swift lacks."""
        return Bucket(self.dashboard.store, self.session, self.path["bucket"])

    @property
    def now_s(self) -> float:
        """The current Unix time."""
        return wall_s(self.dashboard.world.clock)

    @property
    def is_following(self) -> bool:
        """Whether this is the page's event stream, which carries live updates."""
        return "text/event-stream" in self.request.headers.get("accept", "")

    def has(self, service: str) -> bool:
        """Return whether a service is enabled."""
        return service in self.dashboard.operations

    async def rights(self, path: str, *actions: str) -> Sequence[str]:
        """Return the S3 actions that a page offers for `bucket/name`, such as "PutObject".

        Only an IAM user's are filtered. This merely hides controls: the store authorizes their use.
        """
        allowed = (
            await optional(self.iam.allowed(path, actions)) if self.session.is_limited else None
        )
        return actions if allowed is None else allowed

    def text(self, field: str) -> str:
        """Return the value of a form field, or an empty string."""
        return self.form.get(field, "")

    def number(self, field: str, least: int, most: int = 2**31 - 1) -> int:
        """Return a form field as an integer; raises `HttpError` if invalid or out of range."""
        return whole_number(self.text(field), least, most)

    async def get(self, service: str, *path: str, query: Query | None = None) -> Any:
        """Send a GET request to a service and return the JSON response."""
        return await self.call("GET", service, *path, query=query)

    async def get_one(self, service: str, *path: str) -> Any:
        """Fetch a resource and unwrap it from its envelope, such as `{"server": ...}`."""
        body = await self.get(service, *path)
        return next(iter(body.values())) if len(body) == 1 else body

    async def all(self, service: str, *path: str, **query: str | Sequence[str]) -> list[Resource]:
        """List resources, following pagination. The list is empty if the service is disabled."""
        resources: list[Resource] = []
        for _ in range(PAGES_MAX if self.has(service) else 0):
            entries, marker = _unpack(await self.get(service, *path, query=query))
            resources += entries
            if not marker or "limit" in query:
                break
            query["marker"] = marker
        return resources

    async def call(
        self,
        method: str,
        service: str,
        *path: str,
        query: Query | None = None,
        body: object = None,
        headers: Mapping[str, str] | None = None,
    ) -> Any:
        """Send a request to a service with the user's token and return the JSON response."""
        api_request = ApiRequest(
            method=method,
            service=service,
            path=path,
            query=query or {},
            body=body,
            headers=headers or {},
        )
        dashboard, session = self.dashboard, self.session
        reply = await send(
            dashboard.operations, api_request, self.request, session.token, session.project_id
        )
        return reply.json

    async def for_each(
        self, ids: Iterable[str], action: Callable[[str], Awaitable[object]]
    ) -> None:
        """Run an action for each id; a failure is added to `errors` and does not stop the rest."""
        for id_ in ids:
            try:
                await action(id_)
            except HttpError as error:
                self.errors.append(str(error))

    def seal(self, done: str) -> str:
        """Seal a status message for a URL, so that a forged link cannot display its own text."""
        return done and self.dashboard.sessions.hide(self.request, _DONE + done)

    def redirect(self, *path: str, done: str = "", **query: str) -> Response:
        """Redirect to another page.

        Args:
            path: unencoded segments below the dashboard's root.
            done: the status message to show there.
        """
        return redirect(self.request, address(*path, **query, done=self.seal(done)))

    # Released names, which extensions may still use.
    ask = call
    one = get_one
    go = redirect

    async def each(self, things: Iterable[str], work: Callable[[str], Awaitable[object]]) -> None:
        """Forward to `for_each`."""
        await self.for_each(things, work)

    @property
    def typed(self) -> QueryParams:
        """The released name of `form`."""
        return self.form

    @property
    def complaints(self) -> list[str]:
        """The released name of `errors`."""
        return self.errors


def _unpack(page: Resource) -> tuple[list[Resource], str]:
    """Return the entries of one page of an API listing, and the next page's marker."""
    name = next(key for key, one in page.items() if isinstance(one, list) and "links" not in key)
    links = page.get(f"{name}_links") or page.get("links") or page
    if isinstance(links, list):
        links = {one["rel"]: one["href"] for one in links}
    return page[name], QueryParams(urlsplit(links.get("next") or "").query).get("marker", "")


def whole_number(text: str, least: int, most: int = 2**31 - 1) -> int:
    """Parse an integer from user input.

    Raises:
        HttpError: the text is not an integer, or is out of range.
    """
    text = text.strip()
    if len(text) < 20 and text.removeprefix("-").isdecimal() and least <= int(text) <= most:
        return int(text)
    raise HttpError(400, f"{text[:50]!r} is not valid. Enter an integer from {least} to {most:,}.")


async def optional(asking: Awaitable[Any]) -> Any:
    """Await an optional part of a page; None if the request fails. A 401 still propagates."""
    try:
        return await asking
    except HttpError as error:
        if error.status == HTTPStatus.UNAUTHORIZED:
            raise
        log.debug("omitting part of a page", reason=str(error))
        return None
