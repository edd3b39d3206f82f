"""A registry for `atoll up`: all services, two simulated hosts, and no packets."""

import json
import os
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import trio

from atoll import registry
from atoll.registry import *  # noqa: F403

HOSTS = tuple(os.environ.get("SIMULATED_HOSTS", "one two").split())
ROLES = {**registry.ROLES, "control": f"{__name__}:main"}
BOOTSTRAP = tuple(
    one for one in registry.BOOTSTRAP if not one.startswith(("net.", "volume.", "compute."))
)


@contextmanager
def simulated_cloud(data: Path, *flags: str) -> Iterator[Any]:
    """Have such a cloud running."""
    from tests.cloud.running_cloud import RunningCloud
    from tests.compute.real_cloud import FLAGS

    cloud = RunningCloud(data)
    try:
        cloud.start(*FLAGS, *flags, "--registry", __name__)
        yield cloud
    finally:
        cloud.end()


async def main(context: Any) -> None:
    """Be the control process, with the hosts inside."""
    from compute import declaration

    declaration.SERVICE = replace(
        declaration.SERVICE, open=partial(with_hosts, declaration.SERVICE.open)
    )
    await registry.load(registry.ROLES["control"])(context)


@asynccontextmanager
async def with_hosts(open_compute: Any, context: Any) -> AsyncIterator[Any]:
    from compute.agent.agent import Agent
    from compute.agent.listener import HostListener
    from compute.agent.sync import DesiredState
    from tests.compute.capable_host import Host
    from tests.compute.nova import no_tap
    from tests.volume.simulated_driver import SimulatedDriver as SimulatedDisks
    from volume.agent.agent import Agent as VolumeAgent

    data, world, bus, disks = context.data, context.world, context.bus, SimulatedDisks()
    if (stored := data / "simulated-disks.json").exists():  # in a released version's folder
        for disk_id, size_bytes in json.loads(stored.read_text()).items():
            await disks.create(disk_id, size_bytes)
    async with open_compute(context) as compute, trio.open_nursery() as nursery:
        for name in HOSTS:
            guests = Host(vcpus=64, memory_mib=262_144)
            following = DesiredState(compute.cloud, bus, world.disk, data / f"guests-{name}")
            door = HostListener(world, str(data / f"door-{name}"))
            nursery.start_soon(Agent(compute.cloud, name, guests, no_tap, following, bus, door).run)
            keeps = disks.on_another_host(), bus, world.disk, data / f"disks-{name}"
            nursery.start_soon(VolumeAgent(compute.cloud, name, *keeps, store=context.store).run)
        yield compute
        nursery.cancel_scope.cancel()
