"""Access pages: application credentials, project members and password."""

from __future__ import annotations

from typing import Final

from starlette.responses import Response

from atoll.web import HttpError
from dashboard.confirmations import Deletion, confirm
from dashboard.formatting import names
from dashboard.page_context import PageContext, Resource, View, optional
from dashboard.routing import page

KEYS: Final = ("compute", "os-keypairs")
ENDS: Final = "Programs that use it lose access immediately. This can't be undone."


def _mine(context: PageContext, *path: str) -> tuple[str, ...]:
    return "identity", "users", context.session.user_id, *path


async def show_credentials(context: PageContext, new: Resource | None = None) -> View:
    """Show the user's application credentials for this project."""
    credentials = await context.all(*_mine(context, "application_credentials"))
    return View(
        "access/credentials.html",
        auth_url=new and (await identity_endpoint(context))["url"],
        credentials=[one for one in credentials if one["project_id"] == context.session.project_id],
        new=new,
    )


async def identity_endpoint(context: PageContext) -> Resource:
    """Return the `url` and `region` of the public identity endpoint."""
    endpoint = await public_endpoint(context, "identity")
    return {**endpoint, "url": f"{endpoint['url'].rstrip('/').removesuffix('/v3')}/v3"}


async def public_endpoint(context: PageContext, type_: str) -> Resource:
    """Return a service's public endpoint from the catalog."""
    for service in await context.all("identity", "auth", "catalog"):
        for endpoint in service["endpoints"]:
            if (service["type"], endpoint["interface"]) == (type_, "public"):
                return dict(endpoint)
    raise HttpError(404, f"The service catalog has no public endpoint for {type_}.")


async def _create_credential(context: PageContext) -> View:
    credential: dict[str, object] = {
        "name": context.text("name"),
        "roles": [{"name": context.text("role")}],
    }
    if until := context.text("until"):
        credential["expires_at"] = until
    created = await context.call(
        "POST",
        *_mine(context, "application_credentials"),
        body={"application_credential": credential},
    )
    return await show_credentials(context, created["application_credential"])


async def _delete_credentials(context: PageContext) -> View | str:
    return await Deletion("credential", _mine(context, "application_credentials"), ENDS)(context)


def _project(context: PageContext) -> str:
    return context.path.get("project_id", context.session.project_id)


async def find_members(context: PageContext) -> Resource:
    """Return the project's role assignments, and the users and roles that the user may list."""
    query = {"scope.project.id": _project(context), "include_names": "true"}
    return {
        "grants": await optional(context.all("identity", "role_assignments", **query)),
        "roles": names(await optional(context.all("identity", "roles")) or ()),
        "users": names(await optional(context.all("identity", "users")) or ()),
        "project_id": _project(context),
    }


async def show_members(context: PageContext) -> View:
    """Show the users of the project and their roles."""
    return View("access/members.html", **await find_members(context))


def _grant(context: PageContext) -> tuple[str, ...]:
    kind = "group" if context.text("group") else "user"
    return (
        "identity",
        "projects",
        _project(context),
        f"{kind}s",
        context.text(kind),
        "roles",
        context.text("role"),
    )


async def grant(context: PageContext) -> str:
    """Give a user a role in the project."""
    await context.call("PUT", *_grant(context))
    return "Role assigned"


async def revoke(context: PageContext) -> View | str:
    """Remove a role assignment of a user or a group, after confirmation."""
    if not context.text("sure"):
        whose = "Your own" if context.text("user") == context.session.user_id else "Their"
        text = f"{whose} permissions and application credentials with this role end immediately."
        return confirm(["this role"], "role", text, "Remove")
    await context.call("DELETE", *_grant(context))
    return "Role removed"


async def show_password(_context: PageContext) -> View:
    """Show the form for a new password."""
    return View("access/password.html")


async def _change_password(context: PageContext) -> Response:
    if context.text("new") != context.text("again"):
        raise HttpError(400, "The two new passwords differ. Type them again.")
    user = {"original_password": context.text("old"), "password": context.text("new")}
    try:
        await context.call("POST", *_mine(context, "password"), body={"user": user})
    except HttpError as error:
        if error.status == 401:
            raise HttpError(400, "The current password is incorrect.") from error
        raise
    return context.redirect(
        "sign-in", user=context.session.user, done="Password changed. Sign in with it."
    )


ROUTES = (
    *page(
        "/access/credentials",
        show_credentials,
        create=_create_credential,
        delete=_delete_credentials,
    ),
    *page("/access/members", show_members, grant=grant, revoke=revoke),
    *page("/access/password", show_password, change=_change_password),
)
