"""Signing in and out, and changing the project."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import replace
from http import HTTPStatus
from typing import Any, Final

from starlette.datastructures import QueryParams
from starlette.requests import Request
from starlette.responses import Response

from atoll.web import Call, HttpError, Route
from atoll.web.operations import Reply
from dashboard.apis import RECEIPT, Question, ask
from dashboard.csrf import check_origin
from dashboard.formatting import parse_time
from dashboard.page_context import Dashboard, PageContext, View
from dashboard.responses import UNPROCESSABLE, respond
from dashboard.routing import page, read_form, route
from dashboard.session import Session
from dashboard.urls import redirect

DOMAIN: Final = "Default"
KEY_LENGTH_MAX: Final = 64
_NEXT: Final = re.compile(r"[a-z][\w%/.-]*(\?[\w%=&+./~-]*)?", re.ASCII)
"""An address of a page here, and of no other site."""
_WEB: Final = ("http://", "https://")
_LOG_IN: Final = ("auth", "tokens")


async def show_sign_in(dashboard: Dashboard, call: Call[None]) -> Response:
    """Show the form for signing in."""
    return _form(dashboard, call.request, call.request.query_params)


async def sign_in(dashboard: Dashboard, call: Call[None]) -> Response:
    """Sign in, to the user's own project or to the first of those that they can work in."""
    request = call.request
    check_origin(request)
    typed = await read_form(request)
    receipt = dashboard.sessions.reveal(request, typed.get("receipt", ""))
    try:
        session = await _log_in(dashboard, request, typed, receipt)
    except HttpError as error:
        is_half = RECEIPT in error.headers
        hidden = dashboard.sessions.hide(request, error.headers.get(RECEIPT, receipt))
        return _form(
            dashboard,
            request,
            typed,
            "" if is_half else _complaint(error),
            hidden if is_half or receipt else "",
        )
    response, key = redirect(request, _next(typed)), typed.get("key", "")[:KEY_LENGTH_MAX]
    dashboard.sessions.write(request, response, replace(session, browser_key=key))
    return response


async def resume_session(dashboard: Dashboard, call: Call[None]) -> Response:
    """Go on with a session from another network, if the browser shows its key."""
    request = call.request
    check_origin(request)
    session = dashboard.sessions.resume(request, (await read_form(request)).get("key", ""))
    if session is None:
        raise HttpError(401, "Your session has ended. Sign in again.")
    if dashboard.sessions.read(request):  # so its token was revoked, or it has been resumed
        return Response(status_code=HTTPStatus.NO_CONTENT)
    response = Response(status_code=HTTPStatus.CREATED)
    dashboard.sessions.write(request, response, session)
    return response


def _next(typed: QueryParams) -> str:
    after = typed.get("next", "")
    return after if _NEXT.fullmatch(after) else ""


def _form(
    dashboard: Dashboard,
    request: Request,
    typed: QueryParams,
    complaint: str = "",
    receipt: str = "",
) -> Response:
    """Return the form: for the password, or with a receipt for it for the second factor."""
    facts = {
        **dashboard.frame(request, None),
        "user": typed.get("user", ""),
        "domain": typed.get("domain", "") or DOMAIN,
        "next": _next(typed),
        "complaint": complaint,
        "receipt": receipt,
    }
    html = dashboard.templates.render("sign-in.html", facts)
    return respond(request, html, UNPROCESSABLE if complaint else 200)


def _complaint(error: HttpError) -> str:
    if error.status == HTTPStatus.UNAUTHORIZED:
        return "That doesn't match the user name."
    if error.status == HTTPStatus.TOO_MANY_REQUESTS:
        wait_s = error.headers.get("retry-after", "60")
        return f"These were too many tries. Wait {wait_s} seconds, then try again."
    return str(error)


