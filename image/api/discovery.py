"""API discovery: versions, import methods, stores and quotas."""

from __future__ import annotations

from typing import Final
from urllib.parse import urlsplit

from atoll.json_types import Json
from atoll.quotas import limit_of
from atoll.sql.transaction import SYSTEM
from atoll.web import Call, ResponseBody, Route, version_document
from image.facade import Images
from image.service import quotas, tasks

MINOR_VERSION: Final = 17


async def list_versions(_images: Images, call: Call[None]) -> ResponseBody:
    """List the versions of the API."""
    older = reversed(range(MINOR_VERSION))
    statuses = {MINOR_VERSION: "CURRENT"} | dict.fromkeys(older, "SUPPORTED")
    versions = [version_document(f"v2.{n}", call.url("/v2/"), statuses[n]) for n in statuses]
    return {"versions": versions}


async def list_import_methods(_images: Images, _call: Call[None]) -> ResponseBody:
    """List the import methods."""
    methods = {"description": "Import methods available.", "type": "array", "value": tasks.METHODS}
    return {"import-methods": methods}


async def list_stores(images: Images, _call: Call[None]) -> ResponseBody:
    """List the stores, the preferred one first."""
    return {"stores": [_show(images, name) for name in images.settings.all_stores]}


async def list_stores_in_full(images: Images, _call: Call[None]) -> ResponseBody:
    """List the stores with their types and properties."""
    views = []
    for name, store in images.settings.all_stores.items():
        url = urlsplit(store.url)
        location = {"data_dir": store.folder, "pool": store.pool, "host": url.hostname}
        location["bucket"] = url.path.strip("/")
        properties = {key: value for key, value in location.items() if value}
        views.append(_show(images, name) | {"type": store.kind, "properties": properties})
    return {"stores": views}


def _show(images: Images, name: str) -> Json:
    store = images.settings.all_stores[name]
    flags = {"default": name == images.settings.default_store, "read-only": store.kind == "http"}
    view = {"id": name, "description": store.description, "weight": store.weight}
    return view | {flag: "true" for flag, is_set in flags.items() if is_set}


async def get_usage(images: Images, call: Call[None]) -> ResponseBody:
    """Show the project's quotas and usage."""
    limits = await images.data.limits(call.own_project())
    used = await images.read(SYSTEM, quotas.usage, call.own_project())
    return {
        "usage": {name: {"limit": limit_of(limits, name), "usage": used[name]} for name in used}
    }


ROUTES = (
    Route("GET", "/", list_versions, "image:look", status=300),
    Route("GET", "/versions", list_versions, "image:look"),
    Route("GET", "/v2", list_versions, "image:look"),
    Route("GET", "/v2/versions", list_versions, "image:look"),
    Route("GET", "/v2/info/import", list_import_methods, "image:get_info"),
    Route("GET", "/v2/info/stores", list_stores, "image:get_info"),
    Route("GET", "/v2/info/stores/detail", list_stores_in_full, "image:list_locations"),
    Route("GET", "/v2/info/usage", get_usage, "image:get_info"),
)
