"""Limits and quotas. The identity service stores the quotas of all services."""

from __future__ import annotations

from typing import Annotated, Any

from pydantic import ConfigDict, Field

from atoll.failures import InvalidError
from atoll.quotas import Limits, limit_of
from atoll.sql.transaction import SYSTEM
from atoll.web import Call, ResponseBody, enclosed
from atoll.web.quotas import DEFAULTS, QuotaApi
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


class _QuotaApi(QuotaApi[Volumes]):
    """Each volume type that the caller can see has quotas of its own."""

    async def limits(self, state: Volumes, call: Call[Any], project_id: str) -> Limits:
        kinds = await state.read(caller_of(call), types.list_types, is_public=None)
        by_type = (f"{name}_{kind['name']}" for kind in kinds for name in usage.BY_TYPE)
        quotas = await state.quotas(project_id)
        return {name: limit_of(quotas, name) for name in (*usage.QUOTAS, *by_type)}

    async def usage(self, state: Volumes, _call: Call[Any], project_id: str) -> dict[str, int]:
        return await state.read(SYSTEM, usage.used, project_id)

    async def store(self, state: Volumes, call: Call[Any], project_id: str) -> None:
        params: dict[str, int] = body_of(call).model_extra
        if unknown := params.keys() - await self.limits(state, call, DEFAULTS):
            raise InvalidError(f"Bad key(s) in quota set: {', '.join(sorted(unknown))[:200]}")
        if project_id == DEFAULTS:
            await state.identity.set_default_quotas(KIND, params)
        else:
            await state.identity.set_quotas(KIND, project_id, params, register=True)

    async def reset(self, state: Volumes, call: Call[Any], project_id: str) -> None:
        caller_of(call)  # rejects a URL of another project than the token's
        await state.identity.reset_quotas(KIND, project_id)

    async def get_quotas(self, state: Volumes, call: Call[Any]) -> ResponseBody:
        """Show a project's quotas, and with `usage=true` its usage."""
        call.project_in_path(self.project_parameter)
        caller_of(call)  # both can fail, and do so before an invalid flag does
        show = self.get_quota_details if call.query.flag("usage") else super().get_quotas
        return await show(state, call)


_API = _QuotaApi(project_parameter="target_id", reset_status=200)
_SET, _CLASS = "os-quota-sets/{target_id}", "os-quota-class-sets/default"
_GET, _UPDATE, _CLASS_BODY = "get_quotas", "update_quotas", enclosed("quota_class_set", Quotas)
ROUTES = (
    operation("GET limits", get_limits, "get_limits"),
    operation(f"GET {_SET}", _API.get_quotas, _GET),
    operation(f"GET {_SET}/defaults", _API.get_default_quotas, _GET, id_="get_defaults"),
    operation(f"PUT {_SET}", _API.set_quotas, _UPDATE, enclosed("quota_set", Quotas)),
    operation(f"DELETE {_SET}", _API.reset_quotas, _UPDATE),
    operation(f"GET {_CLASS}", _API.get_quota_class, _GET, id_="get_class"),
    operation(f"PUT {_CLASS}", _API.set_quota_class, _UPDATE, _CLASS_BODY, id_="set_class"),
)
