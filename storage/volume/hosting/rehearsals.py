"""Rehearses each backup of `atoll volume` from time to time. One node does it for all."""

from __future__ import annotations

from typing import Final

import trio

from atoll.errors import OperatorError
from atoll.failures import Failure
from atoll.log import get_logger
from atoll.metrics import Metrics
from atoll.world import World, wall_s
from storage.metrics import REHEARSALS_FAILED
from storage.node.node import Node
from storage.volume.cluster import Cluster
from storage.volume.errors import ERRORS
from storage.volume.nbd.client import ExportError

LOOK_S_MAX: Final = 3600.0
TROUBLES: Final = (*ERRORS, OperatorError, Failure, ExportError, ConnectionError)

log = get_logger()


async def rehearse_backups(
    world: World, node: Node, cluster: Cluster, interval_s: float, metrics: Metrics
) -> None:
    """Keep the proof of each backup younger than the interval, until cancelled."""
    failed = metrics.gauge(REHEARSALS_FAILED)
    while True:
        await trio.sleep(min(LOOK_S_MAX, interval_s))
        if cluster.node == min(cluster.nodes()):
            try:
                failed[()] = await _run_once(world, node, wall_s(world.clock) - interval_s)
            except TROUBLES as error:
                log.warning("backups cannot be rehearsed", reason=str(error))
        else:
            failed[()] = 0


async def _run_once(world: World, node: Node, due_s: float) -> int:
    """Rehearse the backups that are due; return how many failed."""
    from storage.volume.copying import Archive

    archive = Archive(world, node.folder.root, node.store)
    failed = 0
    for name, proven_s in (await archive.backups.proofs()).items():
        if proven_s is None or proven_s < due_s:
            try:
                await archive.rehearse(name)
            except TROUBLES as error:
                log.error("a backup failed its rehearsal", backup=name, reason=str(error))
                failed += 1
    return failed
