"""The cache API, which acts on the cache of the host that serves the request."""

from __future__ import annotations

from typing import Final

from atoll.failures import InvalidError
from atoll.sql.transaction import SYSTEM
from atoll.times import parse_time
from atoll.web import Call, ResponseBody, Route
from image.api.calls import own_image
from image.facade import Images
from image.service import cache, locations
from image.service.images import ACTIVE
from image.service.locations import State

_QUEUED: Final = (State.WANTED, State.WRITING)
_TARGETS: Final = {"": (*_QUEUED, State.READY), "queue": _QUEUED, "cache": (State.READY,)}


async def list_cache(images: Images, _call: Call[None]) -> ResponseBody:
    """List the cached and the queued images."""
    entries = await images.read(SYSTEM, locations.of_cache, images.data.host)
    cached = [
        {
            **{name: one[name] for name in ("image_id", "size", "hits")},
            "last_accessed": parse_time(one["touched_at"]),
            "last_modified": parse_time(one["created_at"]),
        }
        for one in entries
        if one["state"] == State.READY
    ]
    return {
        "cached_images": cached,
        "queued_images": [one["image_id"] for one in entries if one["state"] in _QUEUED],
        "host": images.data.host,
        "size_max": images.settings.cache_bytes_max,
    }


async def queue_image(images: Images, call: Call[None]) -> None:
    """Fetch an image into the cache."""
    image = await own_image(images, call)
    if image["status"] != ACTIVE:
        raise InvalidError("Only an active image can be cached.")
    if not await images.cache.enqueue(image):
        raise InvalidError("The image is larger than the cache; see image.cache_bytes_max.")


async def evict_image(images: Images, call: Call[None]) -> None:
    """Remove an image from the cache, or from its queue."""
    await images.cache.evict((await own_image(images, call))["id"])


async def clear_cache(images: Images, call: Call[None]) -> None:
    """Empty the cache, its queue, or both."""
    states = _TARGETS.get(call.request.headers.get("x-image-cache-clear-target", ""))
    if states is None:
        raise InvalidError("X-Image-Cache-Clear-Target must be cache, queue, or empty for both.")
    await images.write(SYSTEM, cache.clear, images.data.host, *states)
    await images.data.remove()


async def clean_cache(images: Images, _call: Call[None]) -> ResponseBody:
    """Delete the leftovers of interrupted transfers."""
    return await images.data.clean()


async def prune_cache(images: Images, _call: Call[None]) -> ResponseBody:
    """Remove the least recently used images until the cache is within its limit."""
    limit = images.settings.cache_bytes_max
    gone = await images.write(SYSTEM, cache.prune, images.data.host, limit)
    await images.data.remove()
    return {"total_files_pruned": len(gone), "total_bytes_pruned": sum(e["size"] for e in gone)}


_MANAGE: Final = "image:manage_cache"
ROUTES = (
    Route("GET", "/v2/cache", list_cache, _MANAGE),
    Route("DELETE", "/v2/cache", clear_cache, _MANAGE, status=204),
    Route("POST", "/v2/cache/clean", clean_cache, _MANAGE),
    Route("POST", "/v2/cache/prune", prune_cache, _MANAGE),
    Route("PUT", "/v2/cache/{image_id}", queue_image, _MANAGE, status=202),
    Route("DELETE", "/v2/cache/{image_id}", evict_image, _MANAGE, status=204),
)
