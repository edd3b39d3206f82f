"""Plans the control process, which runs if any service is enabled, or else the forwarder."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from atoll.config import Config, ServerSettings
from atoll.control.addresses import (
    enabled_services,
    for_administrators,
    for_agents,
    listening,
    store_addresses,
    uses_own_node,
)
from atoll.control.agents import write_credentials
from atoll.control.location import Node, bus_address, has_home, read_node
from atoll.errors import ConfigError
from atoll.registry import SERVICES
from atoll.roles import Bootstrap, RoleInstance
from atoll.world import World
from atoll.world.own_address import overlap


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
    clients, problems = listening(config, services, names), []
    is_optional = role == "forwarder" and not uses_own_node(config)
    if is_optional and any(overlap(clients[0], one) for one in store_addresses(config)):
        problems = [f"This node forwards no clients to the services: its store uses {clients[0]}"]
        clients = ("127.0.0.1:0",)
    admin = for_administrators(config)
    _check_distinct(
        config, {"control.listen": clients, "control.admin_listen": admin, "bus.listen": bus}
    )
    addresses = (*clients, *admin, *bus)
    before = ("tls",) if config[ServerSettings].tls_certificate else ()
    control = RoleInstance(
        role, role, after=before, listen=addresses, may_be_late=True, is_missed=role == "control"
    )
    instances = (*(RoleInstance(name, name, may_be_late=True) for name in before), control)
    return Bootstrap(instances, problems=tuple(problems))


def _check_distinct(config: Config, settings: Mapping[str, tuple[str, ...]]) -> None:
    """Refuse an address with two uses: with SO_REUSEPORT, requests would reach either server."""
    users = {one: "the object store" for one in store_addresses(config) if not one.endswith(":0")}
    for setting, addresses in settings.items():
        for address in addresses:
            # The supervisor reserves one socket per spelling, even with port 0.
            taken = (one for one in users if one == address or overlap(one, address))
            if user := users.get(next(taken, "")):
                section, _, name = setting.partition(".")
                remedy = f"choose another address with --set {setting}=HOST:PORT"
                raise ConfigError(section, name, f"{address} is also used by {user}; {remedy}")
            users[address] = setting
