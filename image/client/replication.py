"""Replicates an image to another cloud under the same id, sending only the differences."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, TypeAlias

from atoll.client.glance import Glance
from atoll.client.image_upload import send_parts
from atoll.client.session import CloudError
from image.service.attributes import settable_of

Image: TypeAlias = Mapping[str, Any]


async def replicate(source: Glance, target: Glance, image: Image, copy: Image | None) -> str:
    """Bring the target's copy of an image up to date; return "copied", "changed" or "current".

    After a cancellation or a CloudError, the next call resumes.
    """
    path, outcome = image["self"], "current"

    async def read(start: int, stop: int) -> bytes:
        headers = {"Range": f"bytes={start}-{stop - 1}"}
        return (await source.send("GET", image["file"], headers)).body

    copy = copy or await target.request("POST", "/v2/images", _attributes(image))
    if copy["checksum"] is None:
        if image["size"]:
            checksum = f"{image['os_hash_algo']}:{image['os_hash_value']}"
            await send_parts(target, copy, image["size"], checksum, read)
        else:
            await target.send("PUT", copy["file"], {"Content-Type": "application/octet-stream"})
        copy, outcome = await target.request("GET", path), "copied"
    hashed = "os_hash_value" if copy["os_hash_algo"] == image["os_hash_algo"] else "checksum"
    if copy[hashed] != image[hashed]:
        raise CloudError("the target has different data under the same image id", 409)
    if changes := _difference(_attributes(copy), _attributes(image)):
        await target.request("PATCH", path, changes)
    if is_switched := copy["status"] != image["status"]:
        action = "reactivate" if image["status"] == "active" else "deactivate"
        await target.request("POST", f"{path}/actions/{action}")
    return "changed" if outcome == "current" and (changes or is_switched) else outcome


def _attributes(image: Image) -> Image:
    return {name: value for name, value in settable_of(image).items() if name != "owner"}


def _difference(old: Image, new: Image) -> list[dict[str, Any]]:
    """Return a JSON patch. It omits the formats, which the target detects from the data."""
    changes = []
    for name in sorted((old.keys() | new.keys()) - {"disk_format", "container_format"}):
        path = "/" + name.replace("~", "~0").replace("/", "~1")
        if name not in new:
            changes.append({"op": "remove", "path": path})
        elif old.get(name) != new[name]:
            changes.append({"op": "add", "path": path, "value": new[name]})
    return changes
