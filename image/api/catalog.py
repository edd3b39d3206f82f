"""The API of the distribution catalog."""

from __future__ import annotations

from pydantic import BaseModel, ConfigDict

from atoll.failures import InvalidError, NotFoundError, UnavailableError
from atoll.json_types import Json
from atoll.web import Call, ResponseBody, Route
from image.api.calls import caller_of, protections_of, stores_of
from image.api.imports import IMPORT
from image.facade import Images
from image.protocol import Visibility
from image.service import builds, tasks
from image.service.catalog import Entry, read_catalog
from image.service.checksums import read_checksum
from image.service.images import ACTIVE, IMPORTING, QUEUED, remove
from image.service.transaction import Transaction
from image.stores.downloader import check_url


class Refresh(BaseModel):
    """A request to import the newest build of a distribution.

    Attributes:
        visibility: by default that of the previous build.
        entry: the caller's own entry, to use instead of the cloud's.
    """

    model_config = ConfigDict(extra="forbid")
    visibility: Visibility | None = None
    entry: Entry | None = None


async def list_entries(images: Images, _call: Call[None]) -> ResponseBody:
    """List the distributions that can be imported by name."""
    entries = await _entries(images)
    return {"entries": [{"name": name, **one.model_dump()} for name, one in entries.items()]}


async def refresh_entry(images: Images, call: Call[Refresh]) -> ResponseBody:
    """Import the newest build of a distribution, unless the project has it; hide older ones."""
    caller, name = caller_of(call), call.path["name"]
    entry = call.body.entry or (await _entries(images)).get(name)
    if entry is None:
        raise NotFoundError("catalog entry", name[:64])
    if call.body.entry:
        protections_of(images, call).check_change({}, entry.properties)
    check_url(entry.url, images.settings)
    published = await images.data.jobs.run("image.fetch_text", {"url": entry.checksums})
    url, checksum = entry.newest(published["text"])
    expected, stores = read_checksum(checksum), stores_of(images, call)
    plan = tasks.Plan(method=tasks.WEB, stores=stores, url=url, expected=expected, is_build=True)
    limits = await images.data.limits(caller.project_id)

    def run(tx: Transaction) -> Json:
        attributes: Json = {**entry.properties, "name": name, builds.ENTRY: name}
        for build in builds.of_entry(tx, caller.project_id, name):
            if build["status"] == QUEUED:  # its import failed
                remove(tx, build["id"])
            elif build["extra"].get(builds.CHECKSUM) == checksum:
                if build["status"] == ACTIVE:
                    builds.promote(tx, build)
                return {"image_id": build["id"], "is_current": build["status"] != IMPORTING}
            elif not build["os_hidden"]:  # the old build stays listed until the new one is active
                attributes |= {"os_hidden": True, "visibility": build["visibility"]}
        attributes |= call.body.model_dump(include={"visibility"}, exclude_none=True)
        image = images.add(tx, attributes | {builds.CHECKSUM: checksum}, limits)
        tasks.begin(tx, image["id"], IMPORT, {"import_from": url}, plan, limits)
        return {"image_id": image["id"], "is_current": False}

    answer = await images.write(caller, run)
    images.importer.wake()
    return answer


async def _entries(images: Images) -> dict[str, Entry]:
    try:
        return await images.world.threads.run(read_catalog, images.settings.catalog_file)
    except InvalidError as error:
        raise UnavailableError(f"The cloud's catalog cannot be used: {error}.") from error


ROUTES = (
    Route("GET", "/v2/catalog", list_entries, "image:get_info"),
    Route("POST", "/v2/catalog/{name}", refresh_entry, "image:import_image", body=Refresh),
)
