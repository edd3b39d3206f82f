"""Declares the load balancer service, which shares the network service's tables and agents."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from itertools import chain
from typing import Any, get_args

from atoll.failures import NotFoundError
from atoll.json_types import Json
from atoll.web import (
    Action,
    Call,
    CatalogEntry,
    Problem,
    ResponseBody,
    Route,
    Service,
    ServiceContext,
    caller_of,
    version_document,
)
from net.api import filters, queries
from net.api.collection import ADMIN, ANY_READER, READER, Collection, Parent
from net.api.octavia import bodies
from net.api.queries import QUERY_STYLE
from net.api.quotas import Quotas
from net.facade import Net
from net.model.rows import ResourceT
from net.service.balancers import balancers, certificates, flavors, listeners, parts, pools, views
from net.service.balancers.views import Tree

KIND = "load-balancer"
VERSIONS = tuple(f"v2.{minor}" for minor in range(14))
"""Kubernetes requires 2.12 before it uses `allowed_cidrs`."""

_ROOT = "/v2/lbaas"


async def _fetch_certificates(net: Net, call: Call[Any], ref: Json) -> None:
    """Read the certificates that a request refers to from the caller's object store."""
    if certificates.named(ref):
        account = net.store.project(call.caller.project_id)
        check = partial(net.identity.check_object_read, net.store, call.caller)
        ref["fetched"] = await certificates.fetch(account, check, ref)
    lists = (ref.get(name) or () for name in ("listeners", "pools", "l7policies"))
    for part in filter(None, chain(*lists, map(ref.get, ("default_pool", "redirect_pool")))):
        await _fetch_certificates(net, call, part)


def _collection(
    name: str,
    plural: str,
    kind: parts.Part[ResourceT],
    view: Callable[[Tree, ResourceT], Json],
    below: str = "",
    **more: Any,
) -> Collection[ResourceT]:
    narrow: dict[str, queries.Narrow] = dict.fromkeys(("provisioning_status", "operating_status"))
    if "loadbalancer_id" in kind.table.c:
        narrow["load_balancer_id"] = filters.by_column(kind.table.c.loadbalancer_id)
    plain: dict[str, Any] = {"change": kind.change, "delete": kind.remove}
    return Collection(
        service=KIND,
        name=name,
        plural=plural,
        path=f"{_ROOT}{below}/{plural}",
        kind=kind,
        view=partial(views.show, view),
        narrow=narrow,
        prepare=_fetch_certificates,
        **plain | more,
    )


_PARTS: tuple[Collection[Any], ...] = (
    _collection(
        "loadbalancer",
        "loadbalancers",
        parts.BALANCERS,
        Tree.balancer,
        new=bodies.NewBalancer,
        changes=bodies.BalancerChanges,
        create=balancers.create,
        change=balancers.change,
        delete=balancers.remove,
        delete_cascade=balancers.remove_all,
        actions=[
            Action("status", views.statuses),
            Action("statuses", views.statuses),
            Action("stats", views.statistics),
        ],
    ),
    _collection(
        "listener",
        "listeners",
        parts.LISTENERS,
        Tree.listener,
        new=bodies.NewListener,
        changes=bodies.ListenerChanges,
        create=listeners.create,
        change=listeners.change,
        delete=listeners.remove,
        actions=[Action("stats", views.statistics)],
    ),
    _collection(
        "pool",
        "pools",
        parts.POOLS,
        Tree.pool,
        new=bodies.NewPool,
        changes=bodies.PoolChanges,
        create=pools.create,
        change=pools.change,
        delete=pools.remove,
    ),
    _collection(
        "member",
        "members",
        parts.MEMBERS,
        Tree.member,
        below="/pools/{pool_id}",
        parent=Parent(parts.POOLS, "pool_id", "pool_id"),
        new=bodies.NewMember,
        changes=bodies.MemberChanges,
        create=pools.create_member,
        change=pools.change_member,
    ),
    _collection(
        "healthmonitor",
        "healthmonitors",
        parts.MONITORS,
        Tree.monitor,
        new=bodies.NewMonitor,
        changes=bodies.MonitorChanges,
        create=pools.create_monitor,
        change=pools.change_monitor,
    ),
    _collection(
        "l7policy",
        "l7policies",
        parts.POLICIES,
        Tree.policy,
        new=bodies.NewPolicy,
        changes=bodies.PolicyChanges,
        create=listeners.create_policy,
        change=listeners.change_policy,
        delete=listeners.remove_policy,
    ),
    _collection(
        "rule",
        "rules",
        parts.RULES,
        Tree.rule,
        below="/l7policies/{l7policy_id}",
        parent=Parent(parts.POLICIES, "l7policy_id", "l7policy_id"),
        new=bodies.NewRule,
        changes=bodies.RuleChanges,
        create=listeners.create_rule,
        change=listeners.change_rule,
    ),
)
COLLECTIONS: tuple[Collection[Any], ...] = (
    *_PARTS,
    Collection(
        service=KIND,
        name="flavorprofile",
        plural="flavorprofiles",
        path=f"{_ROOT}/flavorprofiles",
        kind=flavors.PROFILES,
        view=flavors.PROFILES.show,
        new=bodies.NewFlavorProfile,
        changes=bodies.FlavorProfileChanges,
        create=flavors.create_profile,
        change=flavors.change_profile,
        delete=flavors.remove_profile,
        readers=ADMIN,
        writers=ADMIN,
    ),
    Collection(
        service=KIND,
        name="flavor",
        plural="flavors",
        path=f"{_ROOT}/flavors",
        kind=flavors.FLAVORS,
        view=flavors.FLAVORS.show,
        new=bodies.NewFlavor,
        changes=bodies.FlavorChanges,
        create=flavors.create,
        change=flavors.change,
        delete=flavors.remove,
        readers=ANY_READER,
        writers=ADMIN,
    ),
)


