"""Puts together what the process runs once the cluster has volumes."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from functools import partial
from typing import Final

import trio

from atoll.config import DeviceSettings, MetricsSettings, ProcessSettings
from atoll.crypto.node_tls import NodesSettings
from atoll.large_pages import extend_heap
from atoll.log import get_logger
from atoll.metrics import Metrics
from atoll.metrics.location import metrics_folder
from atoll.roles import RoleContext
from atoll.status import MEASURES
from atoll.supervisor.answer import Answer
from atoll.world import World
from atoll.world.direct import DirectDisk
from atoll.world.write_steps import WRITE_STEPS
from storage.metrics import VOLUME_CLIENTS, VOLUME_SEGMENTS, VOLUMES_OPEN, VOLUMES_SHORT
from storage.model.features import VOLUME_RESERVATIONS
from storage.node.addresses import former_addresses
from storage.node.measures import latency_measures
from storage.node.node import Node, open_node
from storage.node.peers import VOLUME_PORT
from storage.settings import StorageSettings
from storage.volume.errors import VolumeError
from storage.volume.hosting import operations
from storage.volume.hosting.activity import publish_activity
from storage.volume.hosting.address import reachable
from storage.volume.hosting.backup_metrics import count_backups
from storage.volume.hosting.doors import Doors
from storage.volume.hosting.failover_port import FailoverPort
from storage.volume.hosting.held_space import publish_held_space
from storage.volume.hosting.links import Links
from storage.volume.hosting.membership import adopt_address, finish_move
from storage.volume.hosting.node_cluster import NodeCluster
from storage.volume.hosting.rehearsals import rehearse_backups
from storage.volume.hosting.scratch import drop_scratch
from storage.volume.hosting.tcp import listen
from storage.volume.keys import DataKeys
from storage.volume.maintenance import Upkeep
from storage.volume.nbd.exports import Exports
from storage.volume.remote.revocation import Revocations
from storage.volume.segments.layout import Layout
from storage.volume.top import Json
from storage.volume.volumes import Volumes

CLOSE_S_MAX: Final = 3.0

log = get_logger()

Answering = Callable[[str], Awaitable[Answer]]


async def serve(context: RoleContext, task_status: trio.TaskStatus[Answering]) -> None:
    """Serve volumes until the process is to stop; start with what answers questions."""
    world, config, data = context.world, context.config, context.data.absolute()
    settings, metrics = config[StorageSettings], context.metrics
    if config[ProcessSettings].large_pages:
        extend_heap()  # a direct write from large pages is one transfer, not 256 for each MiB
    if config[DeviceSettings].direct_writes:
        world = replace(world, disk=DirectDisk())
    async with open_node(world, data, config) as node, trio.open_nursery() as nursery:
        world.disk.make_folder(node.folder.volumes)
        links = Links(world, node, config[NodesSettings])
        cluster = NodeCluster(world, node, links)
        reserve_bytes = config[DeviceSettings].reserve_size_bytes
        volumes = Volumes(world, cluster, nursery, Layout(), reserve_bytes)
        volumes.copies.budget.size_bytes = settings.volume_memory_bytes
        volumes.accounting.is_active = partial(node.store.features.is_active, VOLUME_RESERVATIONS)
        volumes.cleaner.piece_bytes_max = WRITE_STEPS.piece_bytes_max
        node.store.payloads.intakes.piece_bytes_max = WRITE_STEPS.piece_bytes_max
        volumes.features = node.store.features
        volumes.readers.keys = DataKeys.of_node(world, data)
        volumes.readers.keys.is_default = settings.volume_encryption
        await adopt_address(world, node, volumes.catalog)
        exports, is_ready = Exports(volumes), trio.Event()
        exports.former_addresses = former_addresses(world.disk, node.folder)
        upkeep = Upkeep(volumes, repair_delay_s=settings.handoff_delay_s)
        busiest: list[Json] = []
        context.status = partial(_status, busiest, metrics, node, volumes, exports, upkeep)
        context.status_pause = node.follower.shorten
        host, port = node.identity.address.rpartition(":")[0], 0
        address = settings.volume_host or host or "127.0.0.1", settings.volume_port
        failover = FailoverPort(node, address[0], settings, volumes, exports, nursery)
        if host:
            memory = node.folder.volumes / "port"
            listener, port = await listen(world, host, settings.volume_peer_port, memory)
            nursery.start_soon(links.run, listener, cluster.methods, volumes.copies.channels)

        async def answer(question: str) -> Answer:
            if question == VOLUME_PORT:
                return {"port": port}
            await is_ready.wait()
            return await operations.answer(volumes, exports, doors, question)

        async def start_duties() -> None:
            await nursery.start(_finish_move, world, node, volumes, exports)
            await links.meet_all()
            is_ready.set()
            nursery.start_soon(failover.run)
            nursery.start_soon(upkeep.run)
            nursery.start_soon(Revocations(volumes).run)
            nursery.start_soon(publish_held_space, node, volumes)
            nursery.start_soon(drop_scratch, volumes, exports)
            if config[MetricsSettings].enabled:
                nursery.start_soon(count_backups, world, node, metrics)
                folder, name = metrics_folder(config, data), context.name
                nursery.start_soon(publish_activity, volumes, exports, folder, name, busiest)
            if interval_s := settings.volume_rehearsal_interval_s:
                nursery.start_soon(rehearse_backups, world, node, cluster, interval_s, metrics)

        with reachable(node.folder.volume_socket) as socket:
            doors = Doors(world, node.folder, socket, address, exports, nursery, failover)
            try:
                await doors.open()
            except VolumeError as error:
                log.error("cannot serve volumes over TCP", reason=str(error))
            task_status.started(answer)
            nursery.start_soon(start_duties)  # a node that has moved may wait long for the others
            await context.stopping.wait()
            with trio.move_on_after(min(CLOSE_S_MAX, context.stop_deadline_s / 2)):
                await volumes.owner.close()
            nursery.cancel_scope.cancel()


async def _finish_move(
    world: World, node: Node, volumes: Volumes, exports: Exports, task_status: trio.TaskStatus[None]
) -> None:
    await finish_move(world, node, volumes.catalog, task_status)
    exports.former_addresses = set()


def _status(
    busiest: list[Json],
    metrics: Metrics,
    node: Node,
    volumes: Volumes,
    exports: Exports,
    upkeep: Upkeep,
) -> Mapping[str, object]:
    """Set the gauges of volumes, and return the facts for `atoll status`."""
    metrics.gauge(VOLUMES_OPEN)[()] = len(volumes.owner.open)
    metrics.gauge(VOLUME_CLIENTS)[()] = exports.clients()
    metrics.gauge(VOLUMES_SHORT)[()] = len(upkeep.short)
    metrics.gauge(VOLUME_SEGMENTS).set_all(
        {(str(device),): count for device, count in upkeep.held.items()}
    )
    return {
        "rings": node.epochs.oldest,
        MEASURES: {"volumes": list(busiest), **latency_measures(node)},
        "open": len(volumes.owner.open),
        "clients": exports.clients(),
        "open_segments": {str(device): count for device, count in upkeep.held.items()},
        "volumes_short": len(upkeep.short),
    }
