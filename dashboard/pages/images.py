"""The image page: upload, import from a URL, or import from the image catalog."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

from starlette.responses import JSONResponse, Response

from atoll.web.app import read_body
from dashboard.confirmations import Deletion
from dashboard.formatting import called
from dashboard.page_context import PageContext, Resource, View, optional
from dashboard.pages.objects.transfers import FileInfo
from dashboard.rollback import undoing
from dashboard.routing import FORM_BYTES_MAX, TRANSFER, page, route
from dashboard.uploads import read_json

IMAGES: Final = ("image", "images")
PART_BYTES: Final = 8 * 2**20
PARTS_MAX: Final = 10_000
_ENDINGS: Final = re.compile(r"(?<=.)(\.(qcow2|img|raw|iso|vmdk|vhdx?|vdi|ova|gz|xz|zst))+$")
_PATCH: Final = {"content-type": "application/openstack-images-v2.1-json-patch"}
_DELETE: Final = Deletion(
    "image", IMAGES, "Servers created from it are not affected. This can't be undone."
)


async def list_images(context: PageContext) -> View:
    """Show the images available to the project."""
    images = sorted(await context.all(*IMAGES), key=called)
    return View(
        "images.html",
        catalog=await context.all("image", "catalog"),
        images=[{**one, "failure": await _failure(context, one)} for one in images],
        uploaded=context.seal("Image uploaded"),
    )


async def _failure(context: PageContext, image: Resource) -> str:
    """Return the error of an image's last import, or an empty string."""
    tasks = image["status"] == "queued" and await optional(
        context.all(*IMAGES, image["id"], "tasks")
    )
    return str(tasks[-1]["message"]) if tasks and tasks[-1]["status"] == "failure" else ""


@asynccontextmanager
async def _new_image(context: PageContext, name: str | None) -> AsyncIterator[str]:
    """Create an image and yield its id; delete the image if the block fails."""
    image_id = (await context.call("POST", *IMAGES, body={"name": name}))["id"]
    async with undoing(lambda: context.call("DELETE", *IMAGES, image_id)):
        yield image_id


async def _upload(context: PageContext) -> str:
    """Upload an image from a form submitted without JavaScript; a storage worker parses it."""
    form = {"content-type": context.request.headers.get("content-type", "")}
    async with _new_image(context, None) as image_id:
        await context.call("PUT", *IMAGES, image_id, "file", body=context.request, headers=form)
        name = _ENDINGS.sub("", (await context.get(*IMAGES, image_id))["name"] or "")
        changes = [{"op": "replace", "path": "/name", "value": name}]
        await context.call("PATCH", *IMAGES, image_id, body=changes, headers=_PATCH)
    return "Image uploaded"


async def _import(context: PageContext) -> str:
    method = {"name": "web-download", "uri": context.text("url").strip()}
    if checksum := context.text("checksum").strip().lower():
        method["checksum"] = checksum if ":" in checksum else f"sha256:{checksum}"
    async with _new_image(context, context.text("name")) as image_id:
        await context.call("POST", *IMAGES, image_id, "import", body={"method": method})
    return "Importing"


async def _get(context: PageContext) -> str:
    body = await context.call("POST", "image", "catalog", context.text("entry"), body={})
    return "The image is already up to date" if body["is_current"] else "Importing"


async def begin_image(context: PageContext) -> Response:
    """Start or resume a multipart upload; return the image's id and the missing parts."""
    file = read_json(FileInfo, await read_body(context.request, FORM_BYTES_MAX))
    parts = await optional(context.get(*IMAGES, file.upload, "parts"))
    if parts and parts["size"] == file.size:
        return JSONResponse({**parts, "upload": file.upload})
    part_bytes = PART_BYTES * (1 + file.size // (PART_BYTES * PARTS_MAX))
    async with _new_image(context, _ENDINGS.sub("", file.name)) as image_id:
        parts = await context.call(
            "POST", *IMAGES, image_id, "parts", body={"size": file.size, "part_size": part_bytes}
        )
    return JSONResponse({**parts, "upload": image_id})


async def store_image_part(context: PageContext) -> Response:
    """Pass a part of an image from the browser to the image service."""
    image_id, number = (context.query.get(one, "") for one in ("upload", "number"))
    await context.call("PUT", *IMAGES, image_id, "parts", number, body=context.request)
    return JSONResponse(None)


async def complete_image(context: PageContext) -> Response:
    """Import an image from its uploaded parts."""
    file = read_json(FileInfo, await read_body(context.request, FORM_BYTES_MAX))
    await context.call(
        "POST", *IMAGES, file.upload, "import", body={"method": {"name": "glance-direct"}}
    )
    return JSONResponse(None)


ROUTES = (
    *page(
        "/images", list_images, TRANSFER, delete=_DELETE, upload=_upload, fetch=_import, get=_get
    ),
    route("POST", "/images/begin", begin_image),
    route("POST", "/images/part", store_image_part, TRANSFER),
    route("POST", "/images/complete", complete_image),
)
