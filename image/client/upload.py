"""Sends an image in parts. After a break, today or tomorrow, only the missing ones are sent."""

from __future__ import annotations

import hashlib
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Any, Final, TypeAlias

import trio

from atoll.client.session import CloudError
from atoll.errors import OperatorError
from atoll.jobs.job import BROKE_OFF
from image.client.glance import Glance

FAILURES_MAX: Final = 8
"""In a row, without a part getting through."""
RETRY_S: Final = 0.25  # doubles with each failure
FILE_HASH: Final = "owner_specified.openstack.sha256"
"""The property by which an image is known to be of a file. openstacksdk uses it so, too."""

Read: TypeAlias = Callable[[int, int], Awaitable[bytes]]
"""Returns the bytes from a start up to a stop."""


async def send_parts(
    glance: Glance, image: Mapping[str, Any], size_bytes: int, checksum: str, read: Read
) -> None:
    """Bring an image the bytes that it lacks, and wait until it is active.

    On cancel, and after a CloudError: the parts that have arrived stay.
    """
    path, failures = image["self"], 0
    while True:
        try:
            status = (await glance.ask("GET", path))["status"]
            if status in ("active", "deactivated"):
                return
            if status != "importing":
                upload = await glance.ask("POST", f"{path}/parts", {"size": size_bytes})
                for number in upload["missing"]:
                    start = (number - 1) * upload["part_size"]
                    data = await read(start, min(size_bytes, start + upload["part_size"]))
                    headers = {"Content-Type": "application/octet-stream"}
                    await glance.send("PUT", f"{path}/parts/{number}", headers, data)
                    failures = 0
                method = {"name": "glance-direct", "checksum": checksum}
                await glance.ask("POST", f"{path}/import", {"method": method})
            await glance.wait_for_import(image["id"])
        except CloudError as error:
            failures += 1
            is_refusal = 0 < error.status < 500 and not str(error).startswith(BROKE_OFF)
            if is_refusal or failures > FAILURES_MAX:
                raise
            await trio.sleep(RETRY_S * 2 ** (failures - 1))


async def upload_file(glance: Glance, path: Path, attributes: Mapping[str, str]) -> str:
    """Have a file as an image of some name, unless it is one; return its id. See `send_parts`."""
    with path.open("rb") as file:
        digest = hashlib.file_digest(file, "sha256").hexdigest()
        if not (size_bytes := file.tell()):
            raise OperatorError(f"{path} is empty")

        async def read(start: int, stop: int) -> bytes:
            file.seek(start)
            return await trio.to_thread.run_sync(file.read, stop - start)

        wanted = {**attributes, FILE_HASH: digest}
        begun = [one for one in await glance.own_images() if wanted.items() <= one.items()]
        image = begun[0] if begun else await glance.ask("POST", "/v2/images", wanted)
        try:
            await send_parts(glance, image, size_bytes, f"sha256:{digest}", read)
        except CloudError as error:
            if error.status and (await glance.ask("GET", image["self"]))["status"] == "queued":
                await glance.ask("DELETE", image["self"])  # it was refused: nothing to go on with
            raise
    return str(image["id"])
