"""Drives uploads of volumes to images. Agents write the data to the object store directly."""

from __future__ import annotations

from functools import partial

import trio

from atoll.bus import Bus
from atoll.failures import Failure, UnavailableError
from atoll.fairness.limiter import urgently
from atoll.log import get_logger
from atoll.sql.database import DatabaseError
from atoll.sql.transaction import SYSTEM
from image.protocol import Part
from volume import model
from volume.clients.images import Images
from volume.model import UploadRow
from volume.protocol import address_of
from volume.service import uploads
from volume.service.tables import VolumeRunner
from volume.service.transaction import Transaction

RENEWAL_S = 5.0
PART_DEADLINE_S = 60.0

log = get_logger()


async def run(tables: VolumeRunner, images: Images, bus: Bus, upload: UploadRow) -> None:
    """Complete an upload, or fail it with a reason. On cancel: `end_abandoned` fails it later."""

    async def renew() -> None:
        while True:
            await trio.sleep(RENEWAL_S)
            with urgently():
                await tables.write(SYSTEM, uploads.renew, upload["id"])

    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(renew)
            try:
                size_bytes = await tables.until(lambda tx: _packed(tx, upload["id"]))
                store = partial(_store_part, bus, upload)
                await images.write(upload["project_id"], upload["id"], size_bytes, store)
                await tables.write(SYSTEM, uploads.end, upload)
            except Failure as error:
                await _fail(tables, images, upload, str(error))
            nursery.cancel_scope.cancel()
    except* (DatabaseError, Failure) as errors:
        log.warning(
            "cannot record an upload's result; it will time out", reason=str(errors.exceptions[0])
        )


async def end_abandoned(tables: VolumeRunner, images: Images) -> None:
    """Fail the uploads whose control process has died."""
    for upload in await tables.read(SYSTEM, uploads.abandoned):
        await _fail(tables, images, upload, "The control process stopped during the upload.")


async def _fail(tables: VolumeRunner, images: Images, upload: UploadRow, reason: str) -> None:
    await images.abandon(upload["project_id"], upload["id"])
    await tables.write(SYSTEM, uploads.end, upload, reason)


def _packed(tx: Transaction, image_id: str) -> int | None:
    upload = tx.get(model.uploads, image_id, "Upload")
    if upload["problem"]:
        raise UnavailableError(upload["problem"])
    return upload["size_bytes"] or None


async def _store_part(bus: Bus, upload: UploadRow, part: Part) -> None:
    request = {"ask": "part", "image_id": upload["id"], "part": part._asdict()}
    await bus.call(address_of(upload["host"]), request, deadline_s=PART_DEADLINE_S)
