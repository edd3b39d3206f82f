"""Browses a bucket's objects by folder.

Forms carry keys percent-encoded, because browsers normalize line breaks in fields and the changed
key would name a different object.
"""

from __future__ import annotations

from collections.abc import Awaitable, Iterator, Sequence
from contextlib import aclosing
from typing import Final, TypeVar
from urllib.parse import quote, unquote

from starlette.responses import Response

from atoll.web import HttpError
from dashboard.confirmations import confirm
from dashboard.page_context import PageContext, Resource, View
from dashboard.pages.objects.sharing import find_exposure
from dashboard.pages.objects.undo import RESTORE_ACTIONS, restore_selected
from dashboard.routing import TRANSFER, page
from dashboard.store.locks import find_locks, has_object_lock
from dashboard.store.s3 import Bucket
from dashboard.store.swift import is_deletion
from dashboard.uploads import UploadForm
from dashboard.urls import address

BUCKET: Final = "/objects/{bucket}"
ROWS: Final = 100
"""Rows per page. The script fetches further pages as the user scrolls."""
FOLDER_TYPE: Final = "application/directory"
SETTINGS_ACTIONS: Final = (
    *("PutBucketPolicy", "PutBucketPublicAccessBlock", "PutBucketVersioning", "DeleteBucket"),
    *("PutLifecycleConfiguration", "PutBucketNotification", "PutReplicationConfiguration"),
    *("PutEncryptionConfiguration", "PutBucketObjectLockConfiguration"),
)
"""A user who has none of these is not offered a bucket's settings."""
_ACTIONS: Final = ("GetObject", "DeleteObject", *RESTORE_ACTIONS)
T = TypeVar("T")


async def unless_denied(context: PageContext, listing: Awaitable[T]) -> T | None:
    """Await a listing; None if it is denied to an IAM user, who may still open names below it."""
    try:
        return await listing
    except HttpError as error:
        if error.status != 403 or not context.session.is_limited:
            raise
        return None


def next_page(context: PageContext, entries: Sequence[Resource]) -> str:
    """Return the query string of a listing's next page; empty on the last page."""
    if len(entries) < ROWS:
        return ""
    last = entries[-1].get("name") or entries[-1]["subdir"]
    return address(**{**context.query, "done": "", "after": last})


def crumbs(bucket: str, key: str) -> Iterator[tuple[str, str]]:
    """Yield the label and URL of each breadcrumb above a folder or an object."""
    yield "Buckets", "objects"
    above = key.removesuffix("/").split("/")
    for depth in range(len(above) if key else 0):
        path = "".join(f"{one}/" for one in above[:depth])
        yield above[depth - 1] or "/" if depth else bucket, address("objects", bucket, folder=path)


async def list_objects(context: PageContext) -> View:
    """List the objects in a bucket or folder, or the deleted objects there."""
    bucket, folder = context.path["bucket"], context.query.get("folder", "")
    deleted = context.query.get("deleted", "")
    listing = context.objects.entries(
        bucket,
        prefix=folder + context.query.get("begins", ""),
        delimiter="/",
        marker=context.query.get("after", ""),
        limit=str(ROWS),
        versions=deleted,
    )
    entries = await unless_denied(context, listing)
    rights = await context.rights(f"{bucket}/{folder}", *_ACTIONS, *SETTINGS_ACTIONS)
    visible = [one for one in entries or () if one.get("name") != folder]
    if deleted:
        visible = [
            one for one in visible if "subdir" in one or (one["is_latest"] and is_deletion(one))
        ]
    base = address("objects", bucket)
    return View(
        "objects/folder.html",
        base=base,
        bucket=bucket,
        can_restore=all(action in rights for action in RESTORE_ACTIONS),
        crumbs=list(crumbs(bucket, folder)),
        deleted=deleted,
        entries=[_row(one, base, folder, "&deleted=yes" if deleted else "") for one in visible],
        exposure=None if folder else await find_exposure(context),
        folder=folder,
        has_settings=any(action in rights for action in SETTINGS_ACTIONS),
        is_denied=entries is None,
        locks=await find_locks(
            context.bucket,
            [] if deleted else [one["name"] for one in visible if "name" in one],
            context.now_s,
        ),
        next=next_page(context, entries or ()),
        rights=rights,
        title=folder.rstrip("/").rpartition("/")[2] or bucket,
        uploaded=context.seal("Uploaded"),
    )


def _row(entry: Resource, base: str, folder: str, more: str) -> tuple[str, str, str, str, Resource]:
    """Return a table row: name, encoded key, URL, icon and the listing entry."""
    key = entry.get("subdir") or entry["name"]
    name, encoded = key[len(folder) :].removesuffix("/") or "/", quote(key)
    if "subdir" in entry:
        return name, encoded, f"{base}?folder={encoded}{more}", "folder", entry
    icon = "picture" if entry["content_type"].startswith("image/") else "file"
    return name, encoded, f"{base}/object?name={encoded}", icon, entry


async def _open(context: PageContext) -> Response:
    folder = context.query.get("folder", "") + context.text("name").removesuffix("/") + "/"
    return context.redirect("objects", context.path["bucket"], folder=folder)


async def _create(context: PageContext) -> str:
    name = context.text("name")
    if not name.strip() or "/" in name:
        raise HttpError(400, "Enter a name for the folder, without a slash.")
    key = f"{context.query.get('folder', '')}{name}/"
    await context.objects.write(context.path["bucket"], key, b"", FOLDER_TYPE)
    return "Folder created"


async def refuse_locked(
    context: PageContext, name: str, keys: Sequence[str], folders: Sequence[str]
) -> None:
    """Raise HttpError if one of a bucket's objects, or an object in these folders, is locked."""
    bucket = Bucket(context.dashboard.store, context.session, name)

    async def check(some: Sequence[str]) -> None:
        if locks := await find_locks(bucket, some, context.now_s):
            raise HttpError(409, f"Nothing was deleted, because {name}/{min(locks)} is locked.")

    if name and await has_object_lock(bucket):
        await check([key for key in keys if key])
        for folder in folders:
            marker = ""
            while entries := await context.objects.entries(name, prefix=folder, marker=marker):
                await check([one["name"] for one in entries])
                marker = entries[-1]["name"]


async def _delete(context: PageContext) -> View | str:
    bucket, keys = context.path["bucket"], [unquote(one) for one in context.form.getlist("key")]
    folders = [one for one in keys if one.endswith("/")]
    await refuse_locked(context, bucket, keys, folders)
    if keys and not context.text("sure"):
        is_kept = (await context.objects.about(bucket)).get("x-versions-enabled") == "True"
        text = "Folders are deleted with all their contents. " if folders else ""
        text += "You can restore it under Deleted." if is_kept else "This can't be undone."
        names = [one.removeprefix(context.query.get("folder", "")) for one in keys]
        return confirm(names, "object", text)
    await context.for_each(folders, lambda one: context.objects.delete_folder(bucket, one))
    await context.objects.delete(bucket, [one for one in keys if not one.endswith("/")])
    return "Deleted" if keys else ""


async def _upload(context: PageContext) -> str:
    """Store the files of a form that was submitted without JavaScript."""
    async with aclosing(UploadForm(context.request).files()) as files:
        async for file in files:
            name = context.query.get("folder", "") + file.name.lstrip("/")
            await context.objects.write(
                context.path["bucket"], name, file.pieces, file.content_type
            )
    return "Uploaded"


ROUTES = page(
    BUCKET,
    list_objects,
    TRANSFER,
    create=_create,
    delete=_delete,
    upload=_upload,
    open=_open,
    restore=restore_selected,
)
