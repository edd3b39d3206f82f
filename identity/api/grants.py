"""Grants of roles to users and groups on projects, domains and the system; and role assignments."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import product
from typing import Any

from atoll.json_types import Json
from atoll.web import Call, Listing, ResponseBody, Route
from identity.api.answers import own_links, selection
from identity.api.assignment_entries import Names, entry
from identity.api.views import ROLES as ROLE_FILTERS
from identity.api.views import listing
from identity.errors import InvalidError, NotFoundError
from identity.facade import Identity
from identity.rbac.roles import DOMAIN, PROJECT, SYSTEM
from identity.service import grants, projects, removal, role_assignments
from identity.service.grants import GrantKey
from identity.service.role_assignments import AssignmentFilter
from identity.service.tables import ROLES
from identity.service.transaction import Transaction

_INHERITED = "inherited_to_projects"
_ASKED = (
    *("user.id", "group.id", "role.id", "scope.project.id", "scope.domain.id", "scope.system"),
    *("scope.OS-INHERIT:inherited_to", "effective", "include_names", "include_subtree"),
)
_MANAGED = frozenset(("manager", "member", "reader"))
"""The roles that a domain's managers may grant."""


async def list_grants(identity: Identity, call: Call[None]) -> ResponseBody:
    """List the roles that are granted to a user or group on a project, a domain or the system."""
    key = await identity.read(_admitted, call)
    roles = await identity.read(grants.list_granted, key)
    return selection(call, "roles", "/v3/roles", roles)


async def check_grant(identity: Identity, call: Call[None]) -> ResponseBody:
    """Check that a user or group has been granted a role."""
    key = await identity.read(_admitted, call)
    await identity.read(grants.check_granted, key, call.path["role_id"])
    return None


async def create_grant(identity: Identity, call: Call[None]) -> ResponseBody:
    """Grant a role to a user or group."""
    key = await identity.read(_admitted, call)
    await identity.write(grants.grant, key, call.path["role_id"])
    return None


async def revoke_grant(identity: Identity, call: Call[None]) -> ResponseBody:
    """Revoke a role, and delete the user's application credentials in that project."""
    key = await identity.read(_admitted, call)
    await identity.write(removal.revoke_grant, key, call.path["role_id"])
    return None


def _admitted(tx: Transaction, call: Call[Any]) -> GrantKey:
    """Return the actor and target in the request's path, after authorizing the caller."""
    path = call.path
    is_group = "group_id" in path
    actor_id = path["group_id"] if is_group else path["user_id"]
    find = tx.directory.known_group if is_group else tx.directory.known_user
    actor = find(actor_id)
    if "project_id" in path:
        project = projects.get(tx, path["project_id"])
        target, domain_id = PROJECT + project["id"], project["domain_id"] or project["id"]
    elif "domain_id" in path:
        domain_id = projects.get_domain(tx, path["domain_id"])["id"]
        target = DOMAIN + domain_id
    else:
        target, domain_id = SYSTEM, ""
    is_home = actor is not None and actor.domain_id == domain_id
    if "role_id" in path and call.request.method not in ("GET", "HEAD"):
        is_home = is_home and ROLES.get(tx, path["role_id"])["name"] in _MANAGED
    call.allow(domain=domain_id if is_home else "")
    if actor is None and call.request.method != "DELETE":
        raise NotFoundError("group" if is_group else "user", actor_id)
    is_inherited = call.request.scope["path"].rstrip("/").endswith(_INHERITED)
    return GrantKey(actor_id, is_group, target, is_inherited)


async def list_assignments(identity: Identity, call: Call[None]) -> ResponseBody:
    """List role assignments: as granted, or with `effective` as they apply."""
    filters = _parse_filter(call)
    entries = await identity.read(_entries, call, filters)
    return {"role_assignments": entries, "links": own_links(call)}


def _entries(tx: Transaction, call: Call[None], filters: AssignmentFilter) -> list[Json]:
    domain_id = call.caller.domain_id
    if not domain_id and filters.target.startswith(PROJECT):
        domain_id = projects.get(tx, filters.target[1:])["domain_id"] or ""
    call.allow(domain=domain_id)
    assignments = role_assignments.find(tx, filters)
    if call.caller.domain_id:
        own = {DOMAIN + domain_id, *projects.targets_below(tx, DOMAIN + domain_id)}
        assignments = [one for one in assignments if one.target in own]
    names = Names(tx) if call.query.flag("include_names") else None
    return [entry(one, call.url("/v3"), names) for one in assignments]


def _parse_filter(call: Call[None]) -> AssignmentFilter:
    """Parse the filters of a query, or raise `InvalidError` if they contradict each other."""
    query = call.query
    project_id, domain_id = query.get("scope.project.id", ""), query.get("scope.domain.id", "")
    is_system = query.get("scope.system", "")
    user_id, group_id = query.get("user.id", ""), query.get("group.id", "")
    inherited = query.get("scope.OS-INHERIT:inherited_to")
    is_effective = call.query.flag("effective")
    for is_wrong, why in (
        (project_id and domain_id, "Specify a domain or project, not both"),
        (is_system and domain_id, "Specify system or domain, not both"),
        (is_system and project_id, "Specify system or project, not both"),
        (user_id and group_id, "Specify a user or group, not both"),
        (
            is_effective and group_id,
            "Combining effective and group filter will always result in an empty list.",
        ),
        (
            is_effective and domain_id and inherited == "projects",
            "Combining effective, domain and inherited filters gives an empty list.",
        ),
        (
            call.query.flag("include_subtree") and not project_id,
            "scope.project.id must be specified if include_subtree is also specified",
        ),
    ):
        if is_wrong:
            raise InvalidError(why)
    target = PROJECT + project_id if project_id else DOMAIN + domain_id if domain_id else ""
    return AssignmentFilter(
        user_id,
        group_id,
        query.get("role.id", ""),
        SYSTEM if is_system == "all" else target,
        call.query.flag("include_subtree"),
        None if inherited is None else inherited == "projects",
        is_effective,
    )


def _routes() -> Iterator[Route[Identity, None]]:
    """Yield the routes for each kind of target and of actor."""
    targets = ("projects/{project_id}", "domains/{domain_id}", "system")
    actors = ("users/{user_id}", "groups/{group_id}")
    for target, actor in product(targets, actors):
        kind = "system_grant" if target == "system" else "grant"
        one = f"/v3/{target}/{actor}/roles"
        paths = [(one, one + "/{role_id}")]
        if target != "system":
            below = f"/v3/OS-INHERIT/{target}/{actor}/roles"
            paths.append((f"{below}/{_INHERITED}", below + "/{role_id}/" + _INHERITED))
        for all_of_them, each in paths:
            yield Route(
                "GET",
                all_of_them,
                list_grants,
                f"identity:list_{kind}s",
                listing=listing(*ROLE_FILTERS),
            )
            yield Route("GET", each, check_grant, f"identity:check_{kind}", status=204)
            yield Route("PUT", each, create_grant, f"identity:create_{kind}", status=204)
            yield Route("DELETE", each, revoke_grant, f"identity:revoke_{kind}", status=204)


ROUTES = (
    *_routes(),
    Route(
        "GET",
        "/v3/role_assignments",
        list_assignments,
        "identity:list_role_assignments",
        listing=Listing(also=_ASKED),
    ),
)
