"""Operations on the records of images."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import Any, Final, NoReturn

from pydantic import BaseModel, ConfigDict
from pydantic_core import to_json
from sqlalchemy import Connection
from starlette.responses import Response

from atoll.failures import NotFoundError
from atoll.json_input import parse_json
from atoll.json_types import Json
from atoll.web import Call, ResponseBody, Route
from atoll.web.app import read_body
from image.api.calls import IMAGE, asker_of, check_media_type, own_image, page_links, protections_of
from image.api.listing import read_query
from image.facade import Images
from image.service import images as records
from image.service import locations, patch, tasks
from image.service.attributes import settable_of

PATCH_SIZE_BYTES_MAX: Final = 1024 * 1024


class NewImage(BaseModel):
    """A new image: any attributes; `image.service.attributes` judges them."""

    model_config = ConfigDict(extra="allow")


def _show(
    connection: Connection, images: Images, call: Call[Any], found: Sequence[Json]
) -> list[Json]:
    """Return images as the caller sees them."""
    stores, protections = defaultdict(list), protections_of(images, call)
    for one in images.data.preferred(locations.ready(connection, [one["id"] for one in found])):
        stores[one["image_id"]].append(one["store"])
    read_only = images.settings.all_stores.keys() - images.settings.writable_stores
    shown = [protections.split(image)[0] for image in found]
    for image in shown:
        del image["data"]
        if (failed := image["os_glance_failed_import"]) is None:
            del image["os_glance_failed_import"], image["os_glance_importing_to_stores"]
        if names := stores[image["id"]] or read_only & {failed}:  # Glance names a refused one too
            image["stores"] = ",".join(names)
        path = f"/v2/images/{image['id']}"
        image.update(self=path, file=f"{path}/file", schema="/v2/schemas/image")
    return shown


async def create_image(images: Images, call: Call[NewImage]) -> Response:
    """Create an image, whose bytes come later."""
    asker, told = asker_of(call), call.body.model_dump()
    protections_of(images, call).check_change({}, told)
    limits = await images.data.limits(str(told.get("owner") or asker.project_id))

    def run(connection: Connection) -> Json:
        return _show(connection, images, call, [images.add(connection, asker, told, limits)])[0]

    made = await images.database.write(run)
    headers = {
        "location": call.url(made["self"]),
        "openstack-image-import-methods": ",".join(tasks.METHODS),
        "openstack-image-store-ids": ",".join(images.settings.all_stores),
    }
    return Response(to_json(made), 201, headers, "application/json")


async def list_images(images: Images, call: Call[None]) -> ResponseBody:
    """List the images that the caller sees."""
    if call.request.scope["path"].endswith("/"):
        await refuse_empty_id(images, call)
    asker, (page, query) = asker_of(call), read_query(call.query)
    for name in query.properties:
        protections_of(images, call).check("read", name)

    def run(connection: Connection) -> list[Json]:
        return _show(connection, images, call, records.find(connection, asker, page, query))

    found = await images.database.read(run)
    links = page_links(call, "/v2/images", found, page.limit)
    return {"images": found, "schema": "/v2/schemas/images", **links}


async def refuse_empty_id(_images: Images, _call: Call[None]) -> NoReturn:
    """Find no image: its id is missing."""
    raise NotFoundError("image", "its id is empty")


async def get_image(images: Images, call: Call[None]) -> ResponseBody:
    """Show an image."""

    def run(connection: Connection) -> Json:
        image = records.get(connection, asker_of(call), call.path["image_id"])
        return _show(connection, images, call, [image])[0]

    return await images.database.read(run)


async def update_image(images: Images, call: Call[None]) -> ResponseBody:
    """Change an image by a JSON patch."""
    asker, protections = asker_of(call), protections_of(images, call)
    await own_image(images, call)
    check_media_type(call, *patch.MEDIA_TYPES)
    changes = parse_json(await read_body(call.request, PATCH_SIZE_BYTES_MAX))

    def run(connection: Connection) -> Json:
        image = records.get_own(connection, asker, call.path["image_id"])
        seen, unseen = protections.split(settable_of(image))
        wanted = patch.apply(seen, changes)
        protections.check_change(seen, wanted)
        changed = records.change(connection, asker, image, wanted | unseen, images.now())
        return _show(connection, images, call, [changed])[0]

    return await images.database.write(run)


async def delete_image(images: Images, call: Call[None]) -> None:
    """Delete an image."""
    await images.database.write(records.remove, asker_of(call), call.path["image_id"])
    await images.data.remove(call.path["image_id"])


async def deactivate_image(images: Images, call: Call[None]) -> None:
    """Deactivate an image: nobody but administrators can download it."""
    await _set_status(images, call, records.DEACTIVATED)


async def reactivate_image(images: Images, call: Call[None]) -> None:
    """Activate an image again."""
    await _set_status(images, call, records.ACTIVE)


async def _set_status(images: Images, call: Call[None], status: str) -> None:
    image_id = call.path["image_id"]
    await images.database.write(records.set_status, asker_of(call), image_id, status, images.now())


async def add_tag(images: Images, call: Call[None]) -> None:
    """Add a tag to an image."""
    path = call.path
    await images.database.write(records.tag, asker_of(call), path["image_id"], path["tag"])


async def delete_tag(images: Images, call: Call[None]) -> None:
    """Remove a tag from an image."""
    path = call.path
    await images.database.write(records.untag, asker_of(call), path["image_id"], path["tag"])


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
