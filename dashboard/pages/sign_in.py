"""Signing in and out, and switching projects."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import replace
from http import HTTPStatus
from math import ceil
from typing import Any, Final

from starlette.datastructures import QueryParams
from starlette.requests import Request
from starlette.responses import Response

from atoll.failures import TooManyError
from atoll.oidc import Providers
from atoll.web import Call, HttpError, Route
from atoll.web.operations import Reply
from dashboard import iam_sessions
from dashboard.apis import RECEIPT, ApiRequest, send
from dashboard.csrf import check_origin
from dashboard.formatting import parse_time
from dashboard.page_context import Dashboard, PageContext, View
from dashboard.responses import UNPROCESSABLE, respond
from dashboard.routing import page, read_form, route
from dashboard.session import Session
from dashboard.urls import redirect
from identity.defaults import DEMO

DOMAIN: Final = "Default"
KEY_LENGTH_MAX: Final = 64
_NEXT: Final = re.compile(r"[a-z][\w%/.-]*(\?[\w%=&+./~-]*)?", re.ASCII)
"""Matches only relative URLs of this dashboard, which prevents open redirects."""
_WEB: Final = ("http://", "https://")
_LOG_IN: Final = ("auth", "tokens")


async def show_sign_in(dashboard: Dashboard, call: Call[None]) -> Response:
    """Show the form for signing in."""
    return sign_in_form(dashboard, call.request, call.request.query_params)


async def sign_in(dashboard: Dashboard, call: Call[None]) -> Response:
    """Sign in to the user's default project, or else to `demo` or their first project."""
    request = call.request
    check_origin(request)
    form = await read_form(request)
    receipt = dashboard.sessions.reveal(request, form.get("receipt", ""))
    try:
        session = await _log_in(dashboard, request, form, receipt)
    except HttpError as error:
        is_half = RECEIPT in error.headers
        hidden = dashboard.sessions.hide(request, error.headers.get(RECEIPT, receipt))
        return sign_in_form(
            dashboard,
            request,
            form,
            "" if is_half else _sign_in_error(error),
            hidden if is_half or receipt else "",
        )
    response, key = redirect(request, next_page(form)), form.get("key", "")[:KEY_LENGTH_MAX]
    dashboard.sessions.write(request, response, replace(session, browser_key=key))
    return response


async def resume_session(dashboard: Dashboard, call: Call[None]) -> Response:
    """Resume a session from another network, if the browser presents its key."""
    request = call.request
    check_origin(request)
    session = dashboard.sessions.resume(request, (await read_form(request)).get("key", ""))
    if session is None:
        raise HttpError(401, "Your session has ended. Sign in again.")
    if dashboard.sessions.read(request):  # the token was revoked, or the session is already resumed
        return Response(status_code=HTTPStatus.NO_CONTENT)
    response = Response(status_code=HTTPStatus.CREATED)
    dashboard.sessions.write(request, response, session)
    return response


def offered_providers(dashboard: Dashboard) -> Providers:
    """Return the identity providers through which a browser can sign in."""
    return {name: one for name, one in dashboard.providers.items() if one.settings.client_id}


def next_page(form: QueryParams) -> str:
    """Return the page to show after signing in."""
    after = form.get("next", "")
    return after if _NEXT.fullmatch(after) else ""


def sign_in_form(
    dashboard: Dashboard,
    request: Request,
    form: QueryParams,
    message: str = "",
    receipt: str = "",
    *,
    provider_error: str = "",
) -> Response:
    """Return the sign-in form; with an auth receipt, it asks for the second factor."""
    variables = {
        **dashboard.frame(request, None),
        "user": form.get("user", ""),
        "domain": form.get("domain", "") or DOMAIN,
        "next": next_page(form),
        "complaint": message,
        "receipt": receipt,
        "providers": {
            name: one.settings.title or name for name, one in offered_providers(dashboard).items()
        },
        "provider_error": provider_error,
    }
    html = dashboard.templates.render("sign-in.html", variables)
    return respond(request, html, UNPROCESSABLE if message or provider_error else 200)


def _sign_in_error(error: HttpError) -> str:
    if error.status == HTTPStatus.UNAUTHORIZED:
        return "Incorrect user name, password or one-time code."
    if error.status == HTTPStatus.TOO_MANY_REQUESTS:
        wait_s = error.headers.get("retry-after", "60")
        return f"Too many failed attempts. Wait {wait_s} seconds, then try again."
    return str(error)


