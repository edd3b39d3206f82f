"""Deletes the scratch volumes of commands that were killed."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

import trio

from atoll.log import get_logger
from storage.volume.catalog.register import Phase, Register
from storage.volume.errors import ERRORS, MissingError
from storage.volume.model import TEMPORARY_POOLS
from storage.volume.nbd.exports import Exports
from storage.volume.volumes import Volumes

LOOK_S: Final = 30.0
LOOKS: Final = 3
"""A volume goes that was unused so many times in a row."""

log = get_logger()


async def drop_scratch(volumes: Volumes, exports: Exports) -> None:
    """Do so until cancelled. A node that answers sees to those that are attached on it."""

    def is_used(register: Register) -> bool:
        others = {*volumes.cluster.nodes()} - {volumes.cluster.node}
        return any(exports.clients(one.token) or one.node in others for one in register.attachments)

    looks: dict[str, int] = {}
    while True:
        await trio.sleep(LOOK_S)
        try:
            found = [one for pool in TEMPORARY_POOLS for one in await volumes.catalog.of_pool(pool)]
            unused = [one for one in found if one.phase == Phase.READY and not is_used(one)]
            looks = {one.id: looks.get(one.id, 0) + 1 for one in unused}
            for one in unused:
                if looks[one.id] >= LOOKS:
                    await _delete(volumes, one)
        except ERRORS as error:
            log.warning("volume maintenance failed; will retry", of="scratch", reason=str(error))


async def _delete(volumes: Volumes, register: Register) -> None:
    with suppress(MissingError):
        for one in register.attachments:
            await volumes.detach(register.key, one.name)
        await volumes.delete(register.key)
