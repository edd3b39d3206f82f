"""Policies that services store here, and their associations (OS-ENDPOINT-POLICY)."""

from __future__ import annotations

from atoll.web import Call, ResponseBody, Route
from identity.api.answers import Plain, member, selection
from identity.api.bodies import NewPolicy, PolicyChanges
from identity.api.views import ENDPOINTS, listing
from identity.facade import Identity
from identity.service import policies
from identity.service.policies import Association
from identity.service.tables import POLICIES

_ALL, _ONE = "/v3/policies", "/v3/policies/{policy_id}"
_POLICIES = Plain(
    service="identity",
    name="policy",
    plural="policies",
    path=_ALL,
    listing=listing("type", sort=("id",)),
    find=POLICIES.list,
    get=POLICIES.get,
    new=NewPolicy,
    create=POLICIES.create,
    changes=PolicyChanges,
    change=POLICIES.update,
    delete=POLICIES.delete,
)


async def associate(identity: Identity, call: Call[None]) -> ResponseBody:
    """Associate a policy with an endpoint, a service, or a service in a region."""
    call.allow()
    await identity.write(policies.associate, call.path["policy_id"], _association(call))
    return None


async def check_association(identity: Identity, call: Call[None]) -> ResponseBody:
    """Check that a policy has an association."""
    call.allow()
    await identity.read(policies.check, call.path["policy_id"], _association(call))
    return None


async def dissociate(identity: Identity, call: Call[None]) -> ResponseBody:
    """Delete an association of a policy."""
    call.allow()
    await identity.write(policies.dissociate, call.path["policy_id"], _association(call))
    return None


def _association(call: Call[None]) -> Association:
    return Association(*(call.path.get(name, "") for name in Association._fields))


async def list_endpoints(identity: Identity, call: Call[None]) -> ResponseBody:
    """List the endpoints that a policy is associated with."""
    call.allow()
    endpoints = await identity.read(policies.endpoints_of, call.path["policy_id"])
    return selection(call, "endpoints", "/v3/endpoints", endpoints)


async def show_policy_of_endpoint(identity: Identity, call: Call[None]) -> ResponseBody:
    """Show the policy for an endpoint."""
    call.allow()
    policy = await identity.read(policies.of_endpoint, call.path["endpoint_id"])
    return member(call, "policy", _ALL, policy)


_EXTENSION = _ONE + "/OS-ENDPOINT-POLICY"
_PLACES = ("endpoints/{endpoint_id}", "services/{service_id}")
_READ, _CHANGE = "identity:read_policy_associations", "identity:change_policy_associations"

ROUTES = (
    *_POLICIES.routes(),
    Route(
        "GET",
        _EXTENSION + "/endpoints",
        list_endpoints,
        _READ,
        listing=listing(*ENDPOINTS, sort=("id",)),
    ),
    Route(
        "GET",
        "/v3/endpoints/{endpoint_id}/OS-ENDPOINT-POLICY/policy",
        show_policy_of_endpoint,
        _READ,
    ),
    *(
        Route(method, f"{_EXTENSION}/{place}", handler, permission, status=204)
        for place in (*_PLACES, _PLACES[1] + "/regions/{region_id}")
        for method, handler, permission in (
            ("GET", check_association, _READ),
            ("PUT", associate, _CHANGE),
            ("DELETE", dissociate, _CHANGE),
        )
    ),
)
