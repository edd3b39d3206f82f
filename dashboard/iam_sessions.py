"""Sessions of IAM users, who sign in with an access key and its secret.

Such a session has no token. Each request to the store is signed with credentials that have the
key's rights, so the store authorizes it, and the dashboard lends the user nothing.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from starlette.requests import Request

from atoll.failures import UnauthenticatedError
from atoll.web import HttpError
from dashboard.page_context import Dashboard, optional
from dashboard.session import Session
from dashboard.store.iam import Iam
from identity.facade import key_logins

_PAGES: Final = ("/", "/search", "/own-keys", "/objects")
"""With signing out and those below `/objects`, the only routes that IAM users have."""


async def start(
    dashboard: Dashboard, request: Request, access_key: str, secret: str
) -> Session | None:
    """Return a new session; None unless this is a valid key of an IAM user.

    Raises:
        TooManyError: the browser has sent too many wrong secrets.
    """
    if dashboard.identity is None:
        return None
    result = await key_logins.log_in(dashboard.identity, access_key, secret, _address(request))
    if result is None:
        return None
    login, user = result
    session = Session(
        token="",
        expires_s=login.expires_s,
        user_id=user.key.id,
        user=user.name,
        project_id=user.project_id,
        project="",
        roles=(),
        regions={},
        key_login=login,
    )
    iam = Iam(dashboard.store, await admit(dashboard, request, session, "/own-keys"))
    return replace(session, has_own_keys=bool(await optional(iam.call("ListAccessKeys"))))


async def admit(dashboard: Dashboard, request: Request, session: Session, route: str) -> Session:
    """Return an IAM user's session with its current credentials, and any other unchanged.

    Raises:
        HttpError: the session has ended, or IAM users do not have this route.
    """
    if session.key_login is None or dashboard.identity is None:
        return session
    if route == "/sign-out":  # must work even if the store cannot confirm the key
        return session
    try:
        credentials = await key_logins.credentials_of(
            dashboard.identity,
            session.key_login,
            _address(request),
            is_encrypted=request.url.scheme == "https",
        )
    except UnauthenticatedError as error:
        raise HttpError(401, str(error)) from error
    if route not in _PAGES and not route.startswith("/objects/"):
        raise HttpError(403, "With an access key, you can use only buckets and your own keys.")
    return replace(session, credentials=credentials)


async def end(dashboard: Dashboard, session: Session) -> None:
    """Revoke an IAM user's session, so that a copy of its cookie is useless."""
    if session.key_login is not None and dashboard.identity is not None:
        await key_logins.log_out(dashboard.identity, session.key_login)


def _address(request: Request) -> str:
    return request.client.host if request.client else ""
