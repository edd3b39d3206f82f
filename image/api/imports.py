"""The import API, locations, and the tasks that report on imports."""

from __future__ import annotations

import re
from dataclasses import asdict
from typing import Any, Final, Literal

from pydantic import BaseModel, ConfigDict, Field

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.listing import where
from atoll.sql.transaction import SYSTEM
from atoll.times import earlier
from atoll.web import Call, ResponseBody, Route
from image.api.calls import IMAGE, caller_of, own_image, page_links, protections_of, stores_of
from image.api.listing import read_page
from image.facade import Images
from image.model import ImageRow, TaskRow
from image.service import locations, tasks, uploads
from image.service.attributes import ID_PATTERN
from image.service.checksums import read_checksum
from image.service.regions import Original
from image.service.tasks import Plan
from image.service.transaction import Transaction
from image.stores.downloader import check_url

IMAGE_IMPORT, LOCATION_IMPORT, IMPORT = TYPES = ("api_image_import", "location_import", "import")
_INTERNAL: Final = ("plan", "attempts", "number")
_PARAMETERS: Final = {
    tasks.DIRECT: ("checksum",),
    tasks.WEB: ("checksum", "uri"),
    tasks.COPY: (),
    tasks.REGION: ("glance_image_id", "glance_region", "glance_service_interface"),
}


class Method(BaseModel):
    """An import method with its source, and an optional `checksum` such as "sha256:HEX"."""

    model_config = ConfigDict(extra="forbid")
    name: Literal["glance-direct", "web-download", "copy-image", "glance-download"]
    uri: str = Field(default="", max_length=4096)
    checksum: str = ""
    glance_image_id: str = ""
    glance_region: str = Field(default="", max_length=255)
    glance_service_interface: str = Field(default="", max_length=255)


class Import(BaseModel):
    """A request to import an image's data."""

    model_config = ConfigDict(extra="forbid")
    method: Method
    stores: list[str] | None = None
    all_stores: bool | None = None
    all_stores_must_succeed: bool | None = None


class NewLocation(BaseModel):
    """A location on a web server, where the data stays."""

    url: str = Field(max_length=4096)
    validation_data: dict[Literal["os_hash_algo", "os_hash_value"], str] | None = None


class TaskInput(BaseModel):
    """The image to create, and the URL of its data."""

    import_from: str = Field(max_length=4096)
    import_from_format: str | None = None
    image_properties: dict[str, Any]


class NewTask(BaseModel):
    """A request to create an import task."""

    type: Literal["import"]
    input: TaskInput


async def import_image(images: Images, call: Call[Import]) -> None:
    """Import an image from staged data, a URL, another store or another region."""
    image, body, method = await own_image(images, call), call.body, call.body.method
    stores = stores_of(images, call, body.stores or ())
    if body.all_stores:
        if body.stores or "x-image-meta-store" in call.request.headers:
            raise InvalidError("Either name stores, or ask for all_stores.")
        present = {
            one["store"] for one in await images.read(SYSTEM, locations.ready, [image["id"]])
        }
        stores = [one for one in images.settings.writable_stores if one not in present]
    if method.name == tasks.WEB:
        check_url(method.uri, images.settings)
    for name, value in method:
        if value and name not in ("name", *_PARAMETERS[method.name]):
            raise InvalidError(f"{method.name} takes no {name}.")
    if method.name == tasks.DIRECT:
        await images.parts.check_whole(image)
    plan = Plan(
        method=method.name,
        stores=stores,
        must_succeed=body.all_stores_must_succeed is not False,
        url=method.uri,
        expected=read_checksum(method.checksum),
        original=asdict(_original(images, call)) if method.name == tasks.REGION else None,
    )
    request = {"import_req": body.model_dump(exclude_unset=True), "backend": stores}
    await _begin(images, call, image, IMAGE_IMPORT, request, plan)


def _original(images: Images, call: Call[Import]) -> Original:
    method, request = call.body.method, call.request
    if not re.fullmatch(ID_PATTERN, method.glance_image_id):
        raise InvalidError("The remote image id does not look like a UUID.")
    if not method.glance_region:
        raise InvalidError(f"{method.name} needs a glance_region.")
    return Original(
        image_id=method.glance_image_id,
        region=method.glance_region,
        interface=method.glance_service_interface or "public",
        sealed_token=images.regions.seal(request.headers.get("x-auth-token", "")),
        roles=sorted(call.caller.roles),
        knows_administrators=request.scope["atoll"].get("knows_administrators", True),
    )


async def add_location(images: Images, call: Call[NewLocation]) -> ResponseBody:
    """Add a location on a web server to an image. Its data is hashed and inspected first."""
    image, settings = await own_image(images, call), images.settings
    stores = [name for name, store in settings.all_stores.items() if store.kind == "http"]
    if not stores:
        raise InvalidError("This cloud has no store of the kind http; import by web-download.")
    check_url(call.body.url, settings)
    algorithm, expected = "", {}
    if hashed := call.body.validation_data:
        algorithm = hashed.get("os_hash_algo", "")
        if algorithm not in ("sha256", "sha384", "sha512"):
            raise InvalidError("The os_hash_algo must be sha256, sha384 or sha512.")
        expected = read_checksum(f"{algorithm}:{hashed.get('os_hash_value', '')}")
    plan = Plan(
        method=tasks.LOCATION,
        stores=stores[:1],
        url=call.body.url,
        expected=expected,
        algorithm=algorithm,
    )
    request = call.body.model_dump(exclude_none=True)
    await _begin(images, call, image, LOCATION_IMPORT, request, plan)
    return {**request, "metadata": {"store": stores[0]}}


