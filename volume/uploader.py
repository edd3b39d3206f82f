"""Carries the image files that back ends pack to the service of images."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import aclosing

import trio

from atoll.bus import Bus
from atoll.failures import Failure, UnavailableError
from atoll.log import get_logger
from atoll.sql.database import DatabaseError
from volume.images import Images
from volume.model import uploads
from volume.pieces import PIECE_SIZE_BYTES, unpack
from volume.service import uploading
from volume.service.work import ITSELF, Ref, Work
from volume.tables import Tables
from volume.wanted import address_of

RENEWAL_S = 5.0
READ_DEADLINE_S = 20.0

log = get_logger()


async def carry(tables: Tables, images: Images, bus: Bus, upload: Ref) -> None:
    """Finish an upload, or fail it with the reason. On cancel: `end_abandoned` ends it."""

    async def renew() -> None:
        while True:
            await trio.sleep(RENEWAL_S)
            await tables.write(ITSELF, uploading.renew, upload["id"])

    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(renew)
            try:
                size_bytes = await tables.until(lambda work: _packed(work, upload["id"]))
                async with aclosing(_pieces(bus, upload, size_bytes)) as pieces:
                    await images.write(upload["project_id"], upload["id"], pieces)
                await tables.write(ITSELF, uploading.end, upload)
            except Failure as error:
                await _fail(tables, images, upload, str(error))
            nursery.cancel_scope.cancel()
    except* (DatabaseError, Failure) as errors:
        log.warning("an upload is left to its deadline", reason=str(errors.exceptions[0]))


async def end_abandoned(tables: Tables, images: Images) -> None:
    """Fail the uploads whose control process is dead."""
    for upload in await tables.read(ITSELF, uploading.abandoned):
        await _fail(tables, images, upload, "The control process was ended meanwhile.")


async def _fail(tables: Tables, images: Images, upload: Ref, reason: str) -> None:
    await images.abandon(upload["project_id"], upload["id"])
    await tables.write(ITSELF, uploading.end, upload, reason)


def _packed(work: Work, image_id: str) -> int | None:
    upload = work.get(uploads, image_id, "Upload")
    if upload["problem"]:
        raise UnavailableError(upload["problem"])
    return upload["size_bytes"] or None


async def _pieces(bus: Bus, upload: Ref, size_bytes: int) -> AsyncGenerator[bytes, None]:
    address = address_of(upload["host"])
    for start in range(0, size_bytes, PIECE_SIZE_BYTES):
        stop = min(start + PIECE_SIZE_BYTES, size_bytes)
        question = {"ask": "piece", "image_id": upload["id"], "start": start, "stop": stop}
        yield unpack(await bus.call(address, question, deadline_s=READ_DEADLINE_S))
