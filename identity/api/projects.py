"""Projects and domains."""

from __future__ import annotations

from typing import Any

from atoll.json_types import Json
from atoll.listing import TAG_FILTERS, Page
from atoll.web import Call, ResponseBody, Route, attributes, enclosed, new_attributes
from identity.api.answers import collection, member, own_links, selection, with_link
from identity.api.bodies import (
    DomainChanges,
    NewDomain,
    NewProject,
    ProjectChanges,
    Tags,
)
from identity.api.views import DOMAINS, PROJECTS, listing, new_domain, own_domain
from identity.driver.query import ALL, where
from identity.errors import NotFoundError
from identity.facade import Identity
from identity.rbac.roles import PROJECT
from identity.service import deletion, projects, role_assignments
from identity.service.records import Project
from identity.service.transaction import Transaction

_PROJECTS, _DOMAINS = "/v3/projects", "/v3/domains"


async def list_projects(identity: Identity, call: Call[None]) -> ResponseBody:
    """List projects."""
    page, tag_filters = own_domain(call), call.query.tag_filters()
    if not tag_filters:
        rows = await identity.read(projects.list_all, page)
        return collection(call, "projects", _PROJECTS, rows)
    rows = await identity.read(projects.list_all, Page(page.filters, limit=ALL.limit))
    tagged = [one for one in rows if all(tags.matches(one["tags"]) for tags in tag_filters)]
    return selection(call, "projects", _PROJECTS, tagged)


async def create_project(identity: Identity, call: Call[Any]) -> ResponseBody:
    """Create a project."""
    ref = new_attributes(call)
    if ref.get("is_domain"):
        call.allow()
    else:
        if ref.get("parent_id") and not ref.get("domain_id"):
            ref["domain_id"] = await identity.read(_domain_of, ref["parent_id"])
        ref["domain_id"] = new_domain(call, ref)
        call.allow(domain=ref["domain_id"])
    created = await identity.write(projects.create, ref)
    return member(call, "project", _PROJECTS, created)


def _domain_of(tx: Transaction, project_id: str) -> str:
    """Return the domain of a project, which may be one itself."""
    project = projects.get(tx, project_id)
    return project["domain_id"] or project["id"]


async def show_project(identity: Identity, call: Call[None]) -> ResponseBody:
    """Show a project."""
    project = await identity.read(_admitted, call)
    names = ("parents_as_list", "subtree_as_list", "parents_as_ids", "subtree_as_ids")
    if relatives := [name for name in names if call.query.flag(name)]:
        view = await identity.read(_with_relatives, project, call, relatives)
        return member(call, "project", _PROJECTS, view)
    return member(call, "project", _PROJECTS, project)


def _with_relatives(tx: Transaction, project: Project, call: Call[None], names: list[str]) -> Json:
    """Return a project with its parents or subtree; lists hold only the caller's projects."""
    above, below = projects.parents(tx, project), projects.subtree(tx, project["id"])
    own = set(role_assignments.targets_of(tx, call.caller.user_id))
    view: Json = dict(project)
    for name in names:
        relatives = above if name.startswith("parents") else below
        field = name.partition("_")[0]
        if name.endswith("list"):
            view[field] = [
                {"project": with_link(call, _PROJECTS, one)}
                for one in relatives
                if PROJECT + one["id"] in own
            ]
        elif field == "parents":
            view[field] = None
            for one in reversed(above):
                view[field] = {one["id"]: view[field]}
        else:
            view[field] = _tree(project["id"], below)
    return view


def _tree(project_id: str, below: list[Project]) -> Json | None:
    inner = {one["id"]: _tree(one["id"], below) for one in below if one["parent_id"] == project_id}
    return inner or None


async def update_project(identity: Identity, call: Call[Any]) -> ResponseBody:
    """Change a project."""
    await identity.read(_admitted, call)
    ref = await identity.write(projects.update, call.path["project_id"], attributes(call))
    return member(call, "project", _PROJECTS, ref)


async def delete_project(identity: Identity, call: Call[None]) -> ResponseBody:
    """Delete a project, with its roles, keys, trusts and containers."""
    await identity.read(_admitted, call)
    await deletion.delete_project(identity, call.path["project_id"])
    return None


def _admitted(tx: Transaction, call: Call[Any]) -> Project:
    """Return the project in the request's path, after authorizing the caller."""
    project = projects.get(tx, call.path["project_id"])
    call.allow(domain=project["domain_id"] or project["id"], project=project["id"])
    return project


async def list_tags(identity: Identity, call: Call[None]) -> ResponseBody:
    """List the tags of a project."""
    project = await identity.read(_admitted, call)
    return {"tags": project["tags"], "links": own_links(call)}


async def replace_tags(identity: Identity, call: Call[Any]) -> ResponseBody:
    """Replace the tags of a project."""
    await identity.read(_admitted, call)
    changes = {"tags": call.body.tags}
    project = await identity.write(projects.update, call.path["project_id"], changes)
    return {"tags": project["tags"], "links": own_links(call)}


