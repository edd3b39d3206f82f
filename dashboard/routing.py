"""Turns page handlers and form handlers into routes.

A form is posted to its own page, and its field `do` names the action. If the action fails, the page
is shown again with the error and the submitted values.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from http import HTTPStatus
from typing import Any, Final
from urllib.parse import urlencode

import trio
from starlette.datastructures import QueryParams
from starlette.requests import Request
from starlette.responses import Response

from atoll.failures import TooLargeError
from atoll.web import Call, HttpError, Limits, Problem, Route
from atoll.web.app import read_body
from atoll.web.route import NORMAL
from dashboard import iam_sessions, live
from dashboard.alerts import find_alerts
from dashboard.csrf import check_origin
from dashboard.menu import current
from dashboard.page_context import Act, Dashboard, PageContext, Show, View
from dashboard.responses import UNPROCESSABLE, respond
from dashboard.urls import address, path_of, redirect

FORM_BYTES_MAX: Final = 2 * 2**20
FORM_FIELDS_MAX: Final = 10_000
_INLINE_BYTES_MAX: Final = 64 * 1024
TRANSFER: Final = Limits(deadline_s=24 * 3600.0)
"""Limits for requests whose duration depends on the amount of data."""


def page(
    path: str, show: Show, limits: Limits = NORMAL, /, **actions: Act
) -> tuple[Route[Any, Any], ...]:
    """Return a page's GET and POST routes. Multipart forms go to the action `upload`."""

    async def get(context: PageContext) -> Response:
        return await serve(context, path, show, actions)

    async def post(context: PageContext) -> Response:
        """Handle a form of this page."""
        return await serve(context, path, show, actions)

    get.__name__, get.__doc__, post.__name__ = show.__name__, show.__doc__, f"{show.__name__}_form"
    return route("GET", path, get), route("POST", path, post, limits)


def route(
    method: str,
    path: str,
    handler: Callable[[PageContext], Awaitable[Response]],
    limits: Limits = NORMAL,
) -> Route[Any, Any]:
    """Return a route that requires a session and otherwise redirects to the sign-in page."""

    async def answer(dashboard: Dashboard, call: Call[None]) -> Response:
        if method != "GET":
            check_origin(call.request)
        session = dashboard.sessions.read(call.request)
        if session is None:
            return _redirect_to_sign_in(call.request)
        call.request.scope["atoll"]["user"] = session.user  # for the access log
        try:
            session = await iam_sessions.admit(dashboard, call.request, session, path)
            return await handler(PageContext(dashboard, call, session))
        except HttpError as error:
            if error.status == HTTPStatus.UNAUTHORIZED:  # the token was revoked
                return _redirect_to_sign_in(call.request)
            raise

    answer.__name__, answer.__doc__ = handler.__name__, handler.__doc__
    return Route(method, path, answer, "dashboard:look", is_change=False, limits=limits)


async def serve(
    context: PageContext, path: str, show: Show, actions: Mapping[str, Act]
) -> Response:
    """Respond to a request for a page: render it, stream its live parts, or handle a form."""
    request, extensions = context.request, context.dashboard.extensions
    extended = "" if context.session.is_limited else path  # plug-ins expect a user with a token
    buttons = extensions.actions_on(extended)
    result: View | Response | str = ""
    if request.method == "POST":
        result = await _act(context, {**extensions.handlers_on(extended), **actions})
    elif context.is_following:
        return live.follow(context, partial(_live_parts, context, show))
    if request.method != "POST" or context.errors:
        result = await _with_alerts(context, show)
        panels = await extensions.panels_on(extended, context)
        result.variables.update(buttons=buttons, panels=panels)
    if isinstance(result, str):
        query = address(**{**context.query, "done": context.seal(result)})
        return redirect(request, path_of(request).lstrip("/") + query)
    if isinstance(result, Response):
        return result
    status = UNPROCESSABLE if context.errors else HTTPStatus.OK
    return respond(request, render(context, result), status)


async def _act(context: PageContext, actions: Mapping[str, Act]) -> View | Response | str:
    if context.request.headers.get("content-type", "").startswith("multipart/"):
        context.form = QueryParams(do="upload")
    else:
        context.form = await read_form(context.request)
    if context.text("do") not in actions:
        raise HttpError(400, "This page has no such action. Reload the page.")
    try:
        return await actions[context.text("do")](context)
    except HttpError as error:
        context.errors.append(str(error))
        return ""


async def read_form(request: Request) -> QueryParams:
    """Parse a URL-encoded form, converting CRLF line endings to LF."""
    data = await read_body(request, FORM_BYTES_MAX)
    if data.count(b"&") >= FORM_FIELDS_MAX:
        raise TooLargeError(f"The form has more than {FORM_FIELDS_MAX} fields.")
    if len(data) > _INLINE_BYTES_MAX:  # unquoting can take half a second per MiB
        fields = await trio.to_thread.run_sync(QueryParams, data)
    else:
        fields = QueryParams(data)
    return QueryParams(
        [(name, value.replace("\r\n", "\n")) for name, value in fields.multi_items()]
    )


def render(context: PageContext, view: View) -> str:
    """Return the HTML of a view."""
    frame = context.dashboard.frame(context.request, context.session)
    form = {"typed": context.form, "complaints": context.errors}
    return context.dashboard.templates.render(view.template, {**frame, **form, **view.variables})


async def _live_parts(context: PageContext, show: Show) -> Mapping[str, str]:
    return live.parts_of(render(context, await _with_alerts(context, show)))


async def _with_alerts(context: PageContext, show: Show) -> View:
    """Return a page's view; an operator's overview and the operators' pages get the banner."""
    view = await show(context)
    if context.session.is_admin:
        place = current(context.dashboard.places, path_of(context.request).lstrip("/"))
        if place and (place.is_operators or not place.path):
            view.variables["alerts"] = await find_alerts(context)
    return view


def _is_for_script(request: Request) -> bool:
    return request.headers.get("accept") == "application/json"


def _redirect_to_sign_in(request: Request) -> Response:
    if _is_for_script(request):
        raise HttpError(401, "Your session has ended. Sign in again.")
    path = path_of(request).lstrip("/") if request.method == "GET" else ""
    query = request.url.query if path else ""
    # The script recognizes by `next`, even an empty one, that the request was not carried out.
    return redirect(request, "sign-in?" + urlencode({"next": path + (query and f"?{query}")}))


def show_error(dashboard: Dashboard, request: Request, problem: Problem) -> Response:
    """Return an error page, or only the message if the request came from the script."""
    if _is_for_script(request):
        return respond(request, problem.message, problem.status, media_type="text/plain")
    frame = dashboard.frame(request, dashboard.sessions.read(request))
    html = dashboard.templates.render("error.html", {**frame, "problem": problem})
    return respond(request, html, problem.status)
