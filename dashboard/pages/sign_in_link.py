"""Signing in with the link that `atoll up` and `atoll dashboard` print.

The code is in the link's fragment, which browsers do not send. So it reaches no access log of Atoll
or of a proxy, and a program that fetches the link for a preview does not use it up. The page's
script posts it.
"""

from __future__ import annotations

from dataclasses import replace
from http import HTTPStatus

from starlette.requests import Request
from starlette.responses import Response

from atoll.web import Call, HttpError, Route
from dashboard.csrf import check_origin
from dashboard.page_context import Dashboard
from dashboard.pages.sign_in import KEY_LENGTH_MAX, authenticate
from dashboard.responses import UNPROCESSABLE, respond
from dashboard.routing import read_form
from dashboard.urls import redirect


async def show_link(dashboard: Dashboard, call: Call[None]) -> Response:
    """Show the page that posts the code of a sign-in link."""
    return _page(dashboard, call.request)


async def use_link(dashboard: Dashboard, call: Call[None]) -> Response:
    """Sign in with the code of a link."""
    request = call.request
    check_origin(request)
    form = await read_form(request)
    code = form.get("code", "").strip().rpartition("#")[2]
    auth = {"identity": {"methods": ["sign_in_code"], "sign_in_code": {"code": code}}}
    try:
        session = await authenticate(dashboard, request, auth)
    except HttpError as error:
        if error.status != HTTPStatus.UNAUTHORIZED:
            raise
        return _page(dashboard, request, is_refused=True)
    response, key = redirect(request, ""), form.get("key", "")[:KEY_LENGTH_MAX]
    dashboard.sessions.write(request, response, replace(session, browser_key=key))
    return response


def _page(dashboard: Dashboard, request: Request, *, is_refused: bool = False) -> Response:
    variables = {**dashboard.frame(request, None), "is_refused": is_refused}
    html = dashboard.templates.render("sign-in-link.html", variables)
    return respond(request, html, UNPROCESSABLE if is_refused else HTTPStatus.OK)


ROUTES = (
    Route("GET", "/link", show_link, "dashboard:look", is_change=False),
    Route("POST", "/link", use_link, "dashboard:look", is_change=False),
)
