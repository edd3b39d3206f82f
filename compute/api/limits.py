"""The limits and quotas API. The identity service stores the projects' limits."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any

from pydantic import Field, create_model

from atoll.failures import InvalidError
from atoll.quotas import Limits, below_usage
from atoll.sql.transaction import SYSTEM
from atoll.web import Call, ResponseBody, enclosed
from atoll.web.quotas import DEFAULTS, QuotaApi
from compute.api.bodies import Body
from compute.api.calls import NovaListing, payload, route
from compute.errors import NotFoundError
from compute.facade import Compute
from compute.service import quotas
from compute.service.quotas import QUOTAS

_OF_NETWORKS = {
    "floating_ips": "floatingip",
    "security_groups": "security_group",
    "security_group_rules": "security_group_rule",
}
"""Network quotas that early microversions expose, with their names in the network service."""
_ABSOLUTE = {
    "instances": "maxTotalInstances",
    "cores": "maxTotalCores",
    "ram": "maxTotalRAMSize",
    "key_pairs": "maxTotalKeypairs",
    "metadata_items": "maxServerMeta",
    "server_groups": "maxServerGroups",
    "server_group_members": "maxServerGroupMembers",
    "injected_files": "maxPersonality",
    "injected_file_content_bytes": "maxPersonalitySize",
    "floating_ips": "maxTotalFloatingIps",
    "security_groups": "maxSecurityGroups",
    "security_group_rules": "maxSecurityGroupRules",
}
_USED = {
    "instances": "totalInstancesUsed",
    "cores": "totalCoresUsed",
    "ram": "totalRAMUsed",
    "server_groups": "totalServerGroupsUsed",
    "floating_ips": "totalFloatingIpsUsed",
    "security_groups": "totalSecurityGroupsUsed",
}
_FIELDS: Any = dict.fromkeys(
    (*QUOTAS, *_OF_NETWORKS), (Annotated[int, Field(ge=-1, le=2**31 - 1)], -1)
)
Quotas = create_model(
    "Quotas", __base__=Body, __doc__="Quotas; -1 means unlimited.", force=(bool, False), **_FIELDS
)


def _names(call: Call[Any]) -> list[str]:
    """Return the names of the quotas that the request's microversion exposes."""
    has_networks = not call.at_least(50 if "class_id" in call.path else 36)
    gone = () if has_networks else ("fixed_ips", *_OF_NETWORKS)
    return [
        name
        for name in _FIELDS
        if name not in gone and not (call.at_least(57) and name.startswith("injected"))
    ]


def _user(call: Call[Any]) -> str:
    return call.query.get("user_id", "")


async def _limits(
    compute: Compute, call: Call[Any], project_id: str, user_id: str = ""
) -> dict[str, int]:
    limits, names = dict(await compute.quotas(project_id)), _names(call)
    if "floating_ips" in names:
        theirs = await compute.clients.identity.quotas("network", project_id)
        limits |= {name: theirs.get(other, -1) for name, other in _OF_NETWORKS.items()}
    if user_id:
        limits |= await compute.read(SYSTEM, quotas.of_user, project_id, user_id)
    return {name: limits[name] for name in names}


async def _used(compute: Compute, call: Call[Any], project_id: str) -> Mapping[str, int]:
    usage = await compute.read(SYSTEM, quotas.used, project_id, _user(call))
    if "floating_ips" in _names(call):
        usage |= await compute.clients.networks.used(project_id)
    return usage


