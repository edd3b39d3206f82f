"""The first page: what runs, how much is left, and how to connect other clients."""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncIterator
from itertools import groupby
from typing import Final, NamedTuple

from pydantic_core import to_json
from starlette.responses import Response

from dashboard.formatting import SERVER_STATUSES, State, names, server_state
from dashboard.page_context import PageContext, Thing, View, optional
from dashboard.pages.access import identity_endpoint
from dashboard.pages.usage import find_cost
from dashboard.responses import HEADERS
from dashboard.routing import page, route

EVENTS: Final = 6
LATEST: Final = 20
"""How many of the servers that changed last are read in full, whatever their status."""
_AT_REST: Final = ("ACTIVE", "SHUTOFF")

CLOUD: Final = "atoll"
"""Name of the cloud in `clouds.yaml`."""


class Quota(NamedTuple):
    """How much of something a project has.

    Attributes:
        label: what it is.
        used: that it has.
        limit: that it may have; below 0 if there is no limit.
        unit: of both.
    """

    label: str
    used: float
    limit: float
    unit: str = ""


async def show_overview(visit: PageContext) -> View:
    """Show what the project has, what it costs, whether it is safe, and how to connect to it."""
    servers, states, failed = await _servers(visit)
    account = await optional(visit.objects.about()) or {}
    events = await optional(visit.all("admin", "events", refused="false", limit="100"))
    runs = groupby(events or (), lambda one: one["operation"])  # such as the parts of one upload
    return View(
        "overview.html",
        account=account,
        cloud=CLOUD,
        cost=await optional(find_cost(visit)),
        events=[next(run) for _, run in runs][:EVENTS],
        failed=failed,
        quotas=[one async for one in _quotas(visit, account)],
        safety=await optional(visit.one("admin", "safety")),
        servers=servers,
        states=states,
    )


async def _servers(visit: PageContext) -> tuple[dict[str, str], Counter[State], list[Thing]]:
    """Return the names of all servers, their states, and those with a fault.

    Most servers run or are stopped. They are counted by short lists, which cost far less.
    """
    path = "compute", "servers"
    full = await visit.all(*path, "detail", sort_key="updated_at", limit=str(LATEST))
    short: list[Thing] = []
    if len(full) == LATEST:
        full += await visit.all(*path, "detail", status=sorted(SERVER_STATUSES - {*_AT_REST}))
        for status in _AT_REST:
            short += ({**one, "status": status} for one in await visit.all(*path, status=status))
    servers = {one["id"]: one for one in short + full}.values()
    failed = [one for one in full if one.get("fault")]
    return names(servers), Counter(map(server_state, servers)), failed


async def _quotas(visit: PageContext, account: Thing) -> AsyncIterator[Quota]:
    """Yield the quotas of the services that run."""
    operations = visit.dashboard.operations
    if "compute" in operations:
        told = (await visit.get("compute", "limits"))["limits"]["absolute"]
        yield Quota("Servers", told["totalInstancesUsed"], told["maxTotalInstances"])
        yield Quota("CPUs", told["totalCoresUsed"], told["maxTotalCores"])
        used, limit = round(told["totalRAMUsed"] / 1024, 1), told["maxTotalRAMSize"] // 1024
        yield Quota("Memory", used, limit, "GB")
    if "volume" in operations:
        told = (await visit.get("volume", "limits"))["limits"]["absolute"]
        used, limit = told["totalGigabytesUsed"], told["maxTotalVolumeGigabytes"]
        yield Quota("Volumes", used, limit, "GB")
    if account:
        most = int(
            account.get("x-account-quota-bytes", account.get("x-account-meta-quota-bytes", -1))
        )
        yield Quota(
            "Objects", round(int(account["x-account-bytes-used"]) / 1e9, 1), most / 1e9, "GB"
        )
    if "network" in operations:
        path = ("quotas", visit.session.project_id, "details.json")
        told = (await visit.get("network", *path))["quota"]["floatingip"]
        yield Quota("Public addresses", told["used"], told["limit"])


async def download_clouds(visit: PageContext) -> Response:
    """Return the file with which OpenStack's clients find the project; it has no password."""
    endpoint = await identity_endpoint(visit)
    me = (await visit.get("identity", "users", visit.session.user_id))["user"]
    auth = {
        "auth_url": endpoint["url"],
        "username": visit.session.user,
        "user_domain_id": me["domain_id"],
        "project_id": visit.session.project_id,
    }
    cloud = {"auth": auth, "region_name": endpoint["region"], "identity_api_version": "3"}
    headers = {**HEADERS, "content-disposition": "attachment; filename=clouds.yaml"}
    text = to_json({"clouds": {CLOUD: cloud}}, indent=2) + b"\n"  # JSON is also valid YAML
    return Response(text, 200, headers, "application/yaml")


ROUTES = (*page("/", show_overview), route("GET", "/clouds.yaml", download_clouds))
