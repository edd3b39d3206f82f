"""Uploads an image in parts. A later attempt sends only the parts that are missing."""

from __future__ import annotations

import hashlib
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Any, Final, TypeAlias

import trio

from atoll.client.glance import Glance
from atoll.client.session import CloudError
from atoll.console import Progress
from atoll.errors import OperatorError
from atoll.jobs.job import BROKE_OFF

FAILURES_MAX: Final = 8
"""The most consecutive failures without a successful part."""
RETRY_S: Final = 0.25  # doubles with each failure
FILE_HASH: Final = "owner_specified.openstack.sha256"
"""The property that identifies the file an image came from; openstacksdk sets it too."""

Read: TypeAlias = Callable[[int, int], Awaitable[bytes]]
"""Reads the bytes from a start offset up to a stop offset."""


async def send_parts(
    glance: Glance, image: Mapping[str, Any], size_bytes: int, checksum: str, read: Read
) -> None:
    """Upload an image's missing parts, import them, and wait until the image is active.

    On cancel, and after a CloudError: the uploaded parts are kept.
    """
    path, failures = image["self"], 0
    while True:
        try:
            status = (await glance.request("GET", path))["status"]
            if status in ("active", "deactivated"):
                return
            if status != "importing":
                upload = await glance.request("POST", f"{path}/parts", {"size": size_bytes})
                for number in upload["missing"]:
                    start = (number - 1) * upload["part_size"]
                    data = await read(start, min(size_bytes, start + upload["part_size"]))
                    headers = {"Content-Type": "application/octet-stream"}
                    await glance.send("PUT", f"{path}/parts/{number}", headers, data)
                    failures = 0
                method = {"name": "glance-direct", "checksum": checksum}
                await glance.request("POST", f"{path}/import", {"method": method})
            await glance.wait_for_import(image["id"])
        except CloudError as error:
            failures += 1
            is_refusal = 0 < error.status < 500 and not str(error).startswith(BROKE_OFF)
            if is_refusal or failures > FAILURES_MAX:
                raise
            await trio.sleep(RETRY_S * 2 ** (failures - 1))


async def upload_file(
    glance: Glance, path: Path, attributes: Mapping[str, str], bar: Progress | None = None
) -> str:
    """Upload a file as an image, unless it exists; return the image's id. See `send_parts`."""
    with path.open("rb") as file:
        digest = hashlib.file_digest(file, "sha256").hexdigest()
        if not (size_bytes := file.tell()):
            raise OperatorError(f"{path} is empty")

        async def read(start: int, stop: int) -> bytes:
            if bar is not None:
                bar.update(done=start)
            file.seek(start)
            return await trio.to_thread.run_sync(file.read, stop - start)

        fields = {**attributes, FILE_HASH: digest}
        existing = [one for one in await glance.own_images() if fields.items() <= one.items()]
        image = existing[0] if existing else await glance.request("POST", "/v2/images", fields)
        try:
            await send_parts(glance, image, size_bytes, f"sha256:{digest}", read)
        except CloudError as error:
            if error.status and (await glance.request("GET", image["self"]))["status"] == "queued":
                await glance.request("DELETE", image["self"])  # rejected: nothing to resume
            raise
    return str(image["id"])
