"""Addresses of pages. All are relative, so that they hold below whatever path a proxy chooses."""

from __future__ import annotations

from http import HTTPStatus
from urllib.parse import quote, urlencode

from starlette.requests import Request
from starlette.responses import RedirectResponse, Response

from dashboard.responses import HEADERS


def path_of(request: Request) -> str:
    """Return the path of a request below the dashboard's root, as it was sent."""
    scope = request.scope
    raw: bytes = scope.get("raw_path") or quote(scope["path"]).encode("ascii")
    return raw.decode("latin-1").removeprefix(scope.get("root_path", ""))


def root_of(request: Request) -> str:
    """Return the dashboard's root as a relative address."""
    path = path_of(request)
    if not path:  # the root without its slash is a file in the folder above
        return f"{request.scope['root_path'].rpartition('/')[2]}/"
    return "../" * (path.count("/") - 1) or "./"


def address(*path: str, **query: str) -> str:
    """Return an address below the dashboard's root; empty parameters are left out."""
    told = urlencode({name: value for name, value in query.items() if value})
    return "/".join(quote(one, safe="") for one in path) + (told and f"?{told}")


def redirect(request: Request, to: str) -> Response:
    """Lead on to an address below the dashboard's root."""
    return RedirectResponse(f"{root_of(request)}{to}", HTTPStatus.SEE_OTHER, dict(HEADERS))
