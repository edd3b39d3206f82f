"""Sessions, stored in an encrypted and authenticated cookie.

A session expires with its token and is bound to its browser: the cookie alone is valid only with
the same `User-Agent` and from the same network. To resume from another network, the browser
presents a key that it generated at sign-in and stores separately from its cookies.

The cookie has no `Path` attribute, so browsers send it only to the dashboard, under whatever path a
proxy serves it.
"""

from __future__ import annotations

from base64 import urlsafe_b64decode, urlsafe_b64encode
from binascii import Error as Base64Error
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field, replace
from hmac import compare_digest
from ipaddress import ip_network

from pydantic_core import from_json, to_json
from starlette.requests import Request
from starlette.responses import Response

from atoll.crypto.cluster_secret import Secret
from atoll.crypto.sealer import Sealer, UnsealError
from atoll.world import World, wall_s
from identity.facade.key_logins import KeyLogin, LoginCredentials

COOKIE = "atoll"
_CONTEXT = "atoll 2026 sessions of the dashboard"
_HIDDEN = b"in a page: "
_VERSION = 3
_VERSION_OF_KEYS = 4
"""Only the cookies of IAM users have it, so that older releases still read all others."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Session:
    """A signed-in user.

    Attributes:
        token: the project-scoped token for all API requests; empty for an IAM user.
        expires_s: the token's expiry, as Unix time.
        user: the user's name.
        project: the current project's name.
        roles: the user's roles in that project.
        regions: the dashboard URL of each region that has one in the catalog.
        browser_key: identifies the browser after a network change; empty without JavaScript.
        key_login: the login of an IAM user.
        has_own_keys: whether that user could list their keys at sign-in, for the menu.
        credentials: that login's credentials for the current request; never in the cookie.
    """

    token: str
    expires_s: float
    user_id: str
    user: str
    project_id: str
    project: str
    roles: Sequence[str]
    regions: Mapping[str, str]
    browser_key: str = ""
    version: int = _VERSION
    key_login: KeyLogin | None = None
    has_own_keys: bool | None = None
    credentials: LoginCredentials | None = field(default=None, repr=False)

    @property
    def is_limited(self) -> bool:
        """Whether this is an IAM user, who has only S3 and IAM, and only what policies allow."""
        return self.key_login is not None

    @property
    def is_admin(self) -> bool:
        """Whether the operator pages are shown to this user."""
        return "admin" in self.roles


class Sessions:
    """Reads and writes the session cookie."""

    def __init__(self, secret: Secret, world: World) -> None:
        self._sealer = Sealer(secret, _CONTEXT, world.random)
        self._clock = world.clock

    def read(self, request: Request) -> Session | None:
        """Return the request's session, or None if it has no valid one."""
        session, network = self._open(request)
        return session if network == _network(request) else None

    def resume(self, request: Request, browser_key: str) -> Session | None:
        """Return the session if the browser key matches, regardless of the client's network."""
        session, _ = self._open(request)
        known = session.browser_key if session else ""
        return session if known and compare_digest(known.encode(), browser_key.encode()) else None

    def _open(self, request: Request) -> tuple[Session | None, str]:
        try:
            sealed = urlsafe_b64decode(request.cookies.get(COOKIE, ""))
            fields = from_json(self._sealer.open_credential(sealed, _browser(request)))
        except (UnsealError, Base64Error, ValueError):
            return None, ""
        is_known = fields["version"] in (_VERSION, _VERSION_OF_KEYS)
        if not is_known or fields["expires_s"] <= wall_s(self._clock):
            return None, ""
        if "key_login" in fields:
            fields["key_login"] = KeyLogin(*fields["key_login"])
        network = fields.pop("network")
        return Session(**fields), network

    def write(self, request: Request, response: Response, session: Session) -> None:
        """Set the session cookie. The request's path must be right below the dashboard's root."""
        stored = asdict(replace(session, credentials=None))
        fields = {name: value for name, value in stored.items() if value is not None}
        fields["network"] = _network(request)
        fields["version"] = _VERSION_OF_KEYS if session.is_limited else _VERSION
        sealed = self._sealer.seal(to_json(fields), _browser(request))
        set_cookie(request, response, COOKIE, urlsafe_b64encode(sealed).decode("ascii"))

    def hide(self, request: Request, text: str) -> str:
        """Encrypt a value for a form or URL; it is valid only with the same `User-Agent`."""
        sealed = self._sealer.seal(text.encode(), _HIDDEN + _browser(request))
        return urlsafe_b64encode(sealed).decode("ascii")

    def reveal(self, request: Request, hidden: str) -> str:
        """Decrypt a value from `hide`; empty if it is forged or from another browser."""
        try:
            sealed = urlsafe_b64decode(hidden)
            return self._sealer.open_credential(sealed, _HIDDEN + _browser(request)).decode()
        except (UnsealError, ValueError):
            return ""

    def end(self, request: Request, response: Response) -> None:
        """Delete the session cookie."""
        set_cookie(request, response, COOKIE, "", max_age=0)


def set_cookie(
    request: Request, response: Response, name: str, value: str, max_age: int | None = None
) -> None:
    """Set a cookie that scripts cannot read, for the folder of the request's path."""
    response.set_cookie(
        name,
        value,
        max_age,
        path=None,
        secure=request.url.scheme == "https",
        httponly=True,
        samesite="lax",
    )


def _browser(request: Request) -> bytes:
    """Return the `User-Agent`, to which sealed values are bound."""
    return request.headers.get("user-agent", "").encode("latin-1")


def _network(request: Request) -> str:
    """Return the subnets of the peer and of the last address in `X-Forwarded-For`.

    A session requires both to stay the same, so forging the header gains nothing.
    """
    forwarded = ",".join(request.headers.getlist("x-forwarded-for")).rpartition(",")[2].strip()
    subnets = []
    for peer in (request.client.host if request.client else "", forwarded):
        host = peer.removeprefix("::ffff:").partition("%")[0]
        with suppress(ValueError):  # no proxy, or one that connects through a Unix socket
            subnets.append(str(ip_network((host, 64 if ":" in host else 24), strict=False)))
    return " ".join(subnets)
