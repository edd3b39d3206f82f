"""Operations that have the cloud bring an image to its stores, and the tasks that tell of it."""

from __future__ import annotations

import re
from dataclasses import asdict
from typing import Any, Final, Literal

from pydantic import BaseModel, ConfigDict, Field
from sqlalchemy import Connection

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.listing import where
from atoll.times import earlier
from atoll.web import Call, ResponseBody, Route
from image.api.calls import IMAGE, asker_of, own_image, page_links, protections_of, stores_of
from image.api.listing import read_page
from image.content.checksums import read_checksum
from image.facade import Images
from image.service import locations, tasks, uploads
from image.service.attributes import ID_PATTERN
from image.service.images import owns
from image.service.regions import Original
from image.service.tasks import TASKS, Plan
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
    """Where the bytes come from. `checksum`, such as "sha256:HEX", is what they must have."""

    model_config = ConfigDict(extra="forbid")
    name: Literal["glance-direct", "web-download", "copy-image", "glance-download"]
    uri: str = Field(default="", max_length=4096)
    checksum: str = ""
    glance_image_id: str = ""
    glance_region: str = Field(default="", max_length=255)
    glance_service_interface: str = Field(default="", max_length=255)


class Import(BaseModel):
    """An import."""

    model_config = ConfigDict(extra="forbid")
    method: Method
    stores: list[str] | None = None
    all_stores: bool | None = None
    all_stores_must_succeed: bool | None = None


class NewLocation(BaseModel):
    """Bytes that stay on a web server."""

    url: str = Field(max_length=4096)
    validation_data: dict[Literal["os_hash_algo", "os_hash_value"], str] | None = None


class TaskInput(BaseModel):
    """An image to create, and the URL of its bytes."""

    import_from: str = Field(max_length=4096)
    import_from_format: str | None = None
    image_properties: dict[str, Any]


class NewTask(BaseModel):
    """A task."""

    type: Literal["import"]
    input: TaskInput


def new_task(images: Images, call: Call[Any], image_id: str, kind: str, told: Json) -> Json:
    """Return who asks for a task, when, and in which words."""
    who = {"user_id": call.caller.user_id, "request_id": call.request_id}
    what = {"type": kind, "image_id": image_id, "input": told}
    return {"id": images.new_id(), "created_at": images.now(), **who, **what}


async def import_image(images: Images, call: Call[Import]) -> None:
    """Import an image: what is staged, what a URL names, or a copy from a store or a region."""
    image, body, method = await own_image(images, call), call.body, call.body.method
    stores = stores_of(images, call, body.stores or ())
    if body.all_stores:
        if body.stores or "x-image-meta-store" in call.request.headers:
            raise InvalidError("Either name stores, or ask for all_stores.")
        held = {one["store"] for one in await images.database.read(locations.ready, [image["id"]])}
        stores = [one for one in images.settings.writable_stores if one not in held]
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
    told = {"import_req": body.model_dump(exclude_unset=True), "backend": stores}
    await _begin(images, call, image, new_task(images, call, image["id"], IMAGE_IMPORT, told), plan)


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
    """Give an image bytes that stay on a web server. They are hashed and inspected first."""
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
    told = call.body.model_dump(exclude_none=True)
    task = new_task(images, call, image["id"], LOCATION_IMPORT, told)
    await _begin(images, call, image, task, plan)
    return {**told, "metadata": {"store": stores[0]}}


async def _begin(images: Images, call: Call[Any], image: Json, task: Json, plan: Plan) -> None:
    limits = await images.data.limits(image["owner"])
    await images.database.write(tasks.begin, asker_of(call), task, plan, limits)
    images.importer.wake()


async def list_locations(images: Images, call: Call[None]) -> Any:
    """List where an image lies, the preferred place first."""
    found = await images.database.read(locations.ready, [(await own_image(images, call))["id"]])
    return [
        {"url": one["url"] or f"{one['store']}://{one['id']}", "metadata": {"store": one["store"]}}
        for one in images.data.preferred(found)
    ]


async def delete_copy(images: Images, call: Call[None]) -> None:
    """Remove an image from one of its stores."""
    image_id, store = call.path["image_id"], call.path["store_id"]
    await images.database.write(uploads.remove_copy, asker_of(call), image_id, store)
    await images.data.remove(image_id)


async def create_task(images: Images, call: Call[NewTask]) -> ResponseBody:
    """Create an image, and import it from a URL."""
    asker, told = asker_of(call), call.body.input
    check_url(told.import_from, images.settings)
    attributes = {"disk_format": told.import_from_format, **told.image_properties}
    protections_of(images, call).check_change({}, attributes)
    plan = Plan(method=tasks.WEB, stores=stores_of(images, call), url=told.import_from)
    limits = await images.data.limits(str(attributes.get("owner") or asker.project_id))

    def run(connection: Connection) -> Json:
        image = images.add(connection, asker, attributes, limits)
        task = new_task(images, call, image["id"], IMPORT, told.model_dump())
        return tasks.begin(connection, asker, task, plan, limits)

    made = await images.database.write(run)
    images.importer.wake()
    return _show(made)


async def list_tasks(images: Images, call: Call[None]) -> ResponseBody:
    """List the tasks of the caller's project; for administrators, all."""
    asker, query = asker_of(call), call.query
    filters = {name: query[name] for name in ("type", "status") if name in query}
    for name, value in filters.items():
        if value not in (TYPES if name == "type" else tasks.STATUSES):
            raise InvalidError(f"Invalid {name} value: {value[:64]!r}.")
    if not asker.is_admin:
        filters["owner"] = asker.project_id
    page = where(read_page(query, "id", "type", "status"), **filters)
    found = await images.database.read(TASKS.list, page)
    links = page_links(call, "/v2/tasks", found, page.limit)
    return {"tasks": [_show(task) for task in found], "schema": "/v2/schemas/tasks", **links}


async def get_task(images: Images, call: Call[None]) -> ResponseBody:
    """Show a task."""
    task = await images.database.read(TASKS.get, call.path["task_id"])
    if not owns(asker_of(call), task):
        raise TASKS.missing(task["id"])
    return _show(task)


async def list_tasks_of_image(images: Images, call: Call[None]) -> ResponseBody:
    """List the imports of an image, and why they failed."""
    found = await images.database.read(tasks.of_image, (await own_image(images, call))["id"])
    return {"tasks": [_show(task) for task in found]}


def _show(task: Json) -> Json:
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