async def _log_in(
    dashboard: Dashboard, request: Request, typed: QueryParams, receipt: str
) -> Session:
    """Return the session of somebody who proves who they are; a receipt stands for the password.

    Raises:
        HttpError: they don't, or can work in no project.
    """
    user = {
        "name": typed.get("user", ""),
        "domain": {"name": typed.get("domain", "") or DOMAIN},
    }
    if receipt:
        method, secret = "totp", {"passcode": typed.get("code", "").replace(" ", "")}
    else:
        method, secret = "password", {"password": typed.get("password", "")}
    proof = {"identity": {"methods": [method], method: {"user": {**user, **secret}}}}
    answer = await _ask_for_token(dashboard, request, proof, {RECEIPT: receipt})
    if "project" in answer.json["token"]:
        return _session(answer)
    token = answer.headers["x-subject-token"]
    question = Question(method="GET", service="identity", path=("auth", "projects"))
    found = (await ask(dashboard.operations, question, request, token)).json["projects"]
    if not found:
        raise HttpError(403, "You are in no project yet. Ask the operator of this cloud for one.")
    first = min(found, key=lambda one: str(one["name"]))
    return await _enter(dashboard, request, token, first["id"])


async def _enter(dashboard: Dashboard, request: Request, token: str, project_id: str) -> Session:
    """Return a session for a project, for somebody who has a token already."""
    proof = {
        "identity": {"methods": ["token"], "token": {"id": token}},
        "scope": {"project": {"id": project_id}},
    }
    return _session(await _ask_for_token(dashboard, request, proof))


async def _ask_for_token(
    dashboard: Dashboard,
    request: Request,
    proof: Mapping[str, object],
    headers: Mapping[str, str] | None = None,
) -> Reply:
    question = Question(
        method="POST",
        service="identity",
        path=_LOG_IN,
        body={"auth": proof},
        headers=headers or {},
    )
    return await ask(dashboard.operations, question, request)


def _session(answer: Reply) -> Session:
    told: Mapping[str, Any] = answer.json["token"]
    return Session(
        token=answer.headers["x-subject-token"],
        expires_s=parse_time(told["expires_at"]).timestamp(),
        user_id=told["user"]["id"],
        user=told["user"]["name"],
        project_id=told["project"]["id"],
        project=told["project"]["name"],
        roles=sorted(one["name"] for one in told["roles"]),
        regions={
            one["region"]: one["url"]
            for service in told["catalog"]
            if service["type"] == "dashboard"
            for one in service["endpoints"]
            if one["interface"] == "public" and one["region"] and one["url"].startswith(_WEB)
        },
    )


async def list_own_projects(visit: PageContext) -> View:
    """Show the projects that the user can work in; the script puts them into the menu."""
    return View("projects.html", projects=await visit.all("identity", "auth", "projects"))


async def change_project(visit: PageContext) -> Response:
    """Work in another project from now on."""
    project_id = (await read_form(visit.request)).get("project", "")
    try:
        session = await _enter(visit.dashboard, visit.request, visit.session.token, project_id)
    except HttpError as error:
        if error.status == HTTPStatus.UNAUTHORIZED:
            raise HttpError(403, "You have no role in this project.") from error
        raise
    response, session = visit.go(), replace(session, browser_key=visit.session.browser_key)
    visit.dashboard.sessions.write(visit.request, response, session)
    return response


async def sign_out(visit: PageContext) -> Response:
    """Sign out: the token is worth nothing any more, wherever it may be."""
    token = {"x-subject-token": visit.session.token}
    await visit.ask("DELETE", "identity", "auth", "tokens", headers=token)
    response = visit.go("sign-in")
    visit.dashboard.sessions.end(visit.request, response)
    return response


ROUTES = (
    Route("GET", "/sign-in", show_sign_in, "dashboard:look", is_change=False),
    Route("POST", "/sign-in", sign_in, "dashboard:look", is_change=False),
    Route("POST", "/resume", resume_session, "dashboard:look", is_change=False),
    *page("/projects", list_own_projects),
    route("POST", "/project", change_project),
    route("POST", "/sign-out", sign_out),
)
