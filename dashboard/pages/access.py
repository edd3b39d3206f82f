"""Access: the keys with which people and programs get in, and who has which role in the project."""

from __future__ import annotations

from typing import Final

from starlette.responses import Response

from atoll.web import HttpError
from dashboard.confirmations import Deletion, question
from dashboard.formatting import names
from dashboard.page_context import PageContext, Thing, View, optional
from dashboard.routing import page

KEYS: Final = ("compute", "os-keypairs")
_ENDS: Final = "Programs that use it are refused from now on. This can't be undone."
_DELETE_KEYS: Final = Deletion(
    "key", KEYS, "New servers can't have it. Servers that know it already still let it in."
)


def _mine(visit: PageContext, *path: str) -> tuple[str, ...]:
    return "identity", "users", visit.session.user_id, *path


def _s3_keys(visit: PageContext) -> tuple[str, ...]:
    return _mine(visit, "credentials", "OS-EC2")


async def show_keys(visit: PageContext, new: Thing | None = None) -> View:
    """Show the user's SSH keys and S3 keys; the secret of a new one is shown this once."""
    s3_keys = await visit.all(*_s3_keys(visit))
    return View(
        "access/keys.html",
        keys=[one["keypair"] for one in await visit.all(*KEYS)],
        new=new,
        s3_keys=[one["access"] for one in s3_keys if one["tenant_id"] == visit.session.project_id],
    )


async def _add_key(visit: PageContext) -> View | str:
    key = {"name": visit.text("name")}
    if public := visit.text("public").strip():
        key["public_key"] = public
    made = (await visit.ask("POST", *KEYS, body={"keypair": key}))["keypair"]
    return await show_keys(visit, made) if "private_key" in made else "Key added"


async def _make_s3_key(visit: PageContext) -> View:
    made = await visit.ask("POST", *_s3_keys(visit), body={"tenant_id": visit.session.project_id})
    return await show_keys(visit, made["credential"])


async def _delete_s3_keys(visit: PageContext) -> View | str:
    return await Deletion("key", _s3_keys(visit), _ENDS)(visit)


async def show_credentials(visit: PageContext, new: Thing | None = None) -> View:
    """Show the user's application credentials for this project."""
    found = await visit.all(*_mine(visit, "application_credentials"))
    return View(
        "access/credentials.html",
        auth_url=new and (await identity_endpoint(visit))["url"],
        credentials=[one for one in found if one["project_id"] == visit.session.project_id],
        new=new,
    )


async def identity_endpoint(visit: PageContext) -> Thing:
    """Return the `url` and the `region` at which clients log in."""
    found = await public_endpoint(visit, "identity")
    return {**found, "url": f"{found['url'].rstrip('/').removesuffix('/v3')}/v3"}


async def public_endpoint(visit: PageContext, type_: str) -> Thing:
    """Return where the catalogue has a service."""
    for service in await visit.all("identity", "auth", "catalog"):
        for one in service["endpoints"]:
            if (service["type"], one["interface"]) == (type_, "public"):
                return dict(one)
    raise HttpError(404, f"The catalogue has no public address of {type_}.")


async def _create_credential(visit: PageContext) -> View:
    asked: dict[str, object] = {"name": visit.text("name"), "roles": [{"name": visit.text("role")}]}
    if until := visit.text("until"):
        asked["expires_at"] = until
    made = await visit.ask(
        "POST", *_mine(visit, "application_credentials"), body={"application_credential": asked}
    )
    return await show_credentials(visit, made["application_credential"])


async def _delete_credentials(visit: PageContext) -> View | str:
    return await Deletion("credential", _mine(visit, "application_credentials"), _ENDS)(visit)


def _project(visit: PageContext) -> str:
    return visit.path.get("project_id", visit.session.project_id)


async def find_members(visit: PageContext) -> Thing:
    """Return who has which role in the project, as far as the user may know that."""
    query = {"scope.project.id": _project(visit), "include_names": "true"}
    return {
        "grants": await optional(visit.all("identity", "role_assignments", **query)),
        "roles": names(await optional(visit.all("identity", "roles")) or ()),
        "users": names(await optional(visit.all("identity", "users")) or ()),
        "project_id": _project(visit),
    }


async def show_members(visit: PageContext) -> View:
    """Show the users of the project and their roles."""
    return View("access/members.html", **await find_members(visit))


def _grant(visit: PageContext) -> tuple[str, ...]:
    kind = "group" if visit.text("group") else "user"
    return (
        "identity",
        "projects",
        _project(visit),
        f"{kind}s",
        visit.text(kind),
        "roles",
        visit.text("role"),
    )


async def grant(visit: PageContext) -> str:
    """Give a user a role in the project."""
    await visit.ask("PUT", *_grant(visit))
    return "Role given"


async def revoke(visit: PageContext) -> View | str:
    """Take a role from a user or a group."""
    if not visit.text("sure"):
        whose = "Your own" if visit.text("user") == visit.session.user_id else "Their"
        text = f"{whose} rights end at once, and so do application credentials with this role."
        return question(["this role"], "role", text, "Remove")
    await visit.ask("DELETE", *_grant(visit))
    return "Role removed"


async def show_password(_visit: PageContext) -> View:
    """Show the form for a new password."""
    return View("access/password.html")


async def _change_password(visit: PageContext) -> Response:
    if visit.text("new") != visit.text("again"):
        raise HttpError(400, "The two new passwords differ. Type them again.")
    user = {"original_password": visit.text("old"), "password": visit.text("new")}
    try:
        await visit.ask("POST", *_mine(visit, "password"), body={"user": user})
    except HttpError as error:
        if error.status == 401:
            raise HttpError(400, "That is not your present password.") from error
        raise
    return visit.go("sign-in", user=visit.session.user, done="Password changed. Sign in with it.")


ROUTES = (
    *page(
        "/access",
        show_keys,
        create=_add_key,
        delete=_DELETE_KEYS,
        create_s3=_make_s3_key,
        delete_s3=_delete_s3_keys,
    ),
    *page(
        "/access/credentials",
        show_credentials,
        create=_create_credential,
        delete=_delete_credentials,
    ),
    *page("/access/members", show_members, grant=grant, revoke=revoke),
    *page("/access/password", show_password, change=_change_password),
)
