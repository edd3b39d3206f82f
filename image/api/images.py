"""The images API: create, list, show, update and delete, tags, and deactivation."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import Any, Final, NoReturn

from pydantic import BaseModel, ConfigDict
from pydantic_core import to_json
from starlette.responses import Response

from atoll.failures import NotFoundError
from atoll.json_input import parse_json
from atoll.json_types import Json
from atoll.web import Call, ResponseBody, Route
from atoll.web.app import read_body
from image.api.calls import (
    IMAGE,
    caller_of,
    check_media_type,
    own_image,
    page_links,
    protections_of,
)
from image.api.listing import read_query
from image.facade import Images
from image.service import images as records
from image.service import locations, patch, tasks
from image.service.attributes import settable_of
from image.service.images import TaggedImage
from image.service.transaction import Transaction

PATCH_SIZE_BYTES_MAX: Final = 1024 * 1024


class NewImage(BaseModel):
    """A new image with any attributes, which `image.service.attributes` validates."""

    model_config = ConfigDict(extra="allow")


def _show(
    tx: Transaction, images: Images, call: Call[Any], rows: Sequence[TaggedImage]
) -> list[Json]:
    """Return the caller's views of images."""
    stores, protections = defaultdict(list), protections_of(images, call)
    for one in images.data.preferred(locations.ready(tx, [one["id"] for one in rows])):
        stores[one["image_id"]].append(one["store"])
    read_only = images.settings.all_stores.keys() - images.settings.writable_stores
    views = [protections.split(records.attributes_of(image))[0] for image in rows]
    for image in views:
        del image["data"]
        image["owner"] = image["owner"] or None
        if (failed := image["os_glance_failed_import"]) is None:
            del image["os_glance_failed_import"], image["os_glance_importing_to_stores"]
        if names := stores[image["id"]] or read_only & {failed}:  # Glance names a refused one too
            image["stores"] = ",".join(names)
        path = f"/v2/images/{image['id']}"
        image.update(self=path, file=f"{path}/file", schema="/v2/schemas/image")
    return views


async def create_image(images: Images, call: Call[NewImage]) -> Response:
    """Create an image without data."""
    caller, attributes = caller_of(call), call.body.model_dump()
    protections_of(images, call).check_change({}, attributes)
    limits = await images.data.limits(str(attributes.get("owner") or caller.project_id))

    def run(tx: Transaction) -> Json:
        return _show(tx, images, call, [images.add(tx, attributes, limits)])[0]

    created = await images.write(caller, run)
    headers = {
        "location": call.url(created["self"]),
        "openstack-image-import-methods": ",".join(tasks.METHODS),
        "openstack-image-store-ids": ",".join(images.settings.all_stores),
    }
    return Response(to_json(created), 201, headers, "application/json")


async def list_images(images: Images, call: Call[None]) -> ResponseBody:
    """List the images that the caller can see."""
    if call.request.scope["path"].endswith("/"):
        await refuse_empty_id(images, call)
    caller, (page, query) = caller_of(call), read_query(call.query)
    for name in query.properties:
        protections_of(images, call).check("read", name)

    def run(tx: Transaction) -> list[Json]:
        return _show(tx, images, call, records.find(tx, page, query))

    rows = await images.read(caller, run)
    links = page_links(call, "/v2/images", rows, page.limit)
    return {"images": rows, "schema": "/v2/schemas/images", **links}


async def refuse_empty_id(_images: Images, _call: Call[None]) -> NoReturn:
    """Answer 404 to a request with an empty image id."""
    raise NotFoundError("image", "its id is empty")


async def get_image(images: Images, call: Call[None]) -> ResponseBody:
    """Show an image."""

    def run(tx: Transaction) -> Json:
        image = records.get(tx, call.path["image_id"])
        return _show(tx, images, call, [image])[0]

    return await images.read(caller_of(call), run)


async def update_image(images: Images, call: Call[None]) -> ResponseBody:
    """Update an image with a JSON patch."""
    caller, protections = caller_of(call), protections_of(images, call)
    await own_image(images, call)
    check_media_type(call, *patch.MEDIA_TYPES)
    changes = parse_json(await read_body(call.request, PATCH_SIZE_BYTES_MAX))

    def run(tx: Transaction) -> Json:
        image = records.get_own(tx, call.path["image_id"])
        seen, unseen = protections.split(settable_of(records.attributes_of(image)))
        patched = patch.apply(seen, changes)
        protections.check_change(seen, patched)
        changed = records.change(tx, image, patched | unseen)
        return _show(tx, images, call, [changed])[0]

    return await images.write(caller, run)


async def delete_image(images: Images, call: Call[None]) -> None:
    """Delete an image."""
    await images.write(caller_of(call), records.remove, call.path["image_id"])
    await images.data.remove(call.path["image_id"])


async def deactivate_image(images: Images, call: Call[None]) -> None:
    """Deactivate an image, so that only administrators can download it."""
    await _set_status(images, call, records.DEACTIVATED)


async def reactivate_image(images: Images, call: Call[None]) -> None:
    """Reactivate an image."""
    await _set_status(images, call, records.ACTIVE)


async def _set_status(images: Images, call: Call[None], status: str) -> None:
    image_id = call.path["image_id"]
    await images.write(caller_of(call), records.set_status, image_id, status)


async def add_tag(images: Images, call: Call[None]) -> None:
    """Add a tag to an image."""
    path = call.path
    await images.write(caller_of(call), records.tag, path["image_id"], path["tag"])


async def delete_tag(images: Images, call: Call[None]) -> None:
    """Remove a tag from an image."""
    path = call.path
    await images.write(caller_of(call), records.untag, path["image_id"], path["tag"])


_ACTIONS: Final = f"{IMAGE}/actions"
ROUTES = (
    Route("GET", "/v2/images", list_images, "image:list_images"),
    Route("POST", "/v2/images", create_image, "image:create_image", body=NewImage, status=201),
    Route("DELETE", "/v2/images", refuse_empty_id, "image:delete_image"),
    Route("GET", IMAGE, get_image, "image:get_image"),
    Route("PATCH", IMAGE, update_image, "image:update_image"),
    Route("DELETE", IMAGE, delete_image, "image:delete_image", status=204),
    Route("POST", f"{_ACTIONS}/deactivate", deactivate_image, "image:deactivate_image", status=204),
    Route("POST", f"{_ACTIONS}/reactivate", reactivate_image, "image:reactivate_image", status=204),
    Route("PUT", f"{IMAGE}/tags/{{tag}}", add_tag, "image:update_image", status=204),
    Route("DELETE", f"{IMAGE}/tags/{{tag}}", delete_tag, "image:update_image", status=204),
)
