"""Turns pages and their actions into routes.

A form is sent to the page that it stands on, and its field `do` names the action. If the action is
refused, the page comes back with the reason and with what was typed.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from http import HTTPStatus
from typing import Any, Final, TypeAlias
from urllib.parse import urlencode

import trio
from starlette.datastructures import QueryParams
from starlette.requests import Request
from starlette.responses import Response

from atoll.failures import TooLargeError
from atoll.web import Call, HttpError, Limits, Problem, Route
from atoll.web.app import read_body
from atoll.web.route import NORMAL
from dashboard import live
from dashboard.csrf import check_origin
from dashboard.page_context import Dashboard, PageContext, View
from dashboard.responses import UNPROCESSABLE, respond
from dashboard.urls import address, path_of, redirect

FORM_BYTES_MAX: Final = 2 * 2**20
FORM_FIELDS_MAX: Final = 10_000
_INLINE_BYTES_MAX: Final = 64 * 1024
TRANSFER: Final = Limits(deadline_s=24 * 3600.0)
"""For work that takes as long as there are bytes or objects."""

Show: TypeAlias = Callable[[PageContext], Awaitable[View]]
Act: TypeAlias = Callable[[PageContext], Awaitable[View | Response | str]]
"""Does what a form asks for. A text leads back to the same page, as its message."""


def page(
    path: str, show: Show, limits: Limits = NORMAL, /, **actions: Act
) -> tuple[Route[Any, Any], ...]:
    """Return the routes of a page and its forms; a form with files is for the action `upload`."""

    async def get(visit: PageContext) -> Response:
        return await serve(visit, path, show, actions)

    async def post(visit: PageContext) -> Response:
        """Do what a form of that page asks for."""
        return await serve(visit, path, show, actions)

    get.__name__, get.__doc__, post.__name__ = show.__name__, show.__doc__, f"{show.__name__}_form"
    return route("GET", path, get), route("POST", path, post, limits)


def route(
    method: str,
    path: str,
    handler: Callable[[PageContext], Awaitable[Response]],
    limits: Limits = NORMAL,
) -> Route[Any, Any]:
    """Return a route for those who are signed in; others are asked to sign in."""

    async def answer(dashboard: Dashboard, call: Call[None]) -> Response:
        if method != "GET":
            check_origin(call.request)
        session = dashboard.sessions.read(call.request)
        if session is None:
            return _ask_to_sign_in(call.request)
        call.request.scope["atoll"]["user"] = session.user  # for the access log
        try:
            return await handler(PageContext(dashboard, call, session))
        except HttpError as error:
            if error.status == HTTPStatus.UNAUTHORIZED:  # the token was revoked
                return _ask_to_sign_in(call.request)
            raise

    answer.__name__, answer.__doc__ = handler.__name__, handler.__doc__
    return Route(method, path, answer, "dashboard:look", is_change=False, limits=limits)


async def serve(visit: PageContext, path: str, show: Show, actions: Mapping[str, Act]) -> Response:
    """Answer a request to a page: for itself, for its live parts, or with one of its forms."""
    request, extensions = visit.request, visit.dashboard.extensions
    buttons = extensions.actions_on(path)
    found: View | Response | str = ""
    if request.method == "POST":
        found = await _act(visit, {**{one.name: one.run for one in buttons}, **actions})
    elif visit.is_following:
        return live.follow(visit, partial(_live_parts, visit, show))
    if request.method != "POST" or visit.complaints:
        found = await show(visit)
        found.facts.update(buttons=buttons, panels=await extensions.panels_on(path, visit))
    if isinstance(found, str):
        query = address(**{**visit.query, "done": visit.seal(found)})
        return redirect(request, path_of(request).lstrip("/") + query)
    if isinstance(found, Response):
        return found
    status = UNPROCESSABLE if visit.complaints else HTTPStatus.OK
    return respond(request, render(visit, found), status)


async def _act(visit: PageContext, actions: Mapping[str, Act]) -> View | Response | str:
    if visit.request.headers.get("content-type", "").startswith("multipart/"):
        visit.typed = QueryParams(do="upload")
    else:
        visit.typed = await read_form(visit.request)
    if visit.text("do") not in actions:
        raise HttpError(400, "This page has no such button. Load it again.")
    try:
        return await actions[visit.text("do")](visit)
    except HttpError as error:
        visit.complaints.append(str(error))
        return ""


async def read_form(request: Request) -> QueryParams:
    """Return what was sent with a form. Lines end as they do on the cloud's machines."""
    data = await read_body(request, FORM_BYTES_MAX)
    if data.count(b"&") >= FORM_FIELDS_MAX:
        raise TooLargeError(f"The form has more than {FORM_FIELDS_MAX} fields.")
    if len(data) > _INLINE_BYTES_MAX:  # unquoting can take half a second per MiB
        sent = await trio.to_thread.run_sync(QueryParams, data)
    else:
        sent = QueryParams(data)
    return QueryParams([(name, value.replace("\r\n", "\n")) for name, value in sent.multi_items()])


def render(visit: PageContext, view: View) -> str:
    """Return the HTML of a view."""
    frame = visit.dashboard.frame(visit.request, visit.session)
    facts = {**frame, "typed": visit.typed, "complaints": visit.complaints, **view.facts}
    return visit.dashboard.templates.render(view.template, facts)


async def _live_parts(visit: PageContext, show: Show) -> Mapping[str, str]:
    return live.parts_of(render(visit, await show(visit)))


def _is_for_script(request: Request) -> bool:
    return request.headers.get("accept") == "application/json"


def _ask_to_sign_in(request: Request) -> Response:
    if _is_for_script(request):
        raise HttpError(401, "Your session has ended. Sign in again.")
    came = path_of(request).lstrip("/") if request.method == "GET" else ""
    query = request.url.query if came else ""
    # By `next`, also an empty one, the script knows that nothing was done.
    return redirect(request, "sign-in?" + urlencode({"next": came + (query and f"?{query}")}))


def show_error(dashboard: Dashboard, request: Request, problem: Problem) -> Response:
    """Return the page of an error; for the script, only its sentence."""
    if _is_for_script(request):
        return respond(request, problem.message, problem.status, media_type="text/plain")
    frame = dashboard.frame(request, dashboard.sessions.read(request))
    html = dashboard.templates.render("error.html", {**frame, "problem": problem})
    return respond(request, html, problem.status)
