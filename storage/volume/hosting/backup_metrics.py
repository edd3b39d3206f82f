"""Keeps the gauges of the backups of `atoll volume` current."""

from __future__ import annotations

from typing import Final

from atoll.log import get_logger
from atoll.metrics import Metrics
from atoll.ticking import rest
from atoll.world import World
from storage.metrics import BACKUP_NEWEST, BACKUPS
from storage.node.node import Node
from storage.volume.hosting.rehearsals import TROUBLES

INTERVAL_S: Final = 60.0

log = get_logger()


async def count_backups(world: World, node: Node, metrics: Metrics) -> None:
    """List the backups once a minute, until cancelled. A scrape never reads the store."""
    from storage.volume.copying import Archive

    while True:
        try:
            with node.epochs.request():
                backups = await Archive(world, node.folder.root, node.store).backups.names()
        except TROUBLES as error:
            log.warning("backups cannot be counted", reason=str(error))
        else:
            metrics.gauge(BACKUPS)[()] = len(backups)
            metrics.gauge(BACKUP_NEWEST)[()] = max((one.modified_s for one in backups), default=0)
        await rest(INTERVAL_S)
