"""What is in a bucket, folder by folder.

Forms carry keys percent-encoded: browsers change line breaks in fields, and another key would be
another object.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import aclosing
from typing import Final
from urllib.parse import quote, unquote

from atoll.web import HttpError
from dashboard.confirmations import question
from dashboard.page_context import PageContext, Thing, View
from dashboard.routing import TRANSFER, page
from dashboard.store.swift import is_deletion
from dashboard.uploads import UploadForm
from dashboard.urls import address

BUCKET: Final = "/objects/{bucket}"
ROWS: Final = 100
"""Of one page. The script fetches the next ones while the user scrolls."""
FOLDER_TYPE: Final = "application/directory"


def next_page(visit: PageContext, found: Sequence[Thing]) -> str:
    """Return the query of a list's next page, if there may be one."""
    if len(found) < ROWS:
        return ""
    last = found[-1].get("name") or found[-1]["subdir"]
    return address(**{**visit.query, "done": "", "after": last})


def crumbs(bucket: str, key: str) -> Iterator[tuple[str, str]]:
    """Yield name and address of what a folder or an object is in."""
    yield "Objects", "objects"
    above = key.removesuffix("/").split("/")
    for depth in range(len(above) if key else 0):
        path = "".join(f"{one}/" for one in above[:depth])
        yield above[depth - 1] or "/" if depth else bucket, address("objects", bucket, folder=path)


async def list_objects(visit: PageContext) -> View:
    """Show what is in a bucket or in a folder of it, or what was deleted there."""
    bucket, folder = visit.path["bucket"], visit.query.get("folder", "")
    deleted = visit.query.get("deleted", "")
    found = await visit.objects.entries(
        bucket,
        prefix=folder + visit.query.get("begins", ""),
        delimiter="/",
        marker=visit.query.get("after", ""),
        limit=str(ROWS),
        versions=deleted,
    )
    shown = [one for one in found if one.get("name") != folder]
    if deleted:
        shown = [one for one in shown if "subdir" in one or (one["is_latest"] and is_deletion(one))]
    base = address("objects", bucket)
    return View(
        "objects/folder.html",
        base=base,
        bucket=bucket,
        crumbs=list(crumbs(bucket, folder)),
        deleted=deleted,
        entries=[_row(one, base, folder, "&deleted=yes" if deleted else "") for one in shown],
        folder=folder,
        next=next_page(visit, found),
        title=folder.rstrip("/").rpartition("/")[2] or bucket,
        uploaded=visit.seal("Uploaded"),
    )


def _row(one: Thing, base: str, folder: str, more: str) -> tuple[str, str, str, str, Thing]:
    """Return name, encoded key, address and icon of an object or a folder, and itself."""
    key = one.get("subdir") or one["name"]
    name, encoded = key[len(folder) :].removesuffix("/") or "/", quote(key)
    if "subdir" in one:
        return name, encoded, f"{base}?folder={encoded}{more}", "folder", one
    icon = "picture" if one["content_type"].startswith("image/") else "file"
    return name, encoded, f"{base}/object?name={encoded}", icon, one


async def _create(visit: PageContext) -> str:
    name = visit.text("name")
    if not name.strip() or "/" in name:
        raise HttpError(400, "Enter a name for the folder, without a slash.")
    key = f"{visit.query.get('folder', '')}{name}/"
    await visit.objects.write(visit.path["bucket"], key, b"", FOLDER_TYPE)
    return "Folder created"


async def _delete(visit: PageContext) -> View | str:
    bucket, keys = visit.path["bucket"], [unquote(one) for one in visit.typed.getlist("key")]
    folders = [one for one in keys if one.endswith("/")]
    if keys and not visit.text("sure"):
        is_kept = (await visit.objects.about(bucket)).get("x-versions-enabled") == "True"
        text = "Folders go with all that is in them. " if folders else ""
        text += "You can restore it under Deleted." if is_kept else "This can't be undone."
        names = [one.removeprefix(visit.query.get("folder", "")) for one in keys]
        return question(names, "object", text)
    await visit.each(folders, lambda one: visit.objects.delete_folder(bucket, one))
    await visit.objects.delete(bucket, [one for one in keys if not one.endswith("/")])
    return "Deleted" if keys else ""


async def _upload(visit: PageContext) -> str:
    """Store the files of a form that was sent without script."""
    async with aclosing(UploadForm(visit.request).files()) as files:
        async for file in files:
            name = visit.query.get("folder", "") + file.name.lstrip("/")
            await visit.objects.write(visit.path["bucket"], name, file.pieces, file.content_type)
    return "Uploaded"


ROUTES = page(BUCKET, list_objects, TRANSFER, create=_create, delete=_delete, upload=_upload)
