"""The handlers of the quota APIs of Nova, Cinder, Neutron and Octavia.

A service subclasses `QuotaApi` to say where its limits and usage come from, and lists the handlers
that its API has among its routes. `atoll.quotas` enforces the limits.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final, Generic, TypeVar

from starlette.responses import Response

from atoll.quotas import Limits
from atoll.web.call import Call, ResponseBody

S = TypeVar("S")

DEFAULTS: Final = ""
"""The project id that stands for all projects without quotas of their own."""


@dataclass(frozen=True, kw_only=True)
class QuotaApi(ABC, Generic[S]):
    """One API's quota handlers.

    Attributes:
        member: the response's only member.
        project_parameter: the name of the project's id in paths.
        shows_id: whether the response to a GET repeats that id.
        used_key: the name of the usage in the detailed view.
        details_unused: whether that view includes limits whose usage is not counted.
        reset_status: the status of a successful DELETE.
    """

    member: str = "quota_set"
    project_parameter: str = "project_id"
    shows_id: bool = True
    used_key: str = "in_use"
    details_unused: bool = True
    reset_status: int

    @abstractmethod
    async def limits(self, state: S, call: Call[Any], project_id: str) -> Limits:
        """Return the limits of a project, or the `DEFAULTS`, as the API names them."""

    @abstractmethod
    async def usage(self, state: S, call: Call[Any], project_id: str) -> Mapping[str, int]:
        """Return a project's usage."""

    @abstractmethod
    async def store(self, state: S, call: Call[Any], project_id: str) -> None:
        """Validate the request's limits, and store them for a project or as the `DEFAULTS`."""

    @abstractmethod
    async def reset(self, state: S, call: Call[Any], project_id: str) -> None:
        """Delete a project's own limits."""

    def authorize_class(self, call: Call[Any]) -> None:
        """Authorize a request for a quota class."""
        call.allow(project=call.caller.project_id)

    async def get_quotas(self, state: S, call: Call[Any]) -> ResponseBody:
        """Show a project's quotas."""
        project_id = call.project_in_path(self.project_parameter)
        return self._show(project_id, await self.limits(state, call, project_id))

    async def get_default_quotas(self, state: S, call: Call[Any]) -> ResponseBody:
        """Show the default quotas."""
        project_id = call.project_in_path(self.project_parameter)
        return self._show(project_id, await self.limits(state, call, DEFAULTS))

    async def get_quota_details(self, state: S, call: Call[Any]) -> ResponseBody:
        """Show a project's quotas with their usage."""
        project_id = call.project_in_path(self.project_parameter)
        limits = await self.limits(state, call, project_id)
        used = await self.usage(state, call, project_id)
        # Nothing is ever reserved, because usage is counted on demand.
        details = {
            name: {"limit": limits[name], self.used_key: used.get(name, 0), "reserved": 0}
            for name in (limits if self.details_unused else used)
        }
        return self._show(project_id, details)

    async def set_quotas(self, state: S, call: Call[Any]) -> ResponseBody:
        """Set a project's quotas."""
        project_id = call.project_in_path(self.project_parameter)
        await self.store(state, call, project_id)
        return {self.member: await self.limits(state, call, project_id)}

    async def reset_quotas(self, state: S, call: Call[Any]) -> Response:
        """Reset a project's quotas to the defaults."""
        await self.reset(state, call, call.project_in_path(self.project_parameter))
        return Response(status_code=self.reset_status)

    async def get_quota_class(self, state: S, call: Call[Any]) -> ResponseBody:
        """Show the default quotas. The only quota class is `default`."""
        self.authorize_class(call)
        return {"quota_class_set": {"id": "default", **await self.limits(state, call, DEFAULTS)}}

    async def set_quota_class(self, state: S, call: Call[Any]) -> ResponseBody:
        """Set the default quotas."""
        self.authorize_class(call)
        await self.store(state, call, DEFAULTS)
        return {"quota_class_set": await self.limits(state, call, DEFAULTS)}

    def _show(self, project_id: str, view: Mapping[str, object]) -> ResponseBody:
        return {self.member: {"id": project_id, **view} if self.shows_id else view}
