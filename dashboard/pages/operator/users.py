"""All users and projects, with their roles and quotas."""

from __future__ import annotations

from typing import Final

from starlette.responses import Response

from atoll.web import HttpError
from dashboard.confirmations import Deletion
from dashboard.formatting import called, names
from dashboard.page_context import PageContext, Resource, View
from dashboard.pages.access import find_members, grant, revoke
from dashboard.rollback import undoing
from dashboard.routing import page

USERS: Final = ("identity", "users")
PROJECTS: Final = ("identity", "projects")
_DELETE_USERS: Final = Deletion(
    "user", USERS, "Their keys and sessions are revoked. Resources that they created are kept."
)
_DELETE_PROJECTS: Final = Deletion(
    "project",
    PROJECTS,
    "All its servers, volumes, images and objects are deleted too. This can't be undone.",
)


async def list_users(context: PageContext) -> View:
    """Show all users."""
    return View(
        "operator/users.html",
        users=sorted(await context.all(*USERS), key=called),
        domains=names(await context.all("identity", "domains")),
        homes=names(await context.all(*PROJECTS)),
        roles=names(await context.all("identity", "roles")),
    )


async def _create_user(context: PageContext) -> str:
    project = await context.get_one(*PROJECTS, context.text("project"))
    role = context.text("role")
    roles = [{"id": role}] if role else await context.all("identity", "roles", name="member")
    user = {
        "name": context.text("name"),
        "password": context.text("password"),
        "default_project_id": project["id"],
        "domain_id": project["domain_id"],
    }
    user_id = (await context.call("POST", *USERS, body={"user": user}))["user"]["id"]
    async with undoing(lambda: context.call("DELETE", *USERS, user_id)):
        for one in roles:
            await context.call(
                "PUT", *PROJECTS, project["id"], "users", user_id, "roles", one["id"]
            )
    return "User created"


def _refuse_lockout(context: PageContext, field: str, own_id: str) -> None:
    if own_id in context.form.getlist(field):
        raise HttpError(409, f"You are signed in with this {field}, and would lock yourself out.")


async def _switch(context: PageContext) -> str:
    is_on = context.text("do") == "enable"
    if not is_on:
        _refuse_lockout(context, "user", context.session.user_id)
    body = {"user": {"enabled": is_on}}
    await context.for_each(
        context.form.getlist("user"), lambda one: context.call("PATCH", *USERS, one, body=body)
    )
    return "Enabled" if is_on else "Disabled"


async def _set_password(context: PageContext) -> str:
    await context.call(
        "PATCH", *USERS, context.text("user"), body={"user": {"password": context.text("password")}}
    )
    return "Password set"


async def _delete_users(context: PageContext) -> View | str:
    _refuse_lockout(context, "user", context.session.user_id)
    return await _DELETE_USERS(context)


async def list_projects(context: PageContext) -> View:
    """Show all projects."""
    return View("operator/projects.html", found=sorted(await context.all(*PROJECTS), key=called))


async def _create_project(context: PageContext) -> Response:
    project = {name: context.text(name) for name in ("name", "description")}
    created = await context.call("POST", *PROJECTS, body={"project": project})
    return context.redirect(
        "operator", "users", "projects", created["project"]["id"], done="Project created"
    )


async def _delete_projects(context: PageContext) -> View | str:
    _refuse_lockout(context, "project", context.session.project_id)
    return await _DELETE_PROJECTS(context)


async def _quotas(context: PageContext) -> list[Resource]:
    """Return the registered limits, each with the project's `own` limit if it has one."""
    service_types = {one["id"]: one["type"] for one in await context.all("identity", "services")}
    limits = await context.all("identity", "limits", project_id=context.path["project_id"])
    own = {(one["service_id"], one["resource_name"]): one for one in limits}
    return [
        {
            **one,
            "kind": service_types[one["service_id"]],
            "own": own.get((one["service_id"], one["resource_name"])),
        }
        for one in await context.all("identity", "registered_limits")
    ]


async def show_project(context: PageContext) -> View:
    """Show the members and the quotas of a project."""
    project = await context.get_one(*PROJECTS, context.path["project_id"])
    return View(
        "operator/project.html",
        project=project,
        quotas=await _quotas(context),
        **await find_members(context),
    )


async def _set_quotas(context: PageContext) -> str:
    """Save the submitted limits; an empty field restores the default."""
    submitted = [
        (quota, context.number(quota["id"], -1) if context.text(quota["id"]) else None)
        for quota in await _quotas(context)
        if quota["id"] in context.form
    ]
    for quota, limit in submitted:
        own, fields = quota["own"], {"resource_limit": limit}
        if own and limit is None:
            await context.call("DELETE", "identity", "limits", own["id"])
        elif own and limit != own["resource_limit"]:
            await context.call("PATCH", "identity", "limits", own["id"], body={"limit": fields})
        elif not own and limit is not None:
            new = {name: quota[name] for name in ("service_id", "region_id", "resource_name")}
            await context.call(
                "POST", "identity", "limits", body={"limits": [{**new, **fields, **context.path}]}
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
