"""Plans the control process, which runs if any service is enabled, or else the forwarder."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

from atoll.bus.settings import BusSettings
from atoll.config import Config, ServerSettings, SupervisorSettings
from atoll.config.database import DatabaseSettings
from atoll.control.addresses import (
    enabled_services,
    for_administrators,
    for_agents,
    listening,
    store_addresses,
    uses_own_node,
)
from atoll.control.agents import write_credentials
from atoll.control.location import Node, bus_address, has_home, listening_address, read_node
from atoll.errors import ConfigError
from atoll.registry import SERVICES
from atoll.roles import Bootstrap, RoleInstance
from atoll.world import World
from atoll.world.own_address import main_addresses, resolve


def prepare(config: Config, data: Path, world: World) -> Bootstrap:
    """Write the agents' credentials; return the plan for one control process, or for none."""
    write_credentials(config, data, world)
    return plan(config, SERVICES, read_node(world.disk, data))


def plan(
    config: Config, services: Mapping[str, tuple[int, str]], node: Node | None = None
) -> Bootstrap:
    """Return the plan for the process that these services need; `node` is set in a cluster."""
    users = {node.address: "traffic between nodes"} if node else {}
    _claim(users, "server.listen", [at for at in store_addresses(config) if not at.endswith(":0")])
    names, role = enabled_services(config, services), "control"
    bus = (bus_address(config, node),) if node and names else for_agents(config)
    if node and bus and bus[0].rpartition(":")[0] == node.address.rpartition(":")[0]:
        bus = (listening_address(config, bus[0]),)
    if not names:
        if not (node and has_home(config)):
            return Bootstrap()
        names, role = tuple(services), "forwarder"
    clients, problems = listening(config, services, names), []
    is_optional = role == "forwarder" and not uses_own_node(config)
    if is_optional and _user_of(users, clients[0]):
        problems = [f"This node forwards no clients to the services: its store uses {clients[0]}"]
        clients = ("127.0.0.1:0",)
    admin = for_administrators(config)
    _claim(users, "control.listen", clients)
    _claim(users, "control.admin_listen", admin)
    _claim(users, "bus.listen", bus)
    addresses = (*clients, *admin, *bus)
    before = ("tls",) if config[ServerSettings].tls_certificate else ()
    control = RoleInstance(
        role,
        role,
        after=before,
        listen=addresses,
        may_be_late=True,
        is_missed=role == "control",
        may_sleep=config[SupervisorSettings].save_memory and not (node or _is_shared(config)),
    )
    instances = (*(RoleInstance(name, name, may_be_late=True) for name in before), control)
    return Bootstrap(instances, problems=tuple(problems))


def _is_shared(config: Config) -> bool:
    """Return whether work can reach the services by a way that would not wake them."""
    has_server = config[DatabaseSettings].url or config[BusSettings].url
    return bool(has_server or config[ServerSettings].nodes)


def _claim(users: dict[str, str], setting: str, addresses: Sequence[str]) -> None:
    """Record the user of addresses. With SO_REUSEPORT, the kernel would accept a second one."""
    for address in addresses:
        if user := _user_of(users, address):
            section, _, name = setting.partition(".")
            flag = "--listen " if section == "server" else f"--set {setting}="
            remedy = f"choose another address with {flag}HOST:PORT"
            raise ConfigError(section, name, f"{address} is also used for {user}; {remedy}")
        users[address] = setting


def _user_of(users: Mapping[str, str], address: str) -> str:
    return next((user for taken, user in users.items() if _overlap(taken, address)), "")


def _overlap(first: str, second: str) -> bool:
    """Return whether the server at one address would get clients of the other."""
    (host, port), (other_host, other_port) = first.rsplit(":", 1), second.rsplit(":", 1)
    is_same_port = int(port) == int(other_port) != 0
    return first == second or (is_same_port and bool(_ips(host) & _ips(other_host)))


def _ips(host: str) -> set[str]:
    """Return the IP addresses at which clients expect a server that listens on a host.

    Beside a wildcard, another server may have the same port on a secondary address.
    """
    if host == "0.0.0.0":  # noqa: S104
        return {host, "127.0.0.1", *main_addresses()}
    return {"::", "::1"} if host == "[::]" else {host, *resolve(host.strip("[]"))}
