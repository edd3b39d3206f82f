"""All users and projects, with their roles and quotas."""

from __future__ import annotations

from typing import Final

from starlette.responses import Response

from atoll.web import HttpError
from dashboard.confirmations import Deletion
from dashboard.formatting import called, names
from dashboard.page_context import PageContext, Thing, View, undoing
from dashboard.pages.access import find_members, grant, revoke
from dashboard.routing import page

USERS: Final = ("identity", "users")
PROJECTS: Final = ("identity", "projects")
_DELETE_USERS: Final = Deletion(
    "user", USERS, "Their keys and sessions end. What they made stays in its project."
)
_DELETE_PROJECTS: Final = Deletion(
    "project",
    PROJECTS,
    "All its servers, volumes, images and objects go with it. This can't be undone.",
)


async def list_users(visit: PageContext) -> View:
    """Show all users."""
    return View(
        "operator/users.html",
        users=sorted(await visit.all(*USERS), key=called),
        domains=names(await visit.all("identity", "domains")),
        homes=names(await visit.all(*PROJECTS)),
    )


async def _create_user(visit: PageContext) -> str:
    project = await visit.one(*PROJECTS, visit.text("project"))
    user = {
        "name": visit.text("name"),
        "password": visit.text("password"),
        "default_project_id": project["id"],
        "domain_id": project["domain_id"],
    }
    user_id = (await visit.ask("POST", *USERS, body={"user": user}))["user"]["id"]
    async with undoing(lambda: visit.ask("DELETE", *USERS, user_id)):
        for role in await visit.all("identity", "roles", name="member"):
            await visit.ask("PUT", *PROJECTS, project["id"], "users", user_id, "roles", role["id"])
    return "User created"


def _spare(visit: PageContext, thing: str, own_id: str) -> None:
    if own_id in visit.typed.getlist(thing):
        raise HttpError(409, f"You are signed in with this {thing}, and would lock yourself out.")


async def _switch(visit: PageContext) -> str:
    is_on = visit.text("do") == "enable"
    if not is_on:
        _spare(visit, "user", visit.session.user_id)
    body = {"user": {"enabled": is_on}}
    await visit.each(
        visit.typed.getlist("user"), lambda one: visit.ask("PATCH", *USERS, one, body=body)
    )
    return "Enabled" if is_on else "Disabled"


async def _set_password(visit: PageContext) -> str:
    await visit.ask(
        "PATCH", *USERS, visit.text("user"), body={"user": {"password": visit.text("password")}}
    )
    return "Password set"


async def _delete_users(visit: PageContext) -> View | str:
    _spare(visit, "user", visit.session.user_id)
    return await _DELETE_USERS(visit)


async def list_projects(visit: PageContext) -> View:
    """Show all projects."""
    return View("operator/projects.html", found=sorted(await visit.all(*PROJECTS), key=called))


async def _create_project(visit: PageContext) -> Response:
    project = {name: visit.text(name) for name in ("name", "description")}
    made = await visit.ask("POST", *PROJECTS, body={"project": project})
    return visit.go("operator", "users", "projects", made["project"]["id"], done="Project created")


async def _delete_projects(visit: PageContext) -> View | str:
    _spare(visit, "project", visit.session.project_id)
    return await _DELETE_PROJECTS(visit)


async def _quotas(visit: PageContext) -> list[Thing]:
    """Return the registered limits, each with the project's `own` limit if it has one."""
    kinds = {one["id"]: one["type"] for one in await visit.all("identity", "services")}
    limits = await visit.all("identity", "limits", project_id=visit.path["project_id"])
    own = {(one["service_id"], one["resource_name"]): one for one in limits}
    return [
        {
            **one,
            "kind": kinds[one["service_id"]],
            "own": own.get((one["service_id"], one["resource_name"])),
        }
        for one in await visit.all("identity", "registered_limits")
    ]


async def show_project(visit: PageContext) -> View:
    """Show the members and the quotas of a project."""
    project = await visit.one(*PROJECTS, visit.path["project_id"])
    return View(
        "operator/project.html",
        project=project,
        quotas=await _quotas(visit),
        **await find_members(visit),
    )


async def _set_quotas(visit: PageContext) -> str:
    """Set the limits that were typed; an empty field stands for the default."""
    wanted = [
        (one, visit.number(one["id"], -1) if visit.text(one["id"]) else None)
        for one in await _quotas(visit)
        if one["id"] in visit.typed
    ]
    for one, limit in wanted:
        own, told = one["own"], {"resource_limit": limit}
        if own and limit is None:
            await visit.ask("DELETE", "identity", "limits", own["id"])
        elif own and limit != own["resource_limit"]:
            await visit.ask("PATCH", "identity", "limits", own["id"], body={"limit": told})
        elif not own and limit is not None:
            new = {name: one[name] for name in ("service_id", "region_id", "resource_name")}
            await visit.ask(
                "POST", "identity", "limits", body={"limits": [{**new, **told, **visit.path}]}
            )
    return "Quotas saved"


ROUTES = (
    *page(
        "/operator/users",
        list_users,
        create=_create_user,
        enable=_switch,
        disable=_switch,
        password=_set_password,
        delete=_delete_users,
    ),
    *page(
        "/operator/users/projects", list_projects, create=_create_project, delete=_delete_projects
    ),
    *page(
        "/operator/users/projects/{project_id}",
        show_project,
        grant=grant,
        revoke=revoke,
        quotas=_set_quotas,
    ),
)
