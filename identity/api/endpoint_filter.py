"""Endpoint filtering (OS-EP-FILTER): which endpoints are in a project's catalog."""

from __future__ import annotations

from typing import Any

from atoll.web import Call, ResponseBody, Route
from identity.api.answers import Plain, member, selection
from identity.api.bodies import EndpointGroupChanges, NewEndpointGroup
from identity.api.views import ENDPOINTS as ENDPOINT_FILTERS
from identity.api.views import PROJECTS, listing
from identity.facade import Identity
from identity.model.catalog import project_endpoint_groups as of_groups
from identity.model.catalog import project_endpoints as of_endpoints
from identity.service import catalog, projects
from identity.service import endpoint_groups as groups
from identity.service.records import EndpointGroup, EndpointView, Project
from identity.service.tables import ENDPOINT_GROUPS, ENDPOINTS
from identity.service.transaction import Transaction

_EXTENSION = "/v3/OS-EP-FILTER"
_GROUPS = _EXTENSION + "/endpoint_groups"
_ENDPOINT_GROUPS = Plain(
    service="identity",
    name="endpoint_group",
    plural="endpoint_groups",
    path=_GROUPS,
    listing=listing("name"),
    find=ENDPOINT_GROUPS.list,
    get=ENDPOINT_GROUPS.get,
    new=NewEndpointGroup,
    create=groups.create,
    changes=EndpointGroupChanges,
    change=groups.update,
    delete=groups.remove,
)


async def list_endpoints_of_group(identity: Identity, call: Call[None]) -> ResponseBody:
    """List the endpoints in a group."""
    call.allow()
    endpoints = await identity.read(groups.endpoints_of, call.path["endpoint_group_id"])
    return selection(call, "endpoints", "/v3/endpoints", endpoints)


async def list_projects_of_group(identity: Identity, call: Call[None]) -> ResponseBody:
    """List the projects that are associated with an endpoint group."""
    call.allow()
    rows = await identity.read(_projects_of_group, call.path["endpoint_group_id"])
    return selection(call, "projects", "/v3/projects", rows)


def _projects_of_group(tx: Transaction, group_id: str) -> list[Project]:
    ENDPOINT_GROUPS.get(tx, group_id)
    return projects.list_some(tx, groups.projects_with(tx, of_groups, group_id))


async def list_projects_of_endpoint(identity: Identity, call: Call[None]) -> ResponseBody:
    """List the projects that are directly associated with an endpoint."""
    call.allow()
    rows = await identity.read(_projects_of_endpoint, call.path["endpoint_id"])
    return selection(call, "projects", "/v3/projects", rows)


def _projects_of_endpoint(tx: Transaction, endpoint_id: str) -> list[Project]:
    ENDPOINTS.get(tx, endpoint_id)
    return projects.list_some(tx, groups.projects_with(tx, of_endpoints, endpoint_id))


async def list_groups_of_project(identity: Identity, call: Call[None]) -> ResponseBody:
    """List the endpoint groups that are associated with a project."""
    call.allow()
    rows = await identity.read(_groups_of_project, call.path["project_id"])
    return selection(call, "endpoint_groups", _GROUPS, rows)


def _groups_of_project(tx: Transaction, project_id: str) -> list[EndpointGroup]:
    ids = groups.of_project(tx, of_groups, project_id)
    return [ENDPOINT_GROUPS.get(tx, one) for one in ids]


async def list_endpoints_of_project(identity: Identity, call: Call[None]) -> ResponseBody:
    """List the endpoints that are associated with a project, directly or through a group."""
    call.allow()
    endpoints = await identity.read(_endpoints_of_project, call.path["project_id"])
    return selection(call, "endpoints", "/v3/endpoints", endpoints)


def _endpoints_of_project(tx: Transaction, project_id: str) -> list[EndpointView]:
    ids = groups.of_project(tx, of_endpoints, project_id)
    by_id = {one: catalog.show_endpoint(ENDPOINTS.get(tx, one)) for one in ids}
    for group_id in groups.of_project(tx, of_groups, project_id):
        by_id |= {one["id"]: one for one in groups.endpoints_of(tx, group_id)}
    return list(by_id.values())


async def show_to_project(identity: Identity, call: Call[None]) -> ResponseBody:
    """Associate an endpoint or endpoint group with a project."""
    call.allow()
    await identity.write(groups.associate, *_pair(call))
    return None


async def check_shown(identity: Identity, call: Call[None]) -> ResponseBody:
    """Check that an endpoint or endpoint group is associated with a project."""
    call.allow()
    await identity.read(groups.check, *_pair(call))
    return None


async def show_group_of_project(identity: Identity, call: Call[None]) -> ResponseBody:
    """Show an endpoint group that is associated with a project."""
    await check_shown(identity, call)
    group = await identity.read(ENDPOINT_GROUPS.get, call.path["endpoint_group_id"])
    return member(call, "endpoint_group", _GROUPS, group)


async def hide_from_project(identity: Identity, call: Call[None]) -> ResponseBody:
    """Remove an endpoint or endpoint group from a project's catalog."""
    call.allow()
    await identity.write(groups.dissociate, *_pair(call))
    return None


def _pair(call: Call[None]) -> tuple[Any, str, str]:
    if "endpoint_id" in call.path:
        return of_endpoints, call.path["project_id"], call.path["endpoint_id"]
    return of_groups, call.path["project_id"], call.path["endpoint_group_id"]


_GROUP = _GROUPS + "/{endpoint_group_id}"
_GROUP_OF_PROJECT = _GROUP + "/projects/{project_id}"
_PROJECT = _EXTENSION + "/projects/{project_id}"
_ENDPOINT_OF_PROJECT = _PROJECT + "/endpoints/{endpoint_id}"
_OF_ENDPOINTS, _OF_PROJECTS = listing(*ENDPOINT_FILTERS, sort=("id",)), listing(*PROJECTS)
_READ, _CHANGE = "identity:read_shown_endpoints", "identity:change_shown_endpoints"

ROUTES = (
    *_ENDPOINT_GROUPS.routes(),
    Route("GET", _GROUP + "/endpoints", list_endpoints_of_group, _READ, listing=_OF_ENDPOINTS),
    Route("GET", _GROUP + "/projects", list_projects_of_group, _READ, listing=_OF_PROJECTS),
    Route("GET", _GROUP_OF_PROJECT, show_group_of_project, _READ),
    Route("PUT", _GROUP_OF_PROJECT, show_to_project, _CHANGE, status=204),
    Route("DELETE", _GROUP_OF_PROJECT, hide_from_project, _CHANGE, status=204),
    Route(
        "GET",
        _EXTENSION + "/endpoints/{endpoint_id}/projects",
        list_projects_of_endpoint,
        _READ,
        listing=_OF_PROJECTS,
    ),
    Route(
        "GET",
        _PROJECT + "/endpoint_groups",
        list_groups_of_project,
        _READ,
        listing=_ENDPOINT_GROUPS.listing,
    ),
    Route("GET", _PROJECT + "/endpoints", list_endpoints_of_project, _READ, listing=_OF_ENDPOINTS),
    Route("GET", _ENDPOINT_OF_PROJECT, check_shown, _READ, status=204),
    Route("PUT", _ENDPOINT_OF_PROJECT, show_to_project, _CHANGE, status=204),
    Route("DELETE", _ENDPOINT_OF_PROJECT, hide_from_project, _CHANGE, status=204),
)
