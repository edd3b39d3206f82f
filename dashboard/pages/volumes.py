"""Volumes, their snapshots, and their backups."""

from __future__ import annotations

from typing import Any, Final

from starlette.responses import Response

from dashboard.confirmations import Deletion, confirm
from dashboard.formatting import called, names
from dashboard.page_context import PageContext, Resource, View, optional
from dashboard.pages.access import public_endpoint
from dashboard.pages.servers.tabs import attach, detach
from dashboard.routing import page

_VERSION: Final = {"openstack-api-version": "volume 3.66"}
"""This microversion can extend attached volumes and revert to snapshots."""
_DELETE_VOLUMES: Final = Deletion(
    "volume",
    ("volume", "volumes"),
    "All its data is lost. Its backups are kept. This can't be undone.",
    "Deleting",
)
_DELETE_SNAPSHOTS: Final = Deletion(
    "snapshot",
    ("volume", "snapshots"),
    "You can no longer revert to it. The volume is not affected.",
    "Deleting",
)
_DELETE_BACKUPS: Final = Deletion(
    "backup",
    ("volume", "backups"),
    "You can no longer restore it. The volume is not affected.",
    "Deleting",
)


async def _post(context: PageContext, *path: str, **body: object) -> Any:
    return await context.call("POST", "volume", *path, body=body, headers=_VERSION)


async def _latest(context: PageContext, kind: str, **query: str) -> list[Resource]:
    return await context.all("volume", kind, "detail", sort="created_at:desc", **query)


async def list_volumes(context: PageContext) -> View:
    """Show the project's volumes."""
    backups = await _latest(context, "backups", with_rehearsal="true")
    return View(
        "volumes/list.html",
        backups={one["volume_id"]: one for one in reversed(backups)},
        images=names(await context.all("image", "images", status="active")),
        servers=names(await context.all("compute", "servers")),
        snapshots=names(await _latest(context, "snapshots")),
        volumes=sorted(await _latest(context, "volumes"), key=called),
    )


async def _create(context: PageContext) -> Response:
    sources = {"imageRef": context.text("image"), "snapshot_id": context.text("snapshot")}
    volume = {"name": context.text("name"), "size": context.number("size", 1)}
    created = await _post(
        context, "volumes", volume=volume | {key: one for key, one in sources.items() if one}
    )
    return context.redirect("volumes", created["volume"]["id"], done="Volume created")


async def list_snapshots(context: PageContext) -> View:
    """Show the snapshots of all volumes."""
    volumes = names(await context.all("volume", "volumes"))
    return View(
        "volumes/snapshots.html", snapshots=await _latest(context, "snapshots"), volumes=volumes
    )


async def list_backups(context: PageContext) -> View:
    """Show the backups, each with the result of its last rehearsal (test restore)."""
    backups = await _latest(context, "backups", with_rehearsal="true")
    return View(
        "volumes/backups.html",
        backups=backups,
        endpoint=await optional(public_endpoint(context, "block-storage")),
        volumes=names(await context.all("volume", "volumes")),
    )


async def _rehearse(context: PageContext) -> str:
    await context.for_each(
        context.form.getlist("backup"),
        lambda one: _post(context, "backups", one, "action", rehearse={}),
    )
    return "Rehearsing"


async def _restore(context: PageContext) -> Response:
    created = await _post(
        context,
        "backups",
        context.text("backup"),
        "restore",
        restore={"name": context.text("name")},
    )
    return context.redirect("volumes", created["restore"]["volume_id"], done="Restoring")


async def show_volume(context: PageContext) -> View:
    """Show a volume."""
    id_ = context.path["volume_id"]
    volume, messages = await context.get_one("volume", "volumes", id_), ()
    if volume["status"].startswith("error"):
        body = await context.call(
            "GET", "volume", "messages", query={"resource_uuid": id_}, headers=_VERSION
        )
        messages = body["messages"]
    return View(
        "volumes/volume.html",
        backups=await _latest(context, "backups", with_rehearsal="true", volume_id=id_),
        messages=messages,
        servers=names(await context.all("compute", "servers")),
        snapshots=await _latest(context, "snapshots", volume_id=id_),
        volume=volume,
    )


async def _extend(context: PageContext) -> str:
    grown = {"os-extend": {"new_size": context.number("size", 1)}}
    await _post(context, "volumes", context.path["volume_id"], "action", **grown)
    return "Extending"


def _copy(context: PageContext) -> Resource:
    return {"volume_id": context.path["volume_id"], "name": context.text("name"), "force": True}


async def _snapshot(context: PageContext) -> str:
    await _post(context, "snapshots", snapshot=_copy(context))
    return "Snapshot created"


async def _back_up(context: PageContext) -> str:
    await _post(context, "backups", backup=_copy(context))
    return "Backing up"


async def _revert(context: PageContext) -> View | str:
    snapshot = await context.get_one("volume", "snapshots", context.text("snapshot"))
    if not context.text("sure"):
        text = "All data written to the volume since the snapshot is lost. This can't be undone."
        return confirm([called(snapshot)], "snapshot", text, "Revert to")
    await _post(
        context,
        "volumes",
        context.path["volume_id"],
        "action",
        revert={"snapshot_id": snapshot["id"]},
    )
    return "Reverting"


ROUTES = (
    *page("/volumes", list_volumes, create=_create, delete=_DELETE_VOLUMES),
    *page("/volumes/snapshots", list_snapshots, delete=_DELETE_SNAPSHOTS),
    *page(
        "/volumes/backups",
        list_backups,
        delete=_DELETE_BACKUPS,
        rehearse=_rehearse,
        restore=_restore,
    ),
    *page(
        "/volumes/{volume_id}",
        show_volume,
        attach=attach,
        detach=detach,
        grow=_extend,
        snapshot=_snapshot,
        backup=_back_up,
        revert=_revert,
    ),
)