async def _begin(
    images: Images, call: Call[Any], image: ImageRow, type_: str, request: Json, plan: Plan
) -> None:
    limits = await images.data.limits(image["owner"])
    await images.write(caller_of(call), tasks.begin, image["id"], type_, request, plan, limits)
    images.importer.wake()


async def list_locations(images: Images, call: Call[None]) -> Any:
    """List an image's locations, the preferred one first."""
    rows = await images.read(SYSTEM, locations.ready, [(await own_image(images, call))["id"]])
    return [
        {"url": one["url"] or f"{one['store']}://{one['id']}", "metadata": {"store": one["store"]}}
        for one in images.data.preferred(rows)
    ]


async def delete_copy(images: Images, call: Call[None]) -> None:
    """Remove an image from one of its stores."""
    image_id, store = call.path["image_id"], call.path["store_id"]
    await images.write(caller_of(call), uploads.remove_copy, image_id, store)
    await images.data.remove(image_id)


async def create_task(images: Images, call: Call[NewTask]) -> ResponseBody:
    """Create an image, and import it from a URL."""
    caller, source = caller_of(call), call.body.input
    check_url(source.import_from, images.settings)
    attributes = {"disk_format": source.import_from_format, **source.image_properties}
    protections_of(images, call).check_change({}, attributes)
    plan = Plan(method=tasks.WEB, stores=stores_of(images, call), url=source.import_from)
    limits = await images.data.limits(str(attributes.get("owner") or caller.project_id))

    def run(tx: Transaction) -> TaskRow:
        image = images.add(tx, attributes, limits)
        return tasks.begin(tx, image["id"], IMPORT, source.model_dump(), plan, limits)

    created = await images.write(caller, run)
    images.importer.wake()
    return _show(created)


async def list_tasks(images: Images, call: Call[None]) -> ResponseBody:
    """List the tasks of the caller's project; for administrators, all."""
    caller, query = caller_of(call), call.query
    filters = {name: query[name] for name in ("type", "status") if name in query}
    for name, value in filters.items():
        if value not in (TYPES if name == "type" else tasks.STATUSES):
            raise InvalidError(f"Invalid {name} value: {value[:64]!r}.")
    page = where(read_page(query, "id", "type", "status"), **filters)
    rows = await images.read(caller, tasks.find, page)
    links = page_links(call, "/v2/tasks", rows, page.limit)
    return {"tasks": [_show(task) for task in rows], "schema": "/v2/schemas/tasks", **links}


async def get_task(images: Images, call: Call[None]) -> ResponseBody:
    """Show a task."""
    return _show(await images.read(caller_of(call), tasks.get, call.path["task_id"]))


async def list_tasks_of_image(images: Images, call: Call[None]) -> ResponseBody:
    """List the imports of an image, with the reasons for failures and the progress of downloads."""
    rows = await images.read(SYSTEM, tasks.of_image, (await own_image(images, call))["id"])
    views = [_show(task) for task in rows]
    for view in views:
        if (progress := images.importer.downloads.get(view["id"])) and progress.done_bytes:
            total_bytes = progress.total_bytes or None
            view["atoll:progress"] = {"bytes": progress.done_bytes, "total_bytes": total_bytes}
    return {"tasks": views}


def _show(task: TaskRow) -> Json:
    is_over = task["status"] in (tasks.SUCCESS, tasks.FAILURE)
    return {
        **{name: value for name, value in task.items() if name not in _INTERNAL},
        "result": {"image_id": task["image_id"]} if task["status"] == tasks.SUCCESS else None,
        "expires_at": earlier(task["updated_at"], -tasks.KEEP_S) if is_over else None,
        "self": f"/v2/tasks/{task['id']}",
        "schema": "/v2/schemas/task",
    }


_LOCATIONS: Final = f"{IMAGE}/locations"
ROUTES = (
    Route("POST", f"{IMAGE}/import", import_image, "image:import_image", body=Import, status=202),
    Route("GET", f"{IMAGE}/tasks", list_tasks_of_image, "image:get_task"),
    Route("GET", _LOCATIONS, list_locations, "image:list_locations"),
    Route("POST", _LOCATIONS, add_location, "image:add_location", body=NewLocation, status=202),
    Route(
        "DELETE", "/v2/stores/{store_id}/{image_id}", delete_copy, "image:delete_copy", status=204
    ),
    Route("GET", "/v2/tasks", list_tasks, "image:get_task"),
    Route("POST", "/v2/tasks", create_task, "image:create_task", body=NewTask, status=201),
    Route("GET", "/v2/tasks/{task_id}", get_task, "image:get_task"),
)
