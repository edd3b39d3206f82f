"""The quota routes of Neutron and Octavia. The identity service stores the limits."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Annotated, Any

from pydantic import BaseModel, Field, create_model
from sqlalchemy import Table

from atoll.quotas import below_usage, quota_details
from atoll.sql.transaction import SYSTEM
from atoll.web import Call, ResponseBody, Route
from net.api.bodies import Body
from net.errors import BadRequest
from net.facade import Net

Limit = Annotated[int, Field(ge=-1, lt=2**31)]
_OLDER = {"loadbalancer": "load_balancer", "healthmonitor": "health_monitor"}  # clients use both


@dataclass(frozen=True, slots=True)
class Quotas:
    """The quota routes of one service.

    Attributes:
        service: the service type, such as "network".
        defaults: resource → default limit; -1 means unlimited.
        tables: resource → the table whose rows count against it.
    """

    service: str
    defaults: Mapping[str, int]
    tables: Mapping[str, Table]

    def routes(
        self, path: str, *, set_status: int = 200, reset_status: int = 204
    ) -> tuple[Route[Net, Any], ...]:
        """Return the quota routes below a path."""
        one, get, update = (
            f"{path}/{{project_id}}",
            f"{self.service}:get_quota",
            f"{self.service}:update_quota",
        )
        return (
            Route("GET", path, self.list_quotas, update),
            Route("GET", one, self.get_quota, get),
            Route("GET", f"{path}/defaults", self.get_default_quota, get),
            Route("GET", f"{one}/default", self.get_default_quota, get),
            Route("GET", f"{one}/details", self.get_quota_details, get),
            Route("GET", f"{one}/details.json", self.get_quota_details, get),
            Route("PUT", one, self.set_quota, update, body=self._body(), status=set_status),
            Route("DELETE", one, self.reset_quota, update, status=reset_status),
        )

    async def list_quotas(self, net: Net, call: Call[None]) -> ResponseBody:
        """List the projects that have non-default quotas."""
        call.allow()
        ids = await net.identity.projects_with_quotas(self.defaults)
        return {
            "quotas": [
                {"project_id": id_, "tenant_id": id_, **await self._limits(net, id_)}
                for id_ in sorted(ids)
            ]
        }

    async def get_quota(self, net: Net, call: Call[Any]) -> ResponseBody:
        """Show a project's quotas."""
        return {"quota": await self._limits(net, call.project_in_path())}

    async def get_default_quota(self, net: Net, call: Call[None]) -> ResponseBody:
        """Show the default quotas."""
        call.project_in_path()
        return {"quota": await self._limits(net, "")}

    async def get_quota_details(self, net: Net, call: Call[None]) -> ResponseBody:
        """Show a project's quotas and usage."""
        project_id = call.project_in_path()
        used, limit = await self._used(net, project_id), await self._limits(net, project_id)
        return {"quota": quota_details({name: limit[name] for name in used}, used, "used")}

    async def set_quota(self, net: Net, call: Call[Any]) -> ResponseBody:
        """Set a project's quotas; with `check_limit`, reject limits below the current usage."""
        project_id, quota = call.project_in_path(), call.body.quota
        limits = quota.model_dump(exclude_none=True, include=set(self.defaults))
        if quota.check_limit and not quota.force:
            used = await self._used(net, project_id)
            if too_low := below_usage(limits, used):
                name = too_low[0]
                raise BadRequest("quota", f"the limit of {name} is below the {used[name]} in use")
        await net.identity.set_quotas(self.service, project_id, limits)
        return await self.get_quota(net, call)

    async def reset_quota(self, net: Net, call: Call[None]) -> ResponseBody:
        """Reset a project's quotas to the defaults."""
        await net.identity.reset_quotas(self.service, call.project_in_path())
        return None

    async def _limits(self, net: Net, project_id: str) -> dict[str, int]:
        limits = {**self.defaults, **await net.identity.quotas(self.service, project_id)}
        return limits | {older: limits[name] for name, older in _OLDER.items() if name in limits}

    async def _used(self, net: Net, project_id: str) -> dict[str, int]:
        return await net.read(
            SYSTEM,
            lambda tx: {
                name: tx.count(table, project_id=project_id) for name, table in self.tables.items()
            },
        )

    def _body(self) -> type[BaseModel]:
        fields: dict[str, Any] = {
            name: (Limit | None, Field(None, alias=_OLDER.get(name))) for name in self.defaults
        }
        quota = create_model(
            "Quota", __base__=Body, force=(bool, False), check_limit=(bool, False), **fields
        )
        return create_model("QuotaBody", __base__=Body, quota=(quota, ...))
