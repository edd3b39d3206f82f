"""Uploads of volumes to images, the image metadata of volumes, and the cache of image bases."""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Literal

from starlette.responses import Response

from atoll.failures import ForbiddenError
from atoll.json_types import Json
from atoll.times import format_time_ms
from atoll.web import Call, ResponseBody, enclosed
from image.protocol import Visibility
from volume import model
from volume.api.bodies import Closed, Id, Key, MetadataBody, Name, Nothing, merged
from volume.api.calls import action, body_of, caller_of, operation, pick, transaction
from volume.api.volumes import ONE
from volume.clients.images import inherited
from volume.errors import NotFoundError
from volume.facade import Volumes
from volume.model import BaseRow
from volume.protocol import DiskFormat
from volume.service import image_cache, types, uploads, volumes
from volume.service.transaction import Transaction


class Upload(Closed):
    """The body of `os-volume_upload_image`."""

    image_name: Name
    disk_format: DiskFormat | None = None
    container_format: Literal["bare"] | None = None
    force: bool | None = None
    visibility: Visibility | None = None
    protected: bool | None = None


class ImageKey(Closed):
    """A key of a volume's image metadata."""

    key: Key


class NewBase(Closed):
    """The image to cache as a base. An administrator may choose the host."""

    image_id: Id
    host: Name | None = None


async def upload(state: Volumes, call: Call[Any]) -> ResponseBody:
    """Copy a volume to an image."""
    params: Upload = body_of(call)
    caller, disk_format = caller_of(call), params.disk_format or "raw"
    call.require("image:create_image", "image:upload_image")
    row = await state.read(
        caller, uploads.check, call.path["volume_id"], is_forced=bool(params.force)
    )
    if params.visibility == "public":
        raise ForbiddenError("To make the image public, an administrator must use the image API.")
    access = {"visibility": params.visibility or "private", "protected": bool(params.protected)}
    attributes = {**inherited(row["image_metadata"]), "name": params.image_name, **access}
    view = {
        "id": row["id"],
        "status": uploads.UPLOADING,
        "size": row["size_gib"],
        "updated_at": row["updated_at"],
        "display_description": row["description"],
        "volume_type": {"name": (await state.read(caller, types.of, row))["name"]},
        "image_id": await state.begin_upload(row, disk_format, attributes),
        "image_name": params.image_name,
        "disk_format": disk_format,
        "container_format": "bare",
    }
    return {"os-volume_upload_image": view | call.since(1, **access)}


@transaction
def show_metadata(tx: Transaction, call: Call[Any]) -> ResponseBody:
    """Show the image metadata of a volume."""
    return {"metadata": volumes.get(tx, call.path["volume_id"])["image_metadata"]}


@transaction
def set_metadata(tx: Transaction, call: Call[Any]) -> ResponseBody:
    """Add to the image metadata of a volume."""
    volume = volumes.get(tx, call.path["volume_id"])
    metadata = merged(volume["image_metadata"], body_of(call).metadata)
    tx.change(model.volumes, volume["id"], image_metadata=metadata)
    return {"metadata": metadata}


@transaction
def unset_metadata(tx: Transaction, call: Call[Any]) -> Response:
    """Delete an item of a volume's image metadata."""
    volume, key = volumes.get(tx, call.path["volume_id"]), body_of(call).key
    if volume["image_metadata"].pop(key, None) is None:
        raise NotFoundError("Image metadata item", key)
    tx.change(model.volumes, volume["id"], image_metadata=volume["image_metadata"])
    return Response()


def _show(base: BaseRow) -> Json:
    view = pick(base, "image_id", "status", "created_at")
    return view | {"fail_reason": base["problem"] or None}


async def create_base(state: Volumes, call: Call[Any]) -> ResponseBody:
    """Cache an image as a base now, so that even its first volume is created by cloning."""
    caller = caller_of(call)
    call.require("image:get_image")
    image = await state.images.get(caller.project_id, body_of(call).image_id)
    if (host := body_of(call).host or "") and not caller.is_admin:
        raise ForbiddenError("Only an administrator may choose a host.")
    return {"image_base": _show(await state.write(caller, image_cache.prepare, image, host))}


async def list_bases(state: Volumes, call: Call[None]) -> ResponseBody:
    """List the image bases that each pool has cached."""
    view = [
        _show(base)
        | {
            "pool": base["pool"],
            "size": base["size_bytes"],
            "used_at": format_time_ms(base["used_ms"], Transaction.TIME_FORMAT),
        }
        for base in await state.read(caller_of(call), image_cache.listed)
    ]
    return {"image_bases": view, "size_max": state.bases_bytes_max}


async def delete_bases(state: Volumes, call: Call[None]) -> None:
    """Delete the bases of an image; its volumes are not affected."""
    await state.write(caller_of(call), image_cache.evict, call.path["image_id"])


async def get_bases(state: Volumes, call: Call[None]) -> ResponseBody:
    """Show the bases of an image: one for each pool that has it."""
    caller = caller_of(call)
    call.require("image:get_image")
    image = await state.images.get(caller.project_id, call.path["image_id"])
    rows = await state.read(caller, lambda tx: tx.where(model.bases, image_id=image.id))
    return {"image_bases": [_show(row) for row in rows]}


ROUTES = (
    action(ONE, "os-volume_upload_image", upload, "upload_volume", Upload),
    replace(
        action(ONE, "os-show_image_metadata", show_metadata, "get_volume", Nothing, 200),
        is_change=False,
    ),
    action(ONE, "os-set_image_metadata", set_metadata, "update_volume", MetadataBody, 200),
    action(ONE, "os-unset_image_metadata", unset_metadata, "update_volume", ImageKey, 200),
    operation(
        "POST image-bases", create_base, "create_volume", enclosed("image_base", NewBase), 202
    ),
    operation("GET image-bases", list_bases, "list_services"),
    operation("DELETE image-bases/{image_id}", delete_bases, "update_service", status=202),
    operation("GET image-bases/{image_id}", get_bases, "get_volume"),
)
