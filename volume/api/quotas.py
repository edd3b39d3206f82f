"""How much a project may have, and has. Identity keeps the quotas, with those of all services."""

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
from volume.api.calls import caller_of, operation, told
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
    """Limits by their names. Clients repeat whose they are."""

    model_config = ConfigDict(extra="allow")
    __pydantic_extra__: dict[str, Annotated[int, Field(ge=-1, le=SIZE_GIB_MAX)]]

    id: OptionalText = None
    tenant_id: OptionalText = None
    class_name: OptionalText = None


async def _of(state: Volumes, call: Call[Any], project_id: str) -> dict[str, int]:
    """Return the limits of a project, or the defaults, with those of the types that are seen."""
    kinds = await state.read(caller_of(call), types.list_types, is_public=None)
    by_type = (f"{name}_{kind['name']}" for kind in kinds for name in usage.BY_TYPE)
    quotas = await state.quotas(project_id)
    return {name: limit_of(quotas, name) for name in (*usage.QUOTAS, *by_type)}


async def _asked(state: Volumes, call: Call[Any]) -> dict[str, int]:
    asked: dict[str, int] = told(call).model_extra
    if unknown := asked.keys() - await _of(state, call, ""):
        raise InvalidError(f"Bad key(s) in quota set: {', '.join(sorted(unknown))[:200]}")
    return asked


async def get_limits(state: Volumes, call: Call[None]) -> ResponseBody:
    """Show what the project may have, and has."""
    caller = caller_of(call)
    other = call.at_least(39) and caller.is_admin and call.query.get("project_id")
    project_id = other or caller.project_id
    limit, has = await state.quotas(project_id), await state.read(caller, usage.used, project_id)
    absolute = {}
    for name, (most, used) in _ABSOLUTE.items():
        absolute.update({most: limit[name], used: has[name]})
    return {"limits": {"rate": [], "absolute": absolute}}


async def get_quotas(state: Volumes, call: Call[None]) -> ResponseBody:
    """Show the quotas of a project, and with `usage=true` what of them is used."""
    project_id = call.project_in_path("target_id")
    shown: Json = await _of(state, call, project_id)
    if call.query.flag("usage"):
        has = await state.read(SYSTEM, usage.used, project_id)
        shown = quota_details(shown, has)
    return {"quota_set": {"id": project_id, **shown}}


async def get_defaults(state: Volumes, call: Call[None]) -> ResponseBody:
    """Show the quotas of projects that have none of their own."""
    return {"quota_set": {"id": call.project_in_path("target_id"), **await _of(state, call, "")}}


async def set_quotas(state: Volumes, call: Call[Any]) -> ResponseBody:
    """Set quotas of a project."""
    asked, project_id = await _asked(state, call), call.project_in_path("target_id")
    await state.identity.set_quotas(KIND, project_id, asked, register=True)
    return {"quota_set": await _of(state, call, project_id)}


async def reset_quotas(state: Volumes, call: Call[None]) -> Response:
    """Give a project the quotas of all others."""
    caller_of(call)
    await state.identity.reset_quotas(KIND, call.project_in_path("target_id"))
    return Response()


async def get_class(state: Volumes, call: Call[None]) -> ResponseBody:
    """Show the default quotas."""
    return {"quota_class_set": {"id": "default", **await _of(state, call, "")}}


async def set_class(state: Volumes, call: Call[Any]) -> ResponseBody:
    """Set the default quotas."""
    await state.identity.set_default_quotas(KIND, await _asked(state, call))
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
