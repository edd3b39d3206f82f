"""Limits and quotas. The identity service stores the quotas of all services."""

from __future__ import annotations

from typing import Annotated, Any

from pydantic import ConfigDict, Field
from starlette.responses import Response

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.quotas import limit_of, quota_details
from atoll.sql.transaction import SYSTEM
from atoll.web import Call, ResponseBody, enclosed
from volume.api.bodies import SIZE_GIB_MAX, Open, OptionalText
from volume.api.calls import body_of, caller_of, operation
from volume.facade import Volumes
from volume.service import types, usage

KIND = "block-storage"
_ABSOLUTE = {
    "volumes": ("maxTotalVolumes", "totalVolumesUsed"),
    "snapshots": ("maxTotalSnapshots", "totalSnapshotsUsed"),
    "gigabytes": ("maxTotalVolumeGigabytes", "totalGigabytesUsed"),
    "backups": ("maxTotalBackups", "totalBackupsUsed"),
    "backup_gigabytes": ("maxTotalBackupGigabytes", "totalBackupGigabytesUsed"),
}


class Quotas(Open):
    """Limits by name. Clients also repeat the project's id or the class name."""

    model_config = ConfigDict(extra="allow")
    __pydantic_extra__: dict[str, Annotated[int, Field(ge=-1, le=SIZE_GIB_MAX)]]

    id: OptionalText = None
    tenant_id: OptionalText = None
    class_name: OptionalText = None


async def _of(state: Volumes, call: Call[Any], project_id: str) -> dict[str, int]:
    """Return a project's limits, or the defaults for "", including those of the visible types."""
    kinds = await state.read(caller_of(call), types.list_types, is_public=None)
    by_type = (f"{name}_{kind['name']}" for kind in kinds for name in usage.BY_TYPE)
    quotas = await state.quotas(project_id)
    return {name: limit_of(quotas, name) for name in (*usage.QUOTAS, *by_type)}


async def _requested(state: Volumes, call: Call[Any]) -> dict[str, int]:
    params: dict[str, int] = body_of(call).model_extra
    if unknown := params.keys() - await _of(state, call, ""):
        raise InvalidError(f"Bad key(s) in quota set: {', '.join(sorted(unknown))[:200]}")
    return params


async def get_limits(state: Volumes, call: Call[None]) -> ResponseBody:
    """Show the project's limits and usage."""
    caller = caller_of(call)
    other = call.at_least(39) and caller.is_admin and call.query.get("project_id")
    project_id = other or caller.project_id
    limit, in_use = await state.quotas(project_id), await state.read(caller, usage.used, project_id)
    absolute = {}
    for name, (most, used) in _ABSOLUTE.items():
        absolute.update({most: limit[name], used: in_use[name]})
    return {"limits": {"rate": [], "absolute": absolute}}


async def get_quotas(state: Volumes, call: Call[None]) -> ResponseBody:
    """Show the quotas of a project, and with `usage=true` its usage."""
    project_id = call.project_in_path("target_id")
    view: Json = await _of(state, call, project_id)
    if call.query.flag("usage"):
        in_use = await state.read(SYSTEM, usage.used, project_id)
        view = quota_details(view, in_use)
    return {"quota_set": {"id": project_id, **view}}


async def get_defaults(state: Volumes, call: Call[None]) -> ResponseBody:
    """Show the quotas of projects that have none of their own."""
    return {"quota_set": {"id": call.project_in_path("target_id"), **await _of(state, call, "")}}


async def set_quotas(state: Volumes, call: Call[Any]) -> ResponseBody:
    """Set quotas of a project."""
    params, project_id = await _requested(state, call), call.project_in_path("target_id")
    await state.identity.set_quotas(KIND, project_id, params, register=True)
    return {"quota_set": await _of(state, call, project_id)}


async def reset_quotas(state: Volumes, call: Call[None]) -> Response:
    """Reset a project's quotas to the defaults."""
    caller_of(call)
    await state.identity.reset_quotas(KIND, call.project_in_path("target_id"))
    return Response()


async def get_class(state: Volumes, call: Call[None]) -> ResponseBody:
    """Show the default quotas."""
    return {"quota_class_set": {"id": "default", **await _of(state, call, "")}}


async def set_class(state: Volumes, call: Call[Any]) -> ResponseBody:
    """Set the default quotas."""
    await state.identity.set_default_quotas(KIND, await _requested(state, call))
    return {"quota_class_set": await _of(state, call, "")}


_SET, _CLASS = "os-quota-sets/{target_id}", "os-quota-class-sets/default"
ROUTES = (
    operation("GET limits", get_limits, "get_limits"),
    operation(f"GET {_SET}", get_quotas, "get_quotas"),
    operation(f"GET {_SET}/defaults", get_defaults, "get_quotas"),
    operation(f"PUT {_SET}", set_quotas, "update_quotas", enclosed("quota_set", Quotas)),
    operation(f"DELETE {_SET}", reset_quotas, "update_quotas"),
    operation(f"GET {_CLASS}", get_class, "get_quotas"),
    operation(f"PUT {_CLASS}", set_class, "update_quotas", enclosed("quota_class_set", Quotas)),
)
