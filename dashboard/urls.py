"""Page URLs. All are relative, so that they work under any path behind a proxy."""

from __future__ import annotations

from http import HTTPStatus
from urllib.parse import quote, urlencode

from starlette.requests import Request
from starlette.responses import RedirectResponse, Response

from dashboard.responses import HEADERS


def path_of(request: Request) -> str:
    """Return a request's raw path relative to the dashboard's root."""
    scope = request.scope
    raw: bytes = scope.get("raw_path") or quote(scope["path"]).encode("ascii")
    return raw.decode("latin-1").removeprefix(scope.get("root_path", ""))


def root_of(request: Request) -> str:
    """Return the dashboard's root as a URL relative to the request."""
    path = path_of(request)
    if not path:  # without the trailing slash, URLs resolve against the parent path
        return f"{request.scope['root_path'].rpartition('/')[2]}/"
    return "../" * (path.count("/") - 1) or "./"


def address(*path: str, **query: str) -> str:
    """Return a URL relative to the dashboard's root, omitting empty parameters."""
    encoded = urlencode({name: value for name, value in query.items() if value})
    return "/".join(quote(one, safe="") for one in path) + (encoded and f"?{encoded}")


def redirect(request: Request, to: str) -> Response:
    """Redirect to a URL relative to the dashboard's root."""
    return RedirectResponse(f"{root_of(request)}{to}", HTTPStatus.SEE_OTHER, dict(HEADERS))
