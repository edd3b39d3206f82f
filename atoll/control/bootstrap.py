"""Plans the control process, which runs if any service is enabled."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from atoll.config import Config, ServerSettings
from atoll.control.addresses import enabled_services, for_administrators, for_agents, listening
from atoll.control.agents import write_credentials
from atoll.errors import ConfigError
from atoll.registry import SERVICES
from atoll.roles import Bootstrap, RoleInstance
from atoll.world import World


def prepare(config: Config, data: Path, world: World) -> Bootstrap:
    """Write the agents' credentials; return the plan for one control process, or for none."""
    write_credentials(config, data, world)
    return plan(config, SERVICES)


def plan(config: Config, services: Mapping[str, tuple[int, str]]) -> Bootstrap:
    """Return the plan for the process that these services need."""
    names = enabled_services(config, services)
    if not names:
        return Bootstrap()
    more = (*for_administrators(config), *for_agents(config))
    addresses = (*listening(config, services, names), *more)
    for address in more:
        if addresses.count(address) > 1:
            raise ConfigError("control", "admin_listen", f"{address} is for something else, too")
    before = ("tls",) if config[ServerSettings].tls_certificate else ()
    control = RoleInstance("control", "control", after=before, listen=addresses, may_be_late=True)
    return Bootstrap((*(RoleInstance(name, name, may_be_late=True) for name in before), control))
