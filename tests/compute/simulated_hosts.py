"""A registry for `atoll up`: all services, two simulated hosts, and no packets."""

from contextlib import AsyncExitStack

import trio

from atoll import registry
from atoll.cluster import read_cluster
from atoll.control.agents import open_agent_bus
from atoll.registry import *  # noqa: F403
from atoll.roles import Bootstrap, RoleContext, RoleInstance

HOSTS = ("one", "two")
ROLES = {**registry.ROLES, "compute": f"{__name__}:main"}
BOOTSTRAP = (
    *(one for one in registry.BOOTSTRAP if not one.startswith(("net.", "volume.", "compute."))),
    f"{__name__}:prepare",
)


def prepare(*_arguments: object) -> Bootstrap:
    return Bootstrap((RoleInstance("compute", "compute"),))


async def main(context: RoleContext) -> None:
    from nova import no_tap

    from compute.agent.agent import Agent
    from compute.agent.door import Door
    from compute.agent.following import Following
    from compute.driver.simulated import SimulatedDriver
    from volume.agent.agent import Agent as VolumeAgent
    from volume.driver.simulated import SimulatedDriver as SimulatedDisks

    data, world, disks = context.data, context.world, SimulatedDisks()
    cloud = read_cluster(world.disk, data).cluster_id
    async with AsyncExitStack() as stack:
        agents = []
        for name in HOSTS:
            config = context.config.replace("the test", {"bus.host": name})
            bus = await stack.enter_async_context(open_agent_bus("compute", config, data, world))
            guests = SimulatedDriver(vcpus=64, memory_mib=262_144, boot_s=0.05, answer_s=0.02)
            following = Following(cloud, bus, world.disk, data / f"guests-{name}")
            door = Door(world, str(data / f"door-{name}"))
            agents.append(Agent(cloud, name, guests, no_tap, following, bus, door))
            bus = await stack.enter_async_context(open_agent_bus("volume", config, data, world))
            memory = data / f"disks-{name}"
            agents.append(
                VolumeAgent(cloud, name, disks.on_another_host(), bus, world.disk, memory)
            )
        async with trio.open_nursery() as nursery:
            for agent in agents:
                nursery.start_soon(agent.run)
            context.ready()
            await context.stopping.wait()
            nursery.cancel_scope.cancel()
