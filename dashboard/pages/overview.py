"""The overview page: servers or buckets, quotas, cost, recent events and client configuration."""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncIterator, Mapping
from itertools import groupby, islice
from typing import Final, NamedTuple

from pydantic_core import to_json
from starlette.responses import Response

from dashboard.events import Event, describe
from dashboard.formatting import SERVER_STATUSES, State, names, server_state
from dashboard.menu import is_store_only
from dashboard.page_context import PageContext, Resource, View, optional
from dashboard.pages.access import identity_endpoint
from dashboard.pages.objects.buckets import find_buckets
from dashboard.pages.usage import find_cost
from dashboard.responses import HEADERS
from dashboard.routing import page, route
from storage.s3.provision_settings import ProvisionSettings

BUCKETS: Final = 10
EVENTS: Final = 6
LATEST: Final = 20
"""How many of the most recently changed servers are fetched in detail, whatever their status."""
_AT_REST: Final = ("ACTIVE", "SHUTOFF")

CLOUD: Final = "atoll"
"""Name of the cloud in `clouds.yaml`."""


class Quota(NamedTuple):
    """A project's usage and limit of one resource; a negative limit means unlimited."""

    label: str
    used: float
    limit: float
    unit: str = ""


async def show_overview(context: PageContext) -> View:
    """Show the project's servers or buckets, quotas, cost, data durability and recent events."""
    listing = None
    if context.session.is_limited or is_store_only(context.dashboard.operations):
        listing = await optional(find_buckets(context, BUCKETS))
    if context.session.is_limited:
        return View("own-overview.html", listing=listing, listed_max=BUCKETS)
    servers, states, failed = await _servers(context)
    account = await optional(context.objects.about()) or {}
    return View(
        "overview.html",
        account=account,
        cloud=CLOUD,
        cost=await optional(find_cost(context)),
        events=await _events(context, servers),
        failed=failed,
        listed_max=BUCKETS,
        listing=listing,
        quotas=[one async for one in _quotas(context, account)],
        safety=await optional(context.get_one("admin", "safety")),
        servers=servers,
        states=states,
    )


async def _events(context: PageContext, servers: Mapping[str, str]) -> list[tuple[str, Event]]:
    """Return the latest events with their times. Repeated ones, as in an upload, count once."""
    records = await optional(context.all("admin", "events", refused="false", limit="100")) or ()
    session, identity = context.session, context.dashboard.identity
    users = {one["user_id"]: one["user_name"] for one in records if ":" not in one["user_name"]}
    users[session.user_id] = session.user
    root_key = context.dashboard.config[ProvisionSettings].access_key
    # Root signs in as a user of identity, but its key belongs to a user of users.toml.
    if (
        identity
        and session.user == root_key
        and (root := await identity.fixed_users.find(root_key))
    ):
        users[root.name] = root_key
    runs = groupby(records, lambda one: describe(one, users, servers))
    return [(next(run)["time"], event) for event, run in islice(runs, EVENTS)]


async def _servers(context: PageContext) -> tuple[dict[str, str], Counter[State], list[Resource]]:
    """Return all servers' names, the count in each state, and the servers with a fault.

    Most servers are running or stopped; those are counted from the much cheaper short listings.
    """
    path = "compute", "servers"
    full = await context.all(*path, "detail", sort_key="updated_at", limit=str(LATEST))
    short: list[Resource] = []
    if len(full) == LATEST:
        full += await context.all(*path, "detail", status=sorted(SERVER_STATUSES - {*_AT_REST}))
        for status in _AT_REST:
            short += ({**one, "status": status} for one in await context.all(*path, status=status))
    servers = {one["id"]: one for one in short + full}.values()
    failed = [one for one in full if one.get("fault")]
    return names(servers), Counter(map(server_state, servers)), failed


async def _quotas(context: PageContext, account: Resource) -> AsyncIterator[Quota]:
    """Yield the quotas of the enabled services."""
    operations = context.dashboard.operations
    if "compute" in operations:
        limits = (await context.get("compute", "limits"))["limits"]["absolute"]
        yield Quota("Servers", limits["totalInstancesUsed"], limits["maxTotalInstances"])
        yield Quota("vCPUs", limits["totalCoresUsed"], limits["maxTotalCores"])
        used, limit = round(limits["totalRAMUsed"] / 1024, 1), limits["maxTotalRAMSize"] // 1024
        yield Quota("Memory", used, limit, "GB")
    if "volume" in operations:
        limits = (await context.get("volume", "limits"))["limits"]["absolute"]
        used, limit = limits["totalGigabytesUsed"], limits["maxTotalVolumeGigabytes"]
        yield Quota("Volumes", used, limit, "GB")
    if account:
        most = int(
            account.get("x-account-quota-bytes", account.get("x-account-meta-quota-bytes", -1))
        )
        yield Quota(
            "Objects", round(int(account["x-account-bytes-used"]) / 1e9, 1), most / 1e9, "GB"
        )
    if "network" in operations:
        path = ("quotas", context.session.project_id, "details.json")
        limits = (await context.get("network", *path))["quota"]["floatingip"]
        yield Quota("Floating IPs", limits["used"], limits["limit"])


async def download_clouds(context: PageContext) -> Response:
    """Download a `clouds.yaml` for this user and project, without the password."""
    endpoint = await identity_endpoint(context)
    me = (await context.get("identity", "users", context.session.user_id))["user"]
    auth = {
        "auth_url": endpoint["url"],
        "username": context.session.user,
        "user_domain_id": me["domain_id"],
        "project_id": context.session.project_id,
    }
    cloud = {"auth": auth, "region_name": endpoint["region"], "identity_api_version": "3"}
    headers = {**HEADERS, "content-disposition": "attachment; filename=clouds.yaml"}
    text = to_json({"clouds": {CLOUD: cloud}}, indent=2) + b"\n"  # JSON is also valid YAML
    return Response(text, 200, headers, "application/yaml")


ROUTES = (*page("/", show_overview), route("GET", "/clouds.yaml", download_clouds))
