"""Has back ends store the image files that they pack; no byte passes this process."""

from __future__ import annotations

from functools import partial

import trio

from atoll.bus import Bus
from atoll.failures import Failure, UnavailableError
from atoll.json_types import Json
from atoll.log import get_logger
from atoll.sql.database import DatabaseError
from atoll.sql.transaction import SYSTEM
from image.stores.object_store import Part
from volume.clients.images import Images
from volume.model import uploads
from volume.protocol import address_of
from volume.service import uploads as uploading
from volume.service.tables import Tables
from volume.service.transaction import Transaction

RENEWAL_S = 5.0
PART_DEADLINE_S = 60.0

log = get_logger()


async def carry(tables: Tables, images: Images, bus: Bus, upload: Json) -> None:
    """Finish an upload, or fail it with the reason. On cancel: `end_abandoned` ends it."""

    async def renew() -> None:
        while True:
            await trio.sleep(RENEWAL_S)
            await tables.write(SYSTEM, uploading.renew, upload["id"])

    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(renew)
            try:
                size_bytes = await tables.until(lambda tx: _packed(tx, upload["id"]))
                store = partial(_store_part, bus, upload)
                await images.write(upload["project_id"], upload["id"], size_bytes, store)
                await tables.write(SYSTEM, uploading.end, upload)
            except Failure as error:
                await _fail(tables, images, upload, str(error))
            nursery.cancel_scope.cancel()
    except* (DatabaseError, Failure) as errors:
        log.warning("an upload is left to its deadline", reason=str(errors.exceptions[0]))


async def end_abandoned(tables: Tables, images: Images) -> None:
    """Fail the uploads whose control process is dead."""
    for upload in await tables.read(SYSTEM, uploading.abandoned):
        await _fail(tables, images, upload, "The control process was ended meanwhile.")


async def _fail(tables: Tables, images: Images, upload: Json, reason: str) -> None:
    await images.abandon(upload["project_id"], upload["id"])
    await tables.write(SYSTEM, uploading.end, upload, reason)


def _packed(tx: Transaction, image_id: str) -> int | None:
    upload = tx.get(uploads, image_id, "Upload")
    if upload["problem"]:
        raise UnavailableError(upload["problem"])
    return upload["size_bytes"] or None


async def _store_part(bus: Bus, upload: Json, part: Part) -> None:
    question = {"ask": "part", "image_id": upload["id"], "part": part._asdict()}
    await bus.call(address_of(upload["host"]), question, deadline_s=PART_DEADLINE_S)