async def list_versions(_net: Net, call: Call[None]) -> ResponseBody:
    """List the versions of the API."""
    statuses = dict.fromkeys(VERSIONS, "SUPPORTED") | {VERSIONS[-1]: "CURRENT"}
    return {"versions": [version_document(id_, call.url("/v2"), statuses[id_]) for id_ in statuses]}


async def list_providers(_net: Net, call: Call[None]) -> ResponseBody:
    """List the providers, which are all aliases of the same one."""
    caller_of(call)
    about = "HAProxy in the namespace of the router"
    return {
        "providers": [{"name": name, "description": about} for name in get_args(bodies.Provider)]
    }


async def list_capabilities(_net: Net, call: Call[None]) -> ResponseBody:
    """List the keys that a flavor profile's `flavor_data` accepts."""
    caller_of(call)
    if call.path["provider"] not in get_args(bodies.Provider):
        raise NotFoundError("provider", call.path["provider"][:50])
    fields = flavors.Capabilities.model_fields.items()
    return {
        "flavor_capabilities": [
            {"name": name, "description": one.description} for name, one in fields
        ]
    }


async def set_members(net: Net, call: Call[bodies.Members]) -> ResponseBody:
    """Replace all members of a pool; with `additive_only=true`, none is removed."""
    caller = replace(
        caller_of(call), quotas=await net.identity.quotas(KIND, call.caller.project_id)
    )
    members = call.body.model_dump(exclude_unset=True)["members"]
    await net.write(
        caller,
        pools.set_members,
        call.path["pool_id"],
        members,
        only_adds=call.query.flag("additive_only"),
    )
    return None


def error_body(problem: Problem) -> dict[str, object]:
    """Write an error as Octavia does."""
    side = "Client" if problem.status < 500 else "Server"
    return {"faultcode": side, "faultstring": problem.message, "debuginfo": None}


@asynccontextmanager
async def _open(context: ServiceContext) -> AsyncIterator[Net]:
    yield context.service(Net)


_TABLES = {one.kind.table.name: one.kind.table for one in _PARTS}
_QUOTAS = Quotas(
    service=KIND, defaults=parts.QUOTAS, tables=_TABLES, set_status=202, reset_status=202
)
_ROUTES: tuple[Route[Net, Any], ...] = (
    *(route for one in COLLECTIONS for route in one.routes()),
    Route(
        "PUT",
        f"{_ROOT}/pools/{{pool_id}}/members",
        set_members,
        f"{KIND}:update_member",
        body=bodies.Members,
        status=202,
    ),
    Route("GET", f"{_ROOT}/providers", list_providers, f"{KIND}:list_providers"),
    Route(
        "GET",
        f"{_ROOT}/providers/{{provider}}/flavor_capabilities",
        list_capabilities,
        f"{KIND}:list_flavorprofiles",
    ),
    *_QUOTAS.routes(f"{_ROOT}/quotas"),
)

SERVICE = Service(
    kind=KIND,
    open=_open,
    routes=(
        Route("GET", "/", list_versions, f"{KIND}:look"),
        *_ROUTES,
        # gophercloud uses these paths below /v2.0.
        *(replace(one, path=one.path.replace("/v2/", "/v2.0/")) for one in _ROUTES),
        *_QUOTAS.routes("/v2.0/quotas"),
    ),
    permissions={
        f"{KIND}:look": "public",
        f"{KIND}:list_providers": READER,
        f"{KIND}:get_quota": READER,
        f"{KIND}:update_quota": ADMIN,
        **{name: rule for one in COLLECTIONS for name, rule in one.rules().items()},
    },
    error_body=error_body,
    query_style=QUERY_STYLE,
    catalog=(CatalogEntry(KIND, "octavia"),),
    quotas=parts.QUOTAS,
)
