"""Plans the control process, which runs if any service is enabled, or else the forwarder."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from atoll.config import Config, ServerSettings
from atoll.control.addresses import enabled_services, for_administrators, for_agents, listening
from atoll.control.agents import write_credentials
from atoll.control.location import Node, bus_address, has_home, read_node
from atoll.errors import ConfigError
from atoll.registry import SERVICES
from atoll.roles import Bootstrap, RoleInstance
from atoll.world import World


def prepare(config: Config, data: Path, world: World) -> Bootstrap:
    """Write the agents' credentials; return the plan for one control process, or for none."""
    write_credentials(config, data, world)
    return plan(config, SERVICES, read_node(world.disk, data))


def plan(
    config: Config, services: Mapping[str, tuple[int, str]], node: Node | None = None
) -> Bootstrap:
    """Return the plan for the process that these services need; `node` is set in a cluster."""
    names, role = enabled_services(config, services), "control"
    bus = (bus_address(config, node),) if node and names else for_agents(config)
    if not names:
        if not (node and has_home(config)):
            return Bootstrap()
        names, role = tuple(services), "forwarder"
    more = (*for_administrators(config), *bus)
    addresses = (*listening(config, services, names), *more)
    for address in more:
        if addresses.count(address) > 1:
            raise ConfigError("control", "admin_listen", f"{address} is for something else, too")
    before = ("tls",) if config[ServerSettings].tls_certificate else ()
    control = RoleInstance(
        role, role, after=before, listen=addresses, may_be_late=True, is_missed=role == "control"
    )
    return Bootstrap((*(RoleInstance(name, name, may_be_late=True) for name in before), control))
