"""Who is signed in: a cookie that only this cloud can read or write.

It ends with its token, and is bound to its browser. The cookie alone is good only with the same
`User-Agent` and from the same network. To go on from another one, the browser shows a key that it
made when its user signed in, and keeps apart from its cookies.

The cookie has no path of its own, so browsers send it to the dashboard alone, wherever a proxy has
put that.
"""

from __future__ import annotations

from base64 import urlsafe_b64decode, urlsafe_b64encode
from binascii import Error as Base64Error
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass
from hmac import compare_digest
from ipaddress import ip_network

from pydantic_core import from_json, to_json
from starlette.requests import Request
from starlette.responses import Response

from atoll.sealer import Sealer, UnsealError
from atoll.world import World, wall_s

COOKIE = "atoll"
_CONTEXT = "atoll 2026 sessions of the dashboard"
_HIDDEN = b"in a page: "
_VERSION = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class Session:
    """Somebody who is signed in.

    Attributes:
        token: for the project; each question to a service carries it.
        expires_s: when the token ends, in seconds since 1970.
        user: their name.
        project_id: of the project that they work in.
        project: its name.
        roles: that they have there.
        regions: name → address of its dashboard, for the regions that the catalogue has one of.
        browser_key: proves the browser in another network; empty if it runs no script.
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

    @property
    def is_admin(self) -> bool:
        """Whether they are offered the operator's pages."""
        return "admin" in self.roles


class Sessions:
    """Reads and writes the cookie.

    Args:
        world: clock and random numbers.
    """

    def __init__(self, secret: bytes, world: World) -> None:
        self._sealer = Sealer(secret, _CONTEXT, world.random)
        self._clock = world.clock

    def read(self, request: Request) -> Session | None:
        """Return who sends a request; None if nobody is signed in there."""
        session, network = self._open(request)
        return session if network == _network(request) else None

    def resume(self, request: Request, browser_key: str) -> Session | None:
        """Return the session of a browser that shows its key, in whatever network it is."""
        session, _ = self._open(request)
        known = session.browser_key if session else ""
        return session if known and compare_digest(known.encode(), browser_key.encode()) else None

    def _open(self, request: Request) -> tuple[Session | None, str]:
        try:
            sealed = urlsafe_b64decode(request.cookies.get(COOKIE, ""))
            facts = from_json(self._sealer.open(sealed, _browser(request)))
        except (UnsealError, Base64Error, ValueError):
            return None, ""
        if facts["version"] != _VERSION or facts["expires_s"] <= wall_s(self._clock):
            return None, ""
        network = facts.pop("network")
        return Session(**facts), network

    def write(self, request: Request, response: Response, session: Session) -> None:
        """Have a browser keep a session. The page must stand right below the dashboard's root."""
        facts = {**asdict(session), "network": _network(request)}
        sealed = self._sealer.seal(to_json(facts), _browser(request))
        _set(request, response, urlsafe_b64encode(sealed).decode("ascii"))

    def hide(self, request: Request, text: str) -> str:
        """Return a text that a page can carry back to us, and nobody can read or use elsewhere."""
        sealed = self._sealer.seal(text.encode(), _HIDDEN + _browser(request))
        return urlsafe_b64encode(sealed).decode("ascii")

    def reveal(self, request: Request, hidden: str) -> str:
        """Return a text that was hidden; empty if it was not, or for another browser."""
        try:
            sealed = urlsafe_b64decode(hidden)
            return self._sealer.open(sealed, _HIDDEN + _browser(request)).decode()
        except (UnsealError, ValueError):
            return ""

    def end(self, request: Request, response: Response) -> None:
        """Have a browser forget its session."""
        _set(request, response, "", max_age=0)


def _set(request: Request, response: Response, value: str, max_age: int | None = None) -> None:
    response.set_cookie(
        COOKIE,
        value,
        max_age,
        path=None,
        secure=request.url.scheme == "https",
        httponly=True,
        samesite="lax",
    )


def _browser(request: Request) -> bytes:
    """Return what tells one browser from another."""
    return request.headers.get("user-agent", "").encode("latin-1")


def _network(request: Request) -> str:
    """Return the network of the peer, and of the client that the peer names if it is a proxy.

    Both have to stay the same, so a forged header gains nothing.
    """
    named = ",".join(request.headers.getlist("x-forwarded-for")).rpartition(",")[2].strip()
    found = []
    for one in (request.client.host if request.client else "", named):
        host = one.removeprefix("::ffff:").partition("%")[0]
        with suppress(ValueError):  # there is no proxy, or it comes by a Unix socket
            found.append(str(ip_network((host, 64 if ":" in host else 24), strict=False)))
    return " ".join(found)