async def get_limits(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show the project's limits and usage."""
    project_id = call.query.get("tenant_id", call.caller.project_id)
    call.allow(project=project_id)
    limit, has = await _limits(compute, call, project_id), await _used(compute, call, project_id)
    absolute = {
        **{field: limit[name] for name, field in _ABSOLUTE.items() if name in limit},
        **{field: has[name] for name, field in _USED.items() if name in limit},
        **call.until(38, maxImageMeta=limit["metadata_items"]),
    }
    return {"limits": {"rate": [], "absolute": absolute}}


def _requested(call: Call[Any]) -> dict[str, int]:
    requested: dict[str, int] = payload(call).model_dump(exclude_unset=True, exclude={"force"})
    for name in requested.keys() - _names(call):
        raise InvalidError(f"Additional properties are not allowed ('{name}' was unexpected)")
    return requested


def _by_service(requested: Mapping[str, int]) -> dict[str, dict[str, int]]:
    ours = {name: requested[name] for name in requested if name in QUOTAS}
    theirs = {_OF_NETWORKS[name]: requested[name] for name in requested if name not in QUOTAS}
    return {"compute": ours, **({"network": theirs} if theirs else {})}


class _QuotaApi(QuotaApi[Compute]):
    """With `?user_id=`, a request concerns one user's quotas in the project."""

    async def limits(self, compute: Compute, call: Call[Any], project_id: str) -> Limits:
        return await _limits(compute, call, project_id, project_id and _user(call))

    async def usage(self, compute: Compute, call: Call[Any], project_id: str) -> Mapping[str, int]:
        return await _used(compute, call, project_id)

    async def store(self, compute: Compute, call: Call[Any], project_id: str) -> None:
        identity, requested = compute.clients.identity, _requested(call)
        if project_id == DEFAULTS:
            for kind, some in _by_service(requested).items():
                await identity.set_default_quotas(kind, some)
            return
        _check(call, requested, await _used(compute, call, project_id))
        if user_id := _user(call):
            await compute.write(SYSTEM, quotas.set_of_user, project_id, user_id, requested)
        else:
            for kind, some in _by_service(requested).items():
                await identity.set_quotas(kind, project_id, some)

    async def reset(self, compute: Compute, call: Call[Any], project_id: str) -> None:
        await compute.write(SYSTEM, quotas.reset_users, project_id, _user(call))
        if not _user(call):
            await compute.clients.identity.reset_quotas("compute", project_id)

    def authorize_class(self, call: Call[Any]) -> None:
        call.allow()
        if call.path["class_id"] != "default":
            raise NotFoundError(f"Quota class {call.path['class_id']} could not be found.")


def _check(call: Call[Any], requested: Limits, used: Mapping[str, int]) -> None:
    too_low = [] if payload(call).force else below_usage(requested, used)
    for name, limit in requested.items():
        if name in too_low:
            raise InvalidError(
                f"Quota limit {limit} for {name} must be greater than or equal to already used and "
                f"reserved {used[name]}."
            )
        if _user(call) and name not in quotas.COUNTED:
            raise InvalidError(f"The quota {name} can be set only for a project, not for a user.")


_API = _QuotaApi(reset_status=202)
_SET, _CLASS = "os-quota-sets/{project_id}", "os-quota-class-sets/{class_id}"
_OF_USER, _OF_PROJECT = NovaListing(also=("user_id",)), NovaListing(also=("tenant_id", "reserved"))
_CLASS_BODY = enclosed("quota_class_set", Annotated[Quotas, "class"])
ROUTES = (
    route("GET", "limits", get_limits, "get_limits", listing=_OF_PROJECT),
    route("GET", _SET, _API.get_quotas, "get_quotas", listing=_OF_USER),
    route("GET", f"{_SET}/defaults", _API.get_default_quotas, "get_quotas"),
    route("GET", f"{_SET}/detail", _API.get_quota_details, "get_quotas", listing=_OF_USER),
    route("PUT", _SET, _API.set_quotas, "update_quotas", body=enclosed("quota_set", Quotas)),
    route("DELETE", _SET, _API.reset_quotas, "update_quotas", _API.reset_status),
    route("GET", _CLASS, _API.get_quota_class, "update_quotas"),
    route("PUT", _CLASS, _API.set_quota_class, "update_quotas", body=_CLASS_BODY),
)
