"""Roles, and which of them imply others."""

from __future__ import annotations

from starlette.responses import Response

from atoll.json_types import Json
from atoll.web import Call, ResponseBody, Route
from identity.api.answers import Plain, own_links
from identity.api.bodies import NewRole, RoleChanges
from identity.api.views import OF_ANYONE, listing
from identity.facade import Identity
from identity.service import removal, roles
from identity.service.records import Role
from identity.service.tables import ROLES

_ROLES = "/v3/roles"
_PLAIN = Plain(
    service="identity",
    name="role",
    plural="roles",
    path=_ROLES,
    owner=OF_ANYONE,
    listing=listing("name", "domain_id"),
    find=roles.list_all,
    get=ROLES.get,
    new=NewRole,
    create=roles.create,
    changes=RoleChanges,
    change=roles.update,
    delete=removal.delete_role,
)


async def list_inferences(identity: Identity, call: Call[None]) -> ResponseBody:
    """List all roles that imply others."""
    call.allow()
    inferences = await identity.read(roles.inferences)
    return {
        "role_inferences": [_inference(call, *one) for one in inferences],
        "links": own_links(call),
    }


async def list_implied(identity: Identity, call: Call[None]) -> ResponseBody:
    """List the roles that a role implies."""
    call.allow()
    inference = await identity.read(roles.implied_with, call.path["prior_role_id"])
    return {"role_inference": _inference(call, *inference), "links": own_links(call)}


async def show_implied(identity: Identity, call: Call[None]) -> ResponseBody | Response:
    """Show that a role implies another."""
    call.allow()
    pair = await identity.read(roles.check_implied, *_pair(call))
    return Response(status_code=204) if call.request.method == "HEAD" else _implied(call, pair)


async def imply(identity: Identity, call: Call[None]) -> ResponseBody:
    """Make a role imply another."""
    call.allow()
    return _implied(call, await identity.write(roles.imply, *_pair(call)))


async def no_longer_imply(identity: Identity, call: Call[None]) -> ResponseBody:
    """Delete a role inference rule."""
    call.allow()
    await identity.write(roles.no_longer_imply, *_pair(call))
    return None


def _pair(call: Call[None]) -> tuple[str, str]:
    return call.path["prior_role_id"], call.path["implied_role_id"]


def _implied(call: Call[None], pair: tuple[Role, Role]) -> ResponseBody:
    prior, implied = (_brief(call, role) for role in pair)
    inference = {"prior_role": prior, "implies": implied}
    return {"role_inference": inference, "links": own_links(call)}


def _inference(call: Call[None], prior: Role, implied: list[Role]) -> dict[str, object]:
    return {
        "prior_role": _brief(call, prior),
        "implies": [_brief(call, one) for one in implied],
    }


def _brief(call: Call[None], role: Role) -> Json:
    links = {"self": f"{call.url(_ROLES)}/{role['id']}"}
    return {"id": role["id"], "name": role["name"], "links": links}


_IMPLIES = _ROLES + "/{prior_role_id}/implies"
_IMPLIED = _IMPLIES + "/{implied_role_id}"

ROUTES = (
    *_PLAIN.routes(),
    Route("GET", _IMPLIES, list_implied, "identity:list_implied_roles"),
    Route("GET", _IMPLIED, show_implied, "identity:get_implied_role"),
    Route("PUT", _IMPLIED, imply, "identity:create_implied_role", status=201),
    Route("DELETE", _IMPLIED, no_longer_imply, "identity:delete_implied_role", status=204),
    Route("GET", "/v3/role_inferences", list_inferences, "identity:list_role_inference_rules"),
)
