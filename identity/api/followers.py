"""The route from which other machines of the cluster fetch the roster's changes."""

from __future__ import annotations

from starlette.responses import Response

from atoll.web import Call, Limits, Route
from atoll.web.app import read_body
from identity.facade import Identity
from identity.service.followers import respond

PATH = "/v3/roster"
_SHORT = Limits(body_size_bytes_max=1024)


async def tell_changes(identity: Identity, call: Call[None]) -> Response:
    """Return the roster's changes to a machine of the cluster, which encrypts its request."""
    body = await read_body(call.request, _SHORT.body_size_bytes_max)
    changes = await identity.read(respond, body)
    return Response(changes, media_type="application/octet-stream")


ROUTES = (
    Route("POST", PATH, tell_changes, "identity:read_roster", limits=_SHORT, is_change=False),
)
