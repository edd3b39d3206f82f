"""Passes the reservations of volumes to this node's disk processes, which admit objects."""

from __future__ import annotations

from collections import Counter
from itertools import chain
from typing import Final

from atoll.log import get_logger
from atoll.ticking import rest
from atoll.world import DiskError
from storage.device.held_space import write_held
from storage.node.node import Node
from storage.volume.errors import ERRORS
from storage.volume.volumes import Volumes

INTERVAL_S: Final = 1.0

log = get_logger()


async def publish_held_space(node: Node, volumes: Volumes) -> None:
    """Keep each device's share of the held space current, until cancelled."""
    world, cluster, published = volumes.world, volumes.cluster, None
    while True:
        await rest(INTERVAL_S)
        if (reservations := volumes.accounting.current) is None:
            continue
        total_bytes = reservations.held_bytes
        inputs = total_bytes and (
            total_bytes,
            node.epochs.current,
            {*cluster.nodes(), *cluster.folders()},
        )
        if inputs != published:
            try:
                shares = await _shares(node, volumes, total_bytes) if total_bytes else {}
                await world.threads.run(write_held, world.disk, node.folder.volumes, shares)
                published = inputs
            except (*ERRORS, DiskError) as error:
                log.warning("cannot publish reserved space; will retry", reason=str(error))


async def _shares(node: Node, volumes: Volumes, total_bytes: int) -> dict[int, int]:
    """Return what the file system of each local device receives if all held space is written."""
    ranges = node.placement.voters_of_objects(0)
    counts = Counter(chain.from_iterable(ranges))
    sharers = Counter(room.file_system for room in await volumes.copies.rooms())
    shares = {}
    for number, files in list(volumes.copies.devices().items()):
        if number in counts and not files.work.is_hanging:
            name = await files.work.read(volumes.cluster.file_system, number)
            shares[number] = total_bytes * counts[number] * max(1, sharers[name]) // len(ranges)
    return shares