async def _log_in(
    dashboard: Dashboard, request: Request, form: QueryParams, receipt: str
) -> Session:
    """Return the session for an access key, a password, or a receipt and a TOTP code.

    Raises:
        HttpError: authentication failed, or the user has no project.
    """
    user = {
        "name": form.get("user", ""),
        "domain": {"name": form.get("domain", "") or DOMAIN},
    }
    if receipt:
        method, secret = "totp", {"passcode": form.get("code", "").replace(" ", "")}
    else:
        method, secret = "password", {"password": form.get("password", "")}
        try:
            key = form.get("user", ""), secret["password"]
            if session := await iam_sessions.start(dashboard, request, *key):
                return session
        except TooManyError as error:
            wait = {"retry-after": str(ceil(error.retry_after_s))}
            raise HttpError(HTTPStatus.TOO_MANY_REQUESTS, str(error), wait) from error
    auth = {"identity": {"methods": [method], method: {"user": {**user, **secret}}}}
    return await authenticate(dashboard, request, auth, receipt)


async def authenticate(
    dashboard: Dashboard,
    request: Request,
    auth: Mapping[str, object],
    receipt: str = "",
) -> Session:
    """Request a token; return a session in the default project, or else in `demo` or the first.

    `demo` is the project of credentials.env.

    Raises:
        HttpError: authentication failed, or the user has no project.
    """
    response = await _request_token(dashboard, request, auth, {RECEIPT: receipt})
    if "project" in response.json["token"]:
        return _session(response)
    token = response.headers["x-subject-token"]
    api_request = ApiRequest(method="GET", service="identity", path=("auth", "projects"))
    projects = (await send(dashboard.operations, api_request, request, token)).json["projects"]
    if not projects:
        raise HttpError(403, "You have no role in any project. Ask the cloud's operator for one.")
    first = min(projects, key=lambda one: (one["id"] != DEMO, str(one["name"])))
    return await _enter(dashboard, request, token, first["id"])


async def _enter(dashboard: Dashboard, request: Request, token: str, project_id: str) -> Session:
    """Rescope a token to a project and return the new session."""
    auth = {
        "identity": {"methods": ["token"], "token": {"id": token}},
        "scope": {"project": {"id": project_id}},
    }
    return _session(await _request_token(dashboard, request, auth))


async def _request_token(
    dashboard: Dashboard,
    request: Request,
    auth: Mapping[str, object],
    headers: Mapping[str, str] | None = None,
) -> Reply:
    api_request = ApiRequest(
        method="POST",
        service="identity",
        path=_LOG_IN,
        body={"auth": auth},
        headers=headers or {},
    )
    return await send(dashboard.operations, api_request, request)


def _session(response: Reply) -> Session:
    token: Mapping[str, Any] = response.json["token"]
    return Session(
        token=response.headers["x-subject-token"],
        expires_s=parse_time(token["expires_at"]).timestamp(),
        user_id=token["user"]["id"],
        user=token["user"]["name"],
        project_id=token["project"]["id"],
        project=token["project"]["name"],
        roles=sorted(one["name"] for one in token["roles"]),
        regions={
            one["region"]: one["url"]
            for service in token["catalog"]
            if service["type"] == "dashboard"
            for one in service["endpoints"]
            if one["interface"] == "public" and one["region"] and one["url"].startswith(_WEB)
        },
    )


async def list_own_projects(context: PageContext) -> View:
    """Show the user's projects; the script copies them into the project menu."""
    return View("projects.html", projects=await context.all("identity", "auth", "projects"))


async def change_project(context: PageContext) -> Response:
    """Switch the session to another project."""
    project_id = (await read_form(context.request)).get("project", "")
    try:
        session = await _enter(
            context.dashboard, context.request, context.session.token, project_id
        )
    except HttpError as error:
        if error.status == HTTPStatus.UNAUTHORIZED:
            raise HttpError(403, "You have no role in this project.") from error
        raise
    response, session = (
        context.redirect(),
        replace(session, browser_key=context.session.browser_key),
    )
    context.dashboard.sessions.write(context.request, response, session)
    return response


async def sign_out(context: PageContext) -> Response:
    """Sign out and revoke the session's token."""
    if context.session.is_limited:
        await iam_sessions.end(context.dashboard, context.session)
    else:
        token = {"x-subject-token": context.session.token}
        await context.call("DELETE", "identity", "auth", "tokens", headers=token)
    response = context.redirect("sign-in")
    context.dashboard.sessions.end(context.request, response)
    return response


ROUTES = (
    Route("GET", "/sign-in", show_sign_in, "dashboard:look", is_change=False),
    Route("POST", "/sign-in", sign_in, "dashboard:look", is_change=False),
    Route("POST", "/resume", resume_session, "dashboard:look", is_change=False),
    *page("/projects", list_own_projects),
    route("POST", "/project", change_project),
    route("POST", "/sign-out", sign_out),
)
