"""An object's page: preview, versions, tags and temporary URLs."""

from __future__ import annotations

import codecs
from collections.abc import Mapping
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from typing import Final

from starlette.responses import Response

from atoll.web import HttpError
from dashboard.confirmations import confirm
from dashboard.page_context import PageContext, Resource, View, optional
from dashboard.pages.objects.folders import BUCKET, crumbs
from dashboard.pages.objects.links import create_link
from dashboard.pages.objects.sharing import find_exposure
from dashboard.pages.objects.transfers import medium_of
from dashboard.pages.objects.undo import RESTORE_ACTIONS, restore_version
from dashboard.routing import TRANSFER, page
from dashboard.store.locks import find_locks
from dashboard.store.renaming import rename_object
from dashboard.store.swift import is_deletion

TEXT_BYTES_MAX: Final = 32 * 1024
VERSIONS_MAX: Final = 100
LIFETIMES: Final = {3600: "1 hour", 86_400: "1 day", 604_800: "7 days"}
_META: Final = "x-object-meta-"
_ACTIONS: Final = ("DeleteObject", "PutObjectTagging", *RESTORE_ACTIONS)


def _named(context: PageContext) -> tuple[str, str]:
    if not context.query.get("name"):
        raise HttpError(404, "The URL has no object name.")
    return context.path["bucket"], context.query["name"]


async def show_object(context: PageContext, link: str = "", until: str = "") -> View:
    """Show an object, or the remaining versions of a deleted object."""
    bucket, name = _named(context)
    rights = await context.rights(f"{bucket}/{name}", *_ACTIONS)
    versions = await _versions(context) if "ListBucketVersions" in rights else []
    is_deleted = any(one["is_latest"] and one["is_deletion"] for one in versions)
    about = {} if is_deleted else await context.objects.about(bucket, name)
    medium = medium_of(about.get("content-type", ""))
    title = name.rpartition("/")[2] or name
    return View(
        "objects/object.html",
        about=about,
        bucket=bucket,
        can_restore=all(action in rights for action in RESTORE_ACTIONS),
        changed=about and parsedate_to_datetime(about["last-modified"]).isoformat(),
        crumbs=list(crumbs(bucket, name)),
        exposure=await find_exposure(context, name),
        folder=name.removesuffix(title),
        lifetimes=LIFETIMES,
        link=link,
        lock=(await find_locks(context.bucket, [name], context.now_s)).get(name),
        medium=medium,
        metadata={
            key.removeprefix(_META): one for key, one in about.items() if key.startswith(_META)
        },
        name=name,
        rights=rights,
        storage_class=await optional(context.bucket.storage_class(name)) if about else None,
        tags=await optional(context.bucket.tags(name)) if about else None,
        text=await _beginning(context, about) if about and not medium else "",
        text_bytes_max=TEXT_BYTES_MAX,
        title=title,
        until=until,
        versions=versions,
    )


async def _versions(context: PageContext) -> list[Resource]:
    bucket, name = _named(context)
    listed = await context.objects.entries(
        bucket, prefix=name, versions="1", limit=str(VERSIONS_MAX)
    )
    if not any(one["name"] == name for one in listed):
        raise HttpError(404, f"The bucket {bucket} has no object {name}.")
    return [{**one, "is_deletion": is_deletion(one)} for one in listed if one["name"] == name]


async def _beginning(context: PageContext, about: Mapping[str, str]) -> str:
    span = range(min(int(about["content-length"]), TEXT_BYTES_MAX))
    pieces = [one async for one in context.objects.read(*_named(context), about["etag"], span)]
    return as_text(b"".join(pieces))


def as_text(data: bytes) -> str:
    """Decode the beginning of a file as text; empty if it is binary."""
    is_wide = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    try:  # the last character may be cut
        text = codecs.getincrementaldecoder("utf-16" if is_wide else "utf-8-sig")().decode(data)
    except UnicodeDecodeError:
        text = data.decode("cp1252", "replace")
    return "" if min(text, default="") < "\a" else text


async def _restore(context: PageContext) -> View | str:
    if not (version := context.text("version")):  # the same request without one empties the object
        raise HttpError(400, "Choose the version to restore.")
    if not context.text("sure") and await _would_lose_current(context):
        text = "Versioning is suspended, so the current version is replaced for good."
        return confirm(["this version"], "version", text, "Restore")
    await restore_version(context, _named(context)[1], version)
    return "Version restored"


async def _would_lose_current(context: PageContext) -> bool:
    """Return whether a write would remove the current version, instead of keeping it."""
    if context.session.is_limited:  # cannot restore unless versioning is enabled
        return False
    current = (await _versions(context))[0]
    if current["is_deletion"] or current["version_id"] != "null":
        return False
    return (await context.objects.about(context.bucket.name)).get("x-versions-enabled") != "True"


async def _rename(context: PageContext) -> Response:
    (bucket, name), new_name = _named(context), context.text("name")
    await rename_object(context.objects, context.bucket, name, new_name)
    return context.redirect("objects", bucket, "object", name=new_name, done="Object renamed")


async def _link(context: PageContext) -> View:
    lifetime_s = context.number("seconds", 1, max(LIFETIMES))
    until_s = int(context.now_s) + lifetime_s
    link = await create_link(context, _named(context)[1], lifetime_s)
    return await show_object(context, link, datetime.fromtimestamp(until_s, UTC).isoformat())


async def _tag(context: PageContext) -> str:
    _, name = _named(context)
    tags = await context.bucket.tags(name)
    await context.bucket.set_tags(name, {**tags, context.text("tag"): context.text("value")})
    return "Tag added"


async def _untag(context: PageContext) -> str:
    _, name = _named(context)
    tags = await context.bucket.tags(name)
    tags.pop(context.text("tag"), None)
    await context.bucket.set_tags(name, tags)
    return "Tag removed"


ROUTES = page(
    f"{BUCKET}/object",
    show_object,
    TRANSFER,
    rename=_rename,
    restore=_restore,
    link=_link,
    tag=_tag,
    untag=_untag,
)
