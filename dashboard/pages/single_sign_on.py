"""Signing in through an OpenID Connect provider.

The secrets of a sign-in stay in an encrypted cookie while the browser is at the provider. So the
server stores nothing for visitors, and a response is of no use in another browser.
"""

from __future__ import annotations

from http import HTTPStatus
from typing import Final, NamedTuple

from pydantic_core import from_json, to_json
from starlette.datastructures import QueryParams
from starlette.requests import Request
from starlette.responses import RedirectResponse, Response

from atoll.oidc import code_flow
from atoll.oidc.code_flow import CodeRequest
from atoll.oidc.errors import InvalidIdTokenError, ProviderUnavailableError
from atoll.web import Call, HttpError, Route
from atoll.world import wall_s
from dashboard.page_context import Dashboard
from dashboard.pages.sign_in import authenticate, next_page, offered_providers, sign_in_form
from dashboard.responses import HEADERS
from dashboard.session import set_cookie
from dashboard.urls import redirect

COOKIE: Final = "atoll-sso"
CALLBACK: Final = "/sso-callback"
LIFETIME_S: Final = 900
NEXT_LENGTH_MAX: Final = 1024
"""Browsers drop a cookie of more than 4 KiB."""
_PREFIX: Final = "sso 1: "
"""Distinguishes the cookie from other sealed values, and versions it."""


class _Pending(NamedTuple):
    """A sign-in that waits for the provider's response."""

    provider: str
    next: str
    expires_s: float
    request: CodeRequest


async def start_single_sign_on(dashboard: Dashboard, call: Call[None]) -> Response:
    """Send the browser to an identity provider."""
    request, query, world = call.request, call.request.query_params, dashboard.world
    provider = offered_providers(dashboard).get(query.get("provider", ""))
    if provider is None:
        raise HttpError(404, "This cloud has no such identity provider.")
    redirect_url = provider.settings.redirect_url or call.url(CALLBACK)
    secrets = code_flow.new_request(redirect_url, world.random)
    after = next_page(query) if len(query.get("next", "")) <= NEXT_LENGTH_MAX else ""
    try:
        url = await code_flow.authorization_url(provider, secrets)
    except ProviderUnavailableError as error:
        return _failed(dashboard, request, after, str(error))
    pending = _Pending(provider.name, after, wall_s(world.clock) + LIFETIME_S, secrets)
    hidden = dashboard.sessions.hide(request, _PREFIX + to_json(pending).decode())
    response = RedirectResponse(url, HTTPStatus.SEE_OTHER, dict(HEADERS))
    set_cookie(request, response, COOKIE, hidden, LIFETIME_S)
    return response


async def finish_single_sign_on(dashboard: Dashboard, call: Call[None]) -> Response:
    """Sign in with the response of an identity provider."""
    request = call.request
    pending = _read_pending(dashboard, request)
    provider = offered_providers(dashboard).get(pending.provider) if pending else None
    if pending is None or provider is None:
        message = "This sign-in has expired, or was started in another browser. Try again."
        return _failed(dashboard, request, "", message)
    try:
        token = await code_flow.redeem(provider, pending.request, request.query_params)
        proof = {"identity_provider": provider.name, "token": token}
        auth = {"identity": {"methods": ["mapped"], "mapped": proof}}
        session = await authenticate(dashboard, request, auth)
    except (InvalidIdTokenError, ProviderUnavailableError, HttpError) as error:
        return _failed(dashboard, request, pending.next, str(error))
    response = redirect(request, pending.next)
    set_cookie(request, response, COOKIE, "", max_age=0)
    dashboard.sessions.write(request, response, session)
    return response


def _read_pending(dashboard: Dashboard, request: Request) -> _Pending | None:
    text = dashboard.sessions.reveal(request, request.cookies.get(COOKIE, ""))
    if not text.startswith(_PREFIX):
        return None
    provider, after, expires_s, secrets = from_json(text.removeprefix(_PREFIX))
    pending = _Pending(provider, after, expires_s, CodeRequest(*secrets))
    return pending if wall_s(dashboard.world.clock) < expires_s else None


def _failed(dashboard: Dashboard, request: Request, after: str, message: str) -> Response:
    return sign_in_form(dashboard, request, QueryParams(next=after), provider_error=message)


ROUTES = (
    Route("GET", "/sso", start_single_sign_on, "dashboard:look"),
    Route("GET", CALLBACK, finish_single_sign_on, "dashboard:look"),
)
