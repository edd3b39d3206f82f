"""The configuration of single domains."""

from __future__ import annotations

from typing import Any

from pydantic_core import to_json
from starlette.responses import Response

from atoll.web import Call, ResponseBody, Route, enclosed
from identity.facade import Identity
from identity.service import domain_config


async def show_config(identity: Identity, call: Call[None]) -> ResponseBody:
    """Show a domain's configuration, or a part of it."""
    call.allow()
    return {"config": await identity.read(domain_config.show, *_place(call))}


async def show_default(_identity: Identity, call: Call[None]) -> ResponseBody:
    """Show the default configuration of domains."""
    call.allow()
    return {"config": domain_config.show_default(*_part(call))}


async def replace_config(identity: Identity, call: Call[Any]) -> Response:
    """Set a domain's configuration."""
    call.allow()
    config = call.body.config
    view, is_new = await identity.write(domain_config.replace, call.path["domain_id"], config)
    return Response(to_json({"config": view}), 201 if is_new else 200, None, "application/json")


async def change_config(identity: Identity, call: Call[Any]) -> ResponseBody:
    """Change a domain's configuration, or a part of it."""
    call.allow()
    domain_id, *part = _place(call)
    config = call.body.config
    return {"config": await identity.write(domain_config.change, domain_id, config, *part)}


async def delete_config(identity: Identity, call: Call[None]) -> ResponseBody:
    """Delete a domain's configuration, or a part of it."""
    call.allow()
    await identity.write(domain_config.remove, *_place(call))
    return None


def _place(call: Call[Any]) -> tuple[str, str, str]:
    return call.path["domain_id"], *_part(call)


def _part(call: Call[Any]) -> tuple[str, str]:
    return call.path.get("group", ""), call.path.get("option", "")


_CONFIG = "/v3/domains/{domain_id}/config"
_PATHS = (_CONFIG, _CONFIG + "/{group}", _CONFIG + "/{group}/{option}")
_BODY = enclosed("config", dict[str, Any])
_READ, _CHANGE = "identity:get_domain_config", "identity:change_domain_config"

ROUTES = (
    Route("GET", "/v3/domains/config/default", show_default, _READ),
    Route("GET", "/v3/domains/config/{group}/default", show_default, _READ),
    Route("GET", "/v3/domains/config/{group}/{option}/default", show_default, _READ),
    Route("PUT", _CONFIG, replace_config, _CHANGE, body=_BODY),
    *(Route("GET", path, show_config, _READ) for path in _PATHS),
    *(Route("PATCH", path, change_config, _CHANGE, body=_BODY) for path in _PATHS),
    *(Route("DELETE", path, delete_config, _CHANGE, status=204) for path in _PATHS),
)
