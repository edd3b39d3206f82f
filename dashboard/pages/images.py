"""Images, from which servers start: uploaded, imported from an address, or from the catalogue."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

from starlette.responses import JSONResponse, Response

from atoll.web.app import read_body
from dashboard.confirmations import Deletion
from dashboard.formatting import called
from dashboard.page_context import PageContext, Thing, View, optional, undoing
from dashboard.pages.objects.transfers import Announced
from dashboard.routing import FORM_BYTES_MAX, TRANSFER, page, route
from dashboard.uploads import read_json

IMAGES: Final = ("image", "images")
PART_BYTES: Final = 8 * 2**20
PARTS_MAX: Final = 10_000
_ENDINGS: Final = re.compile(r"(?<=.)(\.(qcow2|img|raw|iso|vmdk|vhdx?|vdi|ova|gz|xz|zst))+$")
_PATCH: Final = {"content-type": "application/openstack-images-v2.1-json-patch"}
_DELETE: Final = Deletion(
    "image", IMAGES, "Servers that were made from it stay as they are. This can't be undone."
)


async def list_images(visit: PageContext) -> View:
    """Show the images that servers of the project can start with."""
    found = sorted(await visit.all(*IMAGES), key=called)
    return View(
        "images.html",
        catalog=await visit.all("image", "catalog"),
        images=[{**one, "failure": await _failure(visit, one)} for one in found],
        uploaded=visit.seal("Image uploaded"),
    )


async def _failure(visit: PageContext, image: Thing) -> str:
    """Return why an image has no bytes, if its last import failed."""
    tasks = image["status"] == "queued" and await optional(visit.all(*IMAGES, image["id"], "tasks"))
    return str(tasks[-1]["message"]) if tasks and tasks[-1]["status"] == "failure" else ""


@asynccontextmanager
async def _new_image(visit: PageContext, name: str | None) -> AsyncIterator[str]:
    """Have the id of an image, which stays if the block succeeds. Its bytes tell its format."""
    image_id = (await visit.ask("POST", *IMAGES, body={"name": name}))["id"]
    async with undoing(lambda: visit.ask("DELETE", *IMAGES, image_id)):
        yield image_id


async def _upload(visit: PageContext) -> str:
    """Have a worker of the store read a form that was sent without script."""
    form = {"content-type": visit.request.headers.get("content-type", "")}
    async with _new_image(visit, None) as image_id:
        await visit.ask("PUT", *IMAGES, image_id, "file", body=visit.request, headers=form)
        name = _ENDINGS.sub("", (await visit.get(*IMAGES, image_id))["name"] or "")
        changes = [{"op": "replace", "path": "/name", "value": name}]
        await visit.ask("PATCH", *IMAGES, image_id, body=changes, headers=_PATCH)
    return "Image uploaded"


async def _import(visit: PageContext) -> str:
    method = {"name": "web-download", "uri": visit.text("url").strip()}
    if checksum := visit.text("checksum").strip().lower():
        method["checksum"] = checksum if ":" in checksum else f"sha256:{checksum}"
    async with _new_image(visit, visit.text("name")) as image_id:
        await visit.ask("POST", *IMAGES, image_id, "import", body={"method": method})
    return "Importing"


async def _get(visit: PageContext) -> str:
    found = await visit.ask("POST", "image", "catalog", visit.text("entry"), body={})
    return "You have the newest already" if found["is_current"] else "Importing"


async def begin_image(visit: PageContext) -> Response:
    """Begin or resume an upload in parts; return the image's id and which parts are missing."""
    file = read_json(Announced, await read_body(visit.request, FORM_BYTES_MAX))
    found = await optional(visit.get(*IMAGES, file.upload, "parts"))
    if found and found["size"] == file.size:
        return JSONResponse({**found, "upload": file.upload})
    part_bytes = PART_BYTES * (1 + file.size // (PART_BYTES * PARTS_MAX))
    async with _new_image(visit, _ENDINGS.sub("", file.name)) as image_id:
        found = await visit.ask(
            "POST", *IMAGES, image_id, "parts", body={"size": file.size, "part_size": part_bytes}
        )
    return JSONResponse({**found, "upload": image_id})


async def store_image_part(visit: PageContext) -> Response:
    """Have a worker of the store take a part from the browser; the service knows its size."""
    image_id, number = (visit.query.get(one, "") for one in ("upload", "number"))
    await visit.ask("PUT", *IMAGES, image_id, "parts", number, body=visit.request)
    return JSONResponse(None)


async def complete_image(visit: PageContext) -> Response:
    """Have an image made of its parts."""
    file = read_json(Announced, await read_body(visit.request, FORM_BYTES_MAX))
    await visit.ask(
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
