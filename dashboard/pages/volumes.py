"""Volumes, their snapshots, and their backups."""

from __future__ import annotations

from typing import Any, Final

from starlette.responses import Response

from dashboard.confirmations import Deletion, question
from dashboard.formatting import called, names
from dashboard.page_context import PageContext, Thing, View, optional
from dashboard.pages.access import public_endpoint
from dashboard.pages.servers.tabs import attach, detach
from dashboard.routing import page

_VERSION: Final = {"openstack-api-version": "volume 3.66"}
"""Which grows attached volumes, and goes back to snapshots."""
_DELETE_VOLUMES: Final = Deletion(
    "volume",
    ("volume", "volumes"),
    "All that is on it goes with it. Its backups stay. This can't be undone.",
    "Deleting",
)
_DELETE_SNAPSHOTS: Final = Deletion(
    "snapshot",
    ("volume", "snapshots"),
    "You can't go back to it any more. The volume stays as it is.",
    "Deleting",
)
_DELETE_BACKUPS: Final = Deletion(
    "backup",
    ("volume", "backups"),
    "You can't restore it any more. The volume stays as it is.",
    "Deleting",
)


async def _post(visit: PageContext, *path: str, **body: object) -> Any:
    return await visit.ask("POST", "volume", *path, body=body, headers=_VERSION)


async def _latest(visit: PageContext, kind: str, **query: str) -> list[Thing]:
    return await visit.all("volume", kind, "detail", sort="created_at:desc", **query)


async def list_volumes(visit: PageContext) -> View:
    """Show the project's volumes."""
    backups = await _latest(visit, "backups", with_rehearsal="true")
    return View(
        "volumes/list.html",
        backups={one["volume_id"]: one for one in reversed(backups)},
        images=names(await visit.all("image", "images", status="active")),
        servers=names(await visit.all("compute", "servers")),
        snapshots=names(await _latest(visit, "snapshots")),
        volumes=sorted(await _latest(visit, "volumes"), key=called),
    )


async def _create(visit: PageContext) -> Response:
    sources = {"imageRef": visit.text("image"), "snapshot_id": visit.text("snapshot")}
    volume = {"name": visit.text("name"), "size": visit.number("size", 1)}
    made = await _post(
        visit, "volumes", volume=volume | {key: one for key, one in sources.items() if one}
    )
    return visit.go("volumes", made["volume"]["id"], done="Volume created")


async def list_snapshots(visit: PageContext) -> View:
    """Show the snapshots of all volumes."""
    volumes = names(await visit.all("volume", "volumes"))
    return View(
        "volumes/snapshots.html", snapshots=await _latest(visit, "snapshots"), volumes=volumes
    )


async def list_backups(visit: PageContext) -> View:
    """Show the backups, each with its last rehearsal."""
    backups = await _latest(visit, "backups", with_rehearsal="true")
    return View(
        "volumes/backups.html",
        backups=backups,
        endpoint=await optional(public_endpoint(visit, "block-storage")),
        volumes=names(await visit.all("volume", "volumes")),
    )


async def _rehearse(visit: PageContext) -> str:
    await visit.each(
        visit.typed.getlist("backup"),
        lambda one: _post(visit, "backups", one, "action", rehearse={}),
    )
    return "Rehearsing"


async def _restore(visit: PageContext) -> Response:
    made = await _post(
        visit, "backups", visit.text("backup"), "restore", restore={"name": visit.text("name")}
    )
    return visit.go("volumes", made["restore"]["volume_id"], done="Restoring")


async def show_volume(visit: PageContext) -> View:
    """Show a volume."""
    id_ = visit.path["volume_id"]
    volume, messages = await visit.one("volume", "volumes", id_), ()
    if volume["status"].startswith("error"):
        found = await visit.ask(
            "GET", "volume", "messages", query={"resource_uuid": id_}, headers=_VERSION
        )
        messages = found["messages"]
    return View(
        "volumes/volume.html",
        backups=await _latest(visit, "backups", with_rehearsal="true", volume_id=id_),
        messages=messages,
        servers=names(await visit.all("compute", "servers")),
        snapshots=await _latest(visit, "snapshots", volume_id=id_),
        volume=volume,
    )


async def _grow(visit: PageContext) -> str:
    grown = {"os-extend": {"new_size": visit.number("size", 1)}}
    await _post(visit, "volumes", visit.path["volume_id"], "action", **grown)
    return "Growing"


def _copy(visit: PageContext) -> Thing:
    return {"volume_id": visit.path["volume_id"], "name": visit.text("name"), "force": True}


async def _snapshot(visit: PageContext) -> str:
    await _post(visit, "snapshots", snapshot=_copy(visit))
    return "Snapshot taken"


async def _back_up(visit: PageContext) -> str:
    await _post(visit, "backups", backup=_copy(visit))
    return "Backing up"


async def _revert(visit: PageContext) -> View | str:
    snapshot = await visit.one("volume", "snapshots", visit.text("snapshot"))
    if not visit.text("sure"):
        text = "All that was written to the volume since then is lost. This can't be undone."
        return question([called(snapshot)], "snapshot", text, "Go back to")
    await _post(
        visit, "volumes", visit.path["volume_id"], "action", revert={"snapshot_id": snapshot["id"]}
    )
    return "Going back"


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
        grow=_grow,
        snapshot=_snapshot,
        backup=_back_up,
        revert=_revert,
    ),
)
