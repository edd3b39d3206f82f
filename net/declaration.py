"""Declares the network service: routes, permissions, quotas and the agents' bus handler."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from itertools import chain
from typing import Any

from atoll.agent import census
from atoll.cluster import read_cluster
from atoll.control.agents import host_name
from atoll.crypto.cluster_secret import ClusterSecret
from atoll.errors import RefusedError
from atoll.reconciler import Report
from atoll.sql.transaction import SYSTEM
from atoll.web import (
    Call,
    CatalogEntry,
    Duty,
    Problem,
    ResponseBody,
    Route,
    Service,
    ServiceContext,
    version_document,
)
from identity.facade import Identity
from net.api import (
    agents,
    bindings,
    collections,
    extensions,
    flavors,
    quotas,
    reachability,
    tags,
    topology,
)
from net.api.collection import ADMIN, ANY_READER, MEMBER, READER
from net.api.queries import QUERY_STYLE
from net.defaults.first_start import create_defaults
from net.facade import Net
from net.model import SCHEMA
from net.preflight import check_networking
from net.service import cloud_access
from net.service.hosts import scheduling
from net.service.hosts.rpc import answer
from net.service.purge import purge_project
from net.service.quotas import DEFAULTS, TABLES
from net.service.restoration import after_restore
from net.service.transaction import Transaction
from net.service.usage import COUNTS
from net.settings import NetSettings, parse_lan

PERMISSIONS = {
    "network:look": "public",
    **{name: rule for one in collections.ALL for name, rule in one.rules().items()},
    "network:get_quota": READER,
    "network:update_quota": ADMIN,
    "network:list_agents": READER,
    "network:get_agent": ADMIN,
    "network:update_agent": ADMIN,
    "network:bind_port": ADMIN,
    "network:auto_allocate": MEMBER,
    "network:list_availability_zones": READER,
    "network:list_service_providers": READER,
    "network:get_rule_type": ANY_READER,
    "network:check_reachability": READER,
    "network:get_tags": READER,
    "network:update_tags": MEMBER,
}


async def list_versions(_net: Net, call: Call[None]) -> ResponseBody:
    """List the versions of the API."""
    return {"versions": [version_document("v2.0", call.url("/v2.0/"))]}


async def get_version(_net: Net, call: Call[None]) -> ResponseBody:
    """List the resources of this API version."""
    resources = [
        {
            "name": collection.name,
            "collection": collection.plural,
            "links": [{"rel": "self", "href": call.url(collection.path)}],
        }
        for collection in collections.ALL
        if collection.parent is None
    ]
    return {"resources": resources}


ROUTES: tuple[Route[Net, Any], ...] = (
    Route("GET", "/", list_versions, "network:look"),
    Route("GET", "/v2.0", get_version, "network:look"),
    *chain.from_iterable(one.routes() for one in collections.ALL),
    *extensions.ROUTES,
    *quotas.Quotas(service="network", defaults=DEFAULTS, tables=TABLES).routes("/v2.0/quotas"),
    *agents.ROUTES,
    *flavors.ROUTES,
    *bindings.ROUTES,
    *topology.ROUTES,
    *tags.ROUTES,
    reachability.ROUTE,
)


def error_body(problem: Problem) -> dict[str, object]:
    """Write an error as Neutron does."""
    return {"NeutronError": {"type": problem.kind, "message": problem.message, "detail": ""}}


@asynccontextmanager
async def _open(context: ServiceContext) -> AsyncIterator[Net]:
    """Open the service, and create the default networks on the first start."""
    cluster = read_cluster(context.world.disk, context.data)
    if cluster is None:
        raise RefusedError(f"{context.data}: there is no cluster")
    identity = context.service(Identity)
    net = Net(
        cluster.cluster_id,
        ClusterSecret(context.data, context.world),
        context,
        identity,
        check_networking(context.data, context.world),
    )
    settings = context.config[NetSettings]
    net.lan, is_enabled = parse_lan(settings.lan), settings.cloud_access
    if is_enabled or (is_enabled is None and await net.read(SYSTEM, cloud_access.is_default)):
        net.cloud_access = cloud_access.CloudAccess(context.config, context.data)
        net.guest_urls = net.cloud_access.urls(context.urls)
    await create_defaults(net, host_name(context.config))
    yield net


async def purge(net: Net, project_id: str) -> None:
    """Delete all network resources of a project."""
    await net.write(SYSTEM, purge_project, project_id)


async def _take_census(net: Net) -> Report:
    def run(tx: Transaction) -> Report:
        hosts = scheduling.all_hosts(tx).values()
        # The first host's row is created before its agent has ever reported.
        enabled = [host for host in hosts if host["admin_state_up"] and host["heard_s"]]
        return census.count_agents([scheduling.is_alive(tx, host) for host in enabled])

    return await net.read(SYSTEM, run)


SERVICE = Service(
    kind="network",
    open=_open,
    routes=ROUTES,
    permissions=PERMISSIONS,
    error_body=error_body,
    query_style=QUERY_STYLE,
    schema=SCHEMA,
    after_restore=after_restore,
    canonical_path=extensions.checked_path,
    catalog=(CatalogEntry("network", "neutron"),),
    purge=purge,
    quotas=DEFAULTS,
    counts=COUNTS,
    agents={"net": answer},
    duties=(Duty(census.NAME, _take_census, interval_s=census.INTERVAL_S),),
)
