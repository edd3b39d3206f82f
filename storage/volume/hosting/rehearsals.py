"""Rehearses each backup of `atoll volume` from time to time. One node does it for all."""

from __future__ import annotations

from typing import Final

import trio

from atoll.errors import OperatorError
from atoll.failures import Failure
from atoll.log import get_logger
from atoll.world import World, wall_s
from storage.node.node import Node
from storage.volume.cluster import Cluster
from storage.volume.errors import ERRORS
from storage.volume.nbd.client import ExportError

LOOK_S_MAX: Final = 3600.0
_TROUBLES: Final = (*ERRORS, OperatorError, Failure, ExportError, ConnectionError)

log = get_logger()


async def rehearse_backups(world: World, node: Node, cluster: Cluster, interval_s: float) -> None:
    """Keep the proof of each backup younger than the interval, until cancelled."""
    while True:
        await trio.sleep(min(LOOK_S_MAX, interval_s))
        if cluster.node == min(cluster.nodes()):
            try:
                await _run_once(world, node, wall_s(world.clock) - interval_s)
            except _TROUBLES as error:
                log.warning("backups cannot be rehearsed", reason=str(error))


async def _run_once(world: World, node: Node, due_s: float) -> None:
    from storage.volume.copying import Archive

    archive = Archive(world, node.folder.root, node.store)
    for name, proven_s in (await archive.backups.proofs()).items():
        if proven_s is None or proven_s < due_s:
            try:
                await archive.rehearse(name)
            except _TROUBLES as error:
                log.error("a backup failed its rehearsal", backup=name, reason=str(error))
