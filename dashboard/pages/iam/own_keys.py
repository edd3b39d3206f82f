"""The access keys of an IAM user who is signed in."""

from __future__ import annotations

from atoll.web import HttpError
from dashboard.confirmations import confirm
from dashboard.page_context import PageContext, Resource, View
from dashboard.pages.access import ENDS
from dashboard.routing import page


def _current_key(context: PageContext) -> str:
    if context.session.key_login is None:
        raise HttpError(404, "This page is for IAM users. Your keys are under Access.")
    return context.session.key_login.access_key


async def show_own_keys(context: PageContext, new: Resource | None = None) -> View:
    """Show the access keys of the IAM user who is signed in. A new secret is shown only once."""
    return View(
        "access/own-keys.html",
        current=_current_key(context),
        keys=await context.iam.all("ListAccessKeys", "AccessKeyMetadata"),
        new=new,
    )


async def _create(context: PageContext) -> View:
    _current_key(context)
    key = (await context.iam.call("CreateAccessKey"))["AccessKey"]
    return await show_own_keys(
        context, {"access": key["AccessKeyId"], "secret": key["SecretAccessKey"]}
    )


def _selected_key(context: PageContext) -> str:
    if context.text("key") == _current_key(context):
        raise HttpError(409, "You are signed in with this key. Sign in with another to change it.")
    return context.text("key")


async def _switch(context: PageContext) -> str:
    status = context.text("state")
    await context.iam.call("UpdateAccessKey", AccessKeyId=_selected_key(context), Status=status)
    return "Key activated" if status == "Active" else "Key deactivated"


async def _delete(context: PageContext) -> View | str:
    key_id = _selected_key(context)
    if not context.text("sure"):
        return confirm([key_id], "key", ENDS)
    await context.iam.call("DeleteAccessKey", AccessKeyId=key_id)
    return "Deleted"


ROUTES = page("/own-keys", show_own_keys, create=_create, switch=_switch, delete=_delete)
