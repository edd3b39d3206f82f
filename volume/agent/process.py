"""The process of the `volume` role: one per host, unprivileged. Exports outlive it."""

from __future__ import annotations

from pathlib import Path

import trio

from atoll.cluster import read_cluster
from atoll.control.agents import host_name, open_agent_bus
from atoll.errors import RefusedError
from atoll.feature_record import LocalRecord
from atoll.roles import RoleContext
from storage.services.opening import open_store
from storage.volume.keys import DataKeys
from volume.agent.agent import Agent
from volume.bootstrap import FOLDER, exports_folder
from volume.driver.files.driver import FilesDriver
from volume.driver.interface import Driver
from volume.driver.store import StoreDriver
from volume.preflight import check_programs
from volume.settings import VolumeSettings


async def main(context: RoleContext) -> None:
    """Run an agent for each of this host's drivers. Exports stay open when it exits.

    Raises:
        RefusedError: the data folder holds no cloud, or QEMU's tools are missing.
    """
    config, data, world = context.config, context.data.absolute(), context.world
    cluster, settings = read_cluster(world.disk, data), config[VolumeSettings]
    if cluster is None:
        raise RefusedError(f"{data}: there is no cloud here")
    if problem := check_programs():
        raise RefusedError(problem)
    folder = data / FOLDER
    world.disk.make_folder(folder)
    disks = Path(settings.folder or folder).absolute()
    drivers: tuple[Driver, ...] = (
        StoreDriver(data, world),
        FilesDriver(disks, exports_folder(data), world, settings.file_format),
    )
    async with (
        open_agent_bus("volume", config, data, world) as bus,
        open_store(world, data, config) as store,
        trio.open_nursery() as nursery,
    ):
        agents = {
            driver.name: Agent(
                cluster.cluster_id,
                host_name(config),
                driver,
                bus,
                world.disk,
                folder / f"{driver.name}.epoch",
                store=store,
                world=world,
                zone=settings.zone,
                is_default=driver.name == settings.drivers[0],
                features=LocalRecord(world, data),
                keys=DataKeys.of_node(world, data),
            )
            for driver in drivers
            if driver.name in settings.drivers
        }
        context.status = lambda: {name: agent.status() for name, agent in agents.items()}
        for agent in agents.values():
            nursery.start_soon(agent.run)
        context.ready()
        await context.stopping.wait()
        nursery.cancel_scope.cancel()
