"""Lists the versions of the API. Clients start here."""

from __future__ import annotations

from typing import Any

from pydantic_core import to_json
from starlette.responses import Response

from atoll.web import Call, ResponseBody, Route, version_document
from identity.facade import Identity

LATEST = "v3.14"
UPDATED = "2020-04-07T00:00:00Z"
_TYPE = "application/vnd.openstack.identity-v3+json"


def _version(call: Call[Any]) -> dict[str, object]:
    return version_document(LATEST, call.url("/v3/"), "stable", updated=UPDATED, media_type=_TYPE)


async def list_versions(_identity: Identity, call: Call[None]) -> Response:
    """List API versions."""
    body = {"versions": {"values": [_version(call)]}}
    return Response(to_json(body), 300, media_type="application/json")


async def show_version(_identity: Identity, call: Call[None]) -> ResponseBody:
    """Show this API version."""
    return {"version": _version(call)}


ROUTES = (
    Route("GET", "/", list_versions, "identity:show_versions"),
    Route("GET", "/v3", show_version, "identity:show_versions"),
)
