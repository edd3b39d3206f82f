"""Serves static files: style sheets, scripts and icons."""

from __future__ import annotations

from pathlib import PurePath

from starlette.responses import Response

from atoll.failures import NotFoundError
from atoll.web import Call, Route
from dashboard.page_context import Dashboard
from dashboard.rendering import MEDIA_TYPES
from dashboard.responses import respond

_HEADERS = {
    "cache-control": "max-age=86400",
    "content-security-policy": "default-src 'none'; style-src 'unsafe-inline'",  # for logos
}


async def get_file(dashboard: Dashboard, call: Call[None]) -> Response:
    """Return a static file."""
    name = call.path["name"]
    if name not in dashboard.templates.files:
        raise NotFoundError("file", name)
    media_type = MEDIA_TYPES[PurePath(name).suffix]
    return respond(call.request, dashboard.templates.files[name], 200, _HEADERS, media_type)


ROUTES = (Route("GET", "/static/{name}", get_file, "dashboard:look"),)
