"""Nova's proxy API for images and their metadata."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from atoll.json_types import Json
from atoll.times import format_time_ms
from atoll.web import Call, ResponseBody, next_links
from compute.api.bodies import AllMetadata, MetadataItem
from compute.api.calls import NovaListing, item_of, links, parse_ms
from compute.api.proxies.forwarder import forward, proxy, without_id
from compute.facade import Compute
from compute.service import metadata

_STATUSES = {
    "active": "ACTIVE",
    "killed": "ERROR",
    **dict.fromkeys(("queued", "saving", "uploading", "importing"), "SAVING"),
}
_PROGRESS = {"queued": 25, "saving": 50, "active": 100}
_FILTERS = {"name": "name", "server": "instance_uuid", "type": "image_type", "status": "status"}
_ATTRIBUTES = (
    *("id", "name", "status", "visibility", "owner", "checksum", "created_at", "updated_at"),
    *("disk_format", "container_format", "os_hash_algo", "os_hash_value"),
    *("self", "file", "schema", "stores", "direct_url"),
)


def _metadata(image: Json) -> dict[str, str]:
    return {
        name: value
        for name, value in image.items()
        if isinstance(value, str) and name not in _ATTRIBUTES and not name.startswith("os_glance")
    }


def _summary(call: Call[Any], image: Json) -> Json:
    return {"id": image["id"], "name": image["name"], "links": links(call, f"images/{image['id']}")}


def _show(call: Call[Any], image: Json) -> Json:
    view = _summary(call, image) | {
        "status": _STATUSES.get(image["status"], "UNKNOWN"),
        "progress": _PROGRESS.get(image["status"], 0),
        "created": image["created_at"],
        "updated": image["updated_at"],
        "minDisk": image["min_disk"],
        "minRam": image["min_ram"],
        "OS-EXT-IMG-SIZE:size": image["size"],
        "metadata": _metadata(image),
    }
    if server_id := image.get("instance_uuid"):
        view["server"] = {"id": server_id, "links": links(call, f"servers/{server_id}")}
    return view


async def list_images(compute: Compute, call: Call[None]) -> ResponseBody:
    """List images."""
    params = dict(call.query)
    params |= {
        "status": params.get("status", "").lower(),
        "server": params.get("server", "").rpartition("/")[2],
    }
    query = {theirs: params.get(ours) for ours, theirs in _FILTERS.items()}
    query |= {"limit": str(call.page.limit), "marker": call.page.marker}
    if "changes-since" in params:
        query["updated_at"] = f"gte:{format_time_ms(parse_ms(params['changes-since']))}"
    query = {name: value for name, value in query.items() if value}
    rows = (await forward(compute, call, "image", "GET", "images", query=query))["images"]
    show = _show if call.request.url.path.endswith("/detail") else _summary
    memory, disk = call.query.number("minRam"), call.query.number("minDisk")
    view = [show(call, row) for row in rows if row["min_ram"] >= memory and row["min_disk"] >= disk]
    return {"images": view, **next_links(call, "images", rows)}


async def _image(
    compute: Compute, call: Call[Any], method: str = "GET", body: object = None
) -> Any:
    return await forward(compute, call, "image", method, "images", call.path["image_id"], body=body)


async def get_image(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show an image."""
    return {"image": _show(call, await _image(compute, call))}


async def delete_image(compute: Compute, call: Call[None]) -> None:
    """Delete an image."""
    await _image(compute, call, "DELETE")


async def get_image_metadata(compute: Compute, call: Call[None]) -> ResponseBody:
    """Show the metadata of an image, or one item of it."""
    items, key = _metadata(await _image(compute, call)), call.path.get("key")
    return {"meta": {key: metadata.item(items, key)}} if key else {"metadata": items}


async def _patch(
    compute: Compute, call: Call[Any], added: Mapping[str, str], removed: Iterable[str] = ()
) -> Json:
    def pointer(key: str) -> str:
        return "/" + key.replace("~", "~0").replace("/", "~1")

    changes = [{"op": "remove", "path": pointer(key)} for key in removed]
    changes += [{"op": "add", "path": pointer(key), "value": value} for key, value in added.items()]
    return _metadata(await _image(compute, call, "PATCH", changes))


async def set_image_metadata(compute: Compute, call: Call[AllMetadata]) -> ResponseBody:
    """Add to the metadata of an image (POST), or replace it (PUT)."""
    old = _metadata(await _image(compute, call)) if call.request.method == "PUT" else {}
    return {
        "metadata": await _patch(compute, call, call.body.metadata, old.keys() - call.body.metadata)
    }


async def set_image_item(compute: Compute, call: Call[MetadataItem]) -> ResponseBody:
    """Set an item of the metadata of an image."""
    await _image(compute, call)
    await _patch(compute, call, item_of(call, call.body.meta))
    return {"meta": call.body.meta}


async def delete_image_item(compute: Compute, call: Call[None]) -> None:
    """Delete an item of the metadata of an image."""
    await get_image_metadata(compute, call)
    await _patch(compute, call, {}, [call.path["key"]])


_ONE = "images/{image_id}"
_METADATA, _ITEM = f"{_ONE}/metadata", f"{_ONE}/metadata/{{key}}"
_LISTING = NovaListing(also=(*_FILTERS, "changes-since", "minRam", "minDisk"))
ROUTES = (
    proxy("GET", "images", list_images, listing=_LISTING),
    proxy("GET", "images/detail", list_images, listing=_LISTING),
    proxy("GET", _ONE, get_image),
    proxy("DELETE", _ONE, delete_image, 204),
    without_id("images"),
    proxy("GET", _METADATA, get_image_metadata, until=38),
    proxy("POST", _METADATA, set_image_metadata, body=AllMetadata, until=38),
    proxy("PUT", _METADATA, set_image_metadata, body=AllMetadata, until=38),
    proxy("GET", _ITEM, get_image_metadata, until=38),
    proxy("PUT", _ITEM, set_image_item, body=MetadataItem, until=38),
    proxy("DELETE", _ITEM, delete_image_item, 204, until=38),
)