async def delete_tags(identity: Identity, call: Call[None]) -> ResponseBody:
    """Delete all tags of a project."""
    await identity.read(_admitted, call)
    await identity.write(projects.update, call.path["project_id"], {"tags": []})
    return None


async def check_tag(identity: Identity, call: Call[None]) -> ResponseBody:
    """Check that a project has a tag."""
    project = await identity.read(_admitted, call)
    if call.path["tag"] not in project["tags"]:
        raise NotFoundError("project tag", call.path["tag"])
    return None


async def add_tag(identity: Identity, call: Call[None]) -> ResponseBody:
    """Add a tag to a project."""
    await identity.read(_admitted, call)
    await identity.write(projects.change_tag, call.path["project_id"], call.path["tag"], is_on=True)
    return None


async def delete_tag(identity: Identity, call: Call[None]) -> ResponseBody:
    """Delete a tag of a project."""
    await check_tag(identity, call)
    await identity.write(
        projects.change_tag, call.path["project_id"], call.path["tag"], is_on=False
    )
    return None


async def list_domains(identity: Identity, call: Call[None]) -> ResponseBody:
    """List domains."""
    domain_id = call.caller.domain_id
    call.allow(domain=domain_id)
    page = where(call.page, id=domain_id) if domain_id else call.page
    domains = await identity.read(projects.list_domains, page)
    return collection(call, "domains", _DOMAINS, [projects.as_domain(one) for one in domains])


async def create_domain(identity: Identity, call: Call[Any]) -> ResponseBody:
    """Create a domain."""
    call.allow()
    domain = await identity.write(projects.create_domain, new_attributes(call))
    return member(call, "domain", _DOMAINS, projects.as_domain(domain))


async def show_domain(identity: Identity, call: Call[None]) -> ResponseBody:
    """Show a domain."""
    domain_id, own = call.path["domain_id"], call.caller.project_id
    if own:
        project = await identity.read(projects.get, own)
        own = own if project["domain_id"] == domain_id else ""
    call.allow(domain=domain_id, project=own)
    domain = await identity.read(projects.get_domain, domain_id)
    return member(call, "domain", _DOMAINS, projects.as_domain(domain))


async def update_domain(identity: Identity, call: Call[Any]) -> ResponseBody:
    """Change a domain."""
    call.allow()
    domain = await identity.write(projects.update_domain, call.path["domain_id"], attributes(call))
    return member(call, "domain", _DOMAINS, projects.as_domain(domain))


async def delete_domain(identity: Identity, call: Call[None]) -> ResponseBody:
    """Delete a disabled domain, with everything in it."""
    call.allow()
    await identity.read(projects.get_domain, call.path["domain_id"])
    await deletion.delete_project(identity, call.path["domain_id"])
    return None


_FILTERS = listing(*PROJECTS, also=TAG_FILTERS)
_ONE, _ONE_DOMAIN = _PROJECTS + "/{project_id}", _DOMAINS + "/{domain_id}"
_TAGS, _TAG = _ONE + "/tags", _ONE + "/tags/{tag}"
_NEW, _CHANGED = enclosed("project", NewProject), enclosed("project", ProjectChanges)
_NEW_DOMAIN, _CHANGED_DOMAIN = enclosed("domain", NewDomain), enclosed("domain", DomainChanges)

ROUTES = (
    Route("GET", _PROJECTS, list_projects, "identity:list_projects", listing=_FILTERS),
    Route("POST", _PROJECTS, create_project, "identity:create_project", body=_NEW, status=201),
    Route("GET", _ONE, show_project, "identity:get_project"),
    Route("PATCH", _ONE, update_project, "identity:update_project", body=_CHANGED),
    Route("DELETE", _ONE, delete_project, "identity:delete_project", status=204),
    Route("GET", _TAGS, list_tags, "identity:list_project_tags"),
    Route("PUT", _TAGS, replace_tags, "identity:update_project_tags", body=enclosed("tags", Tags)),
    Route("DELETE", _TAGS, delete_tags, "identity:update_project_tags", status=204),
    Route("GET", _TAG, check_tag, "identity:list_project_tags", status=204),
    Route("PUT", _TAG, add_tag, "identity:update_project_tags", status=201),
    Route("DELETE", _TAG, delete_tag, "identity:update_project_tags", status=204),
    Route("GET", _DOMAINS, list_domains, "identity:list_domains", listing=listing(*DOMAINS)),
    Route("POST", _DOMAINS, create_domain, "identity:create_domain", body=_NEW_DOMAIN, status=201),
    Route("GET", _ONE_DOMAIN, show_domain, "identity:get_domain"),
    Route("PATCH", _ONE_DOMAIN, update_domain, "identity:update_domain", body=_CHANGED_DOMAIN),
    Route("DELETE", _ONE_DOMAIN, delete_domain, "identity:delete_domain", status=204),
)
