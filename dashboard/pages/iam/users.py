"""IAM users, with their keys and policies."""

from __future__ import annotations

from collections import defaultdict
from urllib.parse import unquote

from starlette.responses import Response

from atoll.web import HttpError
from dashboard.confirmations import confirm
from dashboard.formatting import pretty_json
from dashboard.page_context import PageContext, Resource, View
from dashboard.pages.access import ENDS
from dashboard.routing import page
from dashboard.store.iam import Iam
from dashboard.urls import address


def next_page(listing: Resource) -> str:
    """Return the query string of an IAM listing's next page; empty on the last page."""
    return address(after=listing["Marker"]) if "Marker" in listing else ""


async def list_keys(iam: Iam) -> list[Resource]:
    """Return all keys of the project."""
    return await iam.all("ListAccountAccessKeys", "AccessKeys")


async def _keys_by_user(iam: Iam) -> dict[str, list[Resource]]:
    keys = defaultdict(list)
    for key in await list_keys(iam):
        if key["Source"] == "IAM":
            keys[key["UserName"]].append(key)
    return keys


def _is_fixed(user: Resource) -> bool:
    """Return whether a user is one of `users.toml`; IAM lists those without a time of creation."""
    return str(user["CreateDate"]).startswith("1970-")


async def list_iam_users(context: PageContext) -> View:
    """Show the project's IAM users, and when their keys were last used."""
    listing = await context.iam.call("ListUsers", Marker=context.query.get("after", ""))
    users = [one for one in listing["Users"] if not _is_fixed(one)]
    return View(
        "access/users.html",
        keys=await _keys_by_user(context.iam),
        next=next_page(listing),
        users=users,
    )


async def _create(context: PageContext) -> Response:
    name = context.text("name").strip()
    await context.iam.call("CreateUser", UserName=name)
    return context.redirect("access", "user", name=name, done="User created")


async def delete_user(iam: Iam, name: str) -> None:
    """Delete a user, after the keys, policies and memberships that would prevent it."""
    if _is_fixed((await iam.call("GetUser", UserName=name))["User"]):
        raise HttpError(400, f"{name} is a user of users.toml, whom only an operator can delete.")
    for listing, element, action, field in (
        ("ListAccessKeys", "AccessKeyMetadata", "DeleteAccessKey", "AccessKeyId"),
        ("ListUserPolicies", "PolicyNames", "DeleteUserPolicy", "PolicyName"),
        ("ListAttachedUserPolicies", "AttachedPolicies", "DetachUserPolicy", "PolicyArn"),
        ("ListGroupsForUser", "Groups", "RemoveUserFromGroup", "GroupName"),
    ):
        for entry in await iam.all(listing, element, UserName=name):
            await iam.call(
                action, UserName=name, **{field: entry if isinstance(entry, str) else entry[field]}
            )
    await iam.call("DeleteUser", UserName=name)


async def _delete(context: PageContext) -> View | str:
    names = context.form.getlist("user")
    if names and not context.text("sure"):
        return confirm(names, "user", f"Its keys and inline policies are deleted too. {ENDS}")
    await context.for_each(names, lambda name: delete_user(context.iam, name))
    return "Deleted" if names else ""


async def _call(context: PageContext, action: str, **params: str) -> Resource:
    return await context.iam.call(action, UserName=context.query.get("name", ""), **params)


async def show_iam_user(context: PageContext, new: Resource | None = None) -> View:
    """Show an IAM user's keys, policies and groups. A new key's secret is shown only once."""
    user, inline = (await _call(context, "GetUser"))["User"], {}
    if _is_fixed(user):
        raise HttpError(404, f"{user['UserName']} is a user of users.toml, not of IAM.")
    for name in (await _call(context, "ListUserPolicies"))["PolicyNames"]:
        policy = await _call(context, "GetUserPolicy", PolicyName=name)
        inline[name] = pretty_json(unquote(policy["PolicyDocument"]))
    return View(
        "access/user.html",
        attached=(await _call(context, "ListAttachedUserPolicies"))["AttachedPolicies"],
        groups=(await _call(context, "ListGroupsForUser"))["Groups"],
        inline=inline,
        keys=(await _keys_by_user(context.iam))[user["UserName"]],
        new=new,
        policies={
            one["Arn"]: one["PolicyName"]
            for one in await context.iam.all("ListPolicies", "Policies")
        },
        user=user,
    )


async def _create_key(context: PageContext) -> View:
    key = (await _call(context, "CreateAccessKey"))["AccessKey"]
    return await show_iam_user(
        context, {"access": key["AccessKeyId"], "secret": key["SecretAccessKey"]}
    )


async def _switch_key(context: PageContext) -> str:
    status = context.text("state")
    await _call(context, "UpdateAccessKey", AccessKeyId=context.text("key"), Status=status)
    return "Key activated" if status == "Active" else "Key deactivated"


async def _delete_key(context: PageContext) -> View | str:
    if not context.text("sure"):
        return confirm([context.text("key")], "key", ENDS)
    await _call(context, "DeleteAccessKey", AccessKeyId=context.text("key"))
    return "Deleted"


async def _attach(context: PageContext) -> str:
    await _call(context, "AttachUserPolicy", PolicyArn=context.text("policy"))
    return "Policy attached"


async def _detach(context: PageContext) -> str:
    await _call(context, "DetachUserPolicy", PolicyArn=context.text("policy"))
    return "Policy detached"


async def _save_inline(context: PageContext) -> str:
    name, text = context.text("policy"), context.text("document").strip()
    if not text:
        await _call(context, "DeleteUserPolicy", PolicyName=name)
        return "Policy deleted"
    await _call(context, "PutUserPolicy", PolicyName=name, PolicyDocument=text)
    return "Policy saved"


ROUTES = (
    *page("/access/users", list_iam_users, create=_create, delete=_delete),
    *page(
        "/access/user",
        show_iam_user,
        create_key=_create_key,
        switch_key=_switch_key,
        delete_key=_delete_key,
        attach=_attach,
        detach=_detach,
        inline=_save_inline,
    ),
)
