"""A node's part in running the cluster's services, from the files of its data folder.

    member.json   the roles that the node was given when it joined
    host.json     its name and address, if `atoll node host` made it a host
    control.json  that it may run the services, or else where it last found them

`settle` turns these into settings. Which node runs the services right now is decided by the lease
(`atoll.control.failover`), and repeated in `LocationRecords` for nodes without `member.json`.
"""

from __future__ import annotations

import json
import os
from collections.abc import AsyncIterator
from contextlib import suppress
from dataclasses import asdict, dataclass
from functools import cache
from pathlib import Path
from typing import Protocol, TypeVar
from urllib.parse import urlsplit

from atoll.bus.settings import BusSettings
from atoll.config import Config, ServerSettings
from atoll.config.database import DatabaseSettings
from atoll.control.addresses import STORE, own_origin
from atoll.control.settings import ControlSettings
from atoll.errors import RefusedError
from atoll.object_store import Account
from atoll.registry import CONFIG_SECTIONS, HOME_SETTINGS, NODE, load
from atoll.world import Disk, read_file
from atoll.world.own_address import WILDCARDS, is_loopback, resolve

FILE_NAME, HOST_FILE_NAME, MEMBER_FILE_NAME = "control.json", "host.json", "member.json"
NODE_FILE_NAME = "node.json"
NODE_PORT, BUS_PORT = 6201, 6202
FILE_SIZE_BYTES_MAX = 4096
SERVICE, HOMES = "control", "homes"

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Home:
    """Where the services run.

    Attributes:
        epoch: the epoch of their tables; of two answers the one with the higher epoch is right.
        url: the address of all services, such as "http://10.0.0.2:5000"; empty if this node may
            run them, "-" while they run nowhere.
        bus: address ("host:port") for agents on other machines, if there is one.
    """

    epoch: int
    url: str
    bus: str = ""


HERE, NOWHERE = "", "-"


@dataclass(frozen=True, slots=True)
class Host:
    """A node that joined as a host for servers.

    Attributes:
        name: on the bus.
        address: the IP address at which other hosts reach it.
    """

    name: str
    address: str
    version: int = 1


@dataclass(frozen=True, slots=True)
class Member:
    """The roles of a node besides storage. It forwards to the services in any case.

    Attributes:
        name: its name as a host.
        is_standby: whether it may run the services.
        is_host: whether it runs agents, and so servers, volumes and routers.
    """

    name: str
    is_standby: bool = True
    is_host: bool = True
    version: int = 1

    def __post_init__(self) -> None:
        """Raise ValueError if a file had something else."""
        if self.version != 1:
            raise ValueError(f"it has version {self.version!r}, and this program knows version 1")
        if tuple(map(type, (self.name, self.is_standby, self.is_host))) != (str, bool, bool):
            raise ValueError("name must be a string, and is_standby and is_host booleans")


class Node(Protocol):
    """How the store knows a node of a cluster."""

    @property
    def node_id(self) -> str:
        """An ID that never changes."""

    @property
    def number(self) -> int:
        """0 for the node that created the cluster."""

    @property
    def address(self) -> str:
        """The "host:port" at which other nodes reach its store."""

    @property
    def name(self) -> str:
        """Its name; empty for the machine's."""


def read_node(disk: Disk, data: Path) -> Node | None:
    """Return the node of a data folder; None unless it belongs to a cluster of several machines."""
    if not (data / NODE_FILE_NAME).exists():  # spares a lone node's processes the import
        return None
    node: Node = load(NODE)(disk, data)
    return node if node.address else None


def name_of(node: Node) -> str:
    """Return the name under which operators know a node."""
    return node.name or os.uname().nodename


def uses_lease(config: Config, disk: Disk, data: Path) -> bool:
    """Return whether only the holder of the lease may run the services."""
    return not config[DatabaseSettings].url and read_node(disk, data) is not None


def has_moving_url(config: Config, disk: Disk, data: Path) -> bool:
    """Return whether the services' URL is that of whichever node runs them."""
    return not config[ControlSettings].public_url and read_node(disk, data) is not None


def bus_address(config: Config, node: Node) -> str:
    """Return the address at which a node listens for agents and for other nodes' forwarders.

    A node on loopback or on an unusual port may share its machine, so it takes a free port.
    """
    host, _, port = node.address.rpartition(":")
    is_alone = int(port) == NODE_PORT and not is_loopback(host)
    return config[BusSettings].listen or f"{host}:{BUS_PORT if is_alone else 0}"


def listening_address(config: Config, address: str) -> str:
    """Return what a node binds in order to be reached at one of its addresses. May ask DNS.

    A listed node that serves clients on all interfaces does so for nodes too, because the IP
    address behind its name may change.
    """
    host, _, port = address.rpartition(":")
    is_everywhere = config[ServerSettings].listen.rpartition(":")[0] in WILDCARDS
    if is_everywhere and config.explicit().get("formation.nodes"):
        return f"{_wildcard_for(host)}:{port}"
    return address


@cache  # an outage of DNS must not change it when the supervisor plans again
def _wildcard_for(host: str) -> str:
    ipv4, ipv6 = WILDCARDS
    return ipv6 if {":" in ip for ip in resolve(host.strip("[]"))} == {True} else ipv4


def write_member(disk: Disk, data: Path, member: Member) -> None:
    """Record a node's roles, for its next start."""
    disk.replace(data / MEMBER_FILE_NAME, json.dumps(asdict(member)).encode() + b"\n")


def read_member(disk: Disk, data: Path) -> Member | None:
    """Return the roles that a node joined with, if any; raises as `read_home` does."""
    return _read(disk, data / MEMBER_FILE_NAME, Member)


def become_host(disk: Disk, data: Path, host: Host, home: Home) -> None:
    """Note that a node is a host for servers, and where the services run."""
    write_home(disk, data, home)
    disk.replace(data / HOST_FILE_NAME, json.dumps(asdict(host)).encode() + b"\n")


def read_host(disk: Disk, data: Path) -> Host | None:
    """Return as which host a node joined, if it did; raises as `read_home` does."""
    return _read(disk, data / HOST_FILE_NAME, Host)


def read_home(disk: Disk, data: Path) -> Home | None:
    """Return the home that a node has noted; None before the first restore.

    Raises:
        RefusedError: the file is damaged.
    """
    return _read(disk, data / FILE_NAME, Home)


def _read(disk: Disk, path: Path, kind: type[T]) -> T | None:
    try:
        return kind(**json.loads(read_file(disk, path, FILE_SIZE_BYTES_MAX)))
    except FileNotFoundError:
        return None
    except (ValueError, TypeError) as error:
        raise RefusedError(f"{path}: damaged: {error}") from error


def write_home(disk: Disk, data: Path, home: Home) -> None:
    """Note where the services run."""
    disk.replace(data / FILE_NAME, json.dumps(asdict(home)).encode() + b"\n")


def settle(config: Config, disk: Disk, data: Path) -> Config:
    """Return the settings, changed according to the node's roles.

    Raises:
        RefusedError: one of the node's files is damaged.
    """
    if host := read_host(disk, data):
        named = {"bus.host": host.name, "bus.address": host.address}
        config = config.replace(str(data / HOST_FILE_NAME), named)
    home, member, node = read_home(disk, data), read_member(disk, data), read_node(disk, data)
    is_here = home is not None and home.url == HERE
    if node and member and (is_here or not _is_store_only(config)):
        config = _with_bus(config, data / MEMBER_FILE_NAME, node, member.name)
        if config[ControlSettings].agents is None:
            is_host = member.is_host or host is not None
            config = config.replace(str(data / MEMBER_FILE_NAME), {"control.agents": is_host})
        if not is_here:
            return config if member.is_standby else _forwarding(config, data)
    elif node and host and is_here:
        config = _with_bus(config, data / HOST_FILE_NAME, node, host.name)
    config = config if home is None else _at_home(config, data, home)
    if node and not member and _is_beside_services(config):
        return config.replace("this machine", {"control.listen": "127.0.0.1:0"})
    return config


def _is_beside_services(config: Config) -> bool:
    """Return whether this node's forwarder could take the port of another node's services."""
    with suppress(ValueError):
        host = urlsplit(config.value("identity.home")).hostname or ""
        return is_loopback(host) and not config[ControlSettings].listen
    return False


def _is_store_only(config: Config) -> bool:
    services = config[ControlSettings].services
    return services is not None and not set(services) - {STORE}


def _with_bus(config: Config, source: Path, node: Node, name: str) -> Config:
    """Return the settings with defaults that let the bus span machines."""
    bus = config[BusSettings]
    listen = bus_address(config, node)
    address = bus.address or ("" if bus.listen else listen.rpartition(":")[0].strip("[]"))
    changes = {"bus.host": bus.host or name, "bus.address": address, "bus.listen": listen}
    return config.replace(str(source), changes)


def _forwarding(config: Config, data: Path) -> Config:
    """Return the settings of a node that reaches the services through its own forwarder."""
    url = own_origin(config)
    homes = {name: f"{url}{path}" for name, path in HOME_SETTINGS.items()}
    return config.replace(str(data / MEMBER_FILE_NAME), {**homes, "control.services": []})


def _at_home(config: Config, data: Path, home: Home) -> Config:
    is_here = home.url == HERE
    services = config[ControlSettings].services
    if not is_here:
        services = ()
    elif _is_store_only(config):
        services = None
    is_known = home.url not in (HERE, NOWHERE)
    changes: dict[str, object] = {
        name: f"{home.url}{path}" if is_known else "" for name, path in HOME_SETTINGS.items()
    }
    changes["control.services"] = services if services is None else list(services)
    changes["bus.homes"] = [home.bus] if home.bus and is_known else []
    return config.replace(str(data / FILE_NAME), changes)


def has_home(config: Config) -> bool:
    """Return whether the settings name another machine that runs the cluster's services."""
    for dotted in HOME_SETTINGS:
        section, _, name = dotted.partition(".")
        if getattr(config[load(CONFIG_SECTIONS[section])], name):
            return True
    return False


class LocationRecords:
    """Where the services run, as recorded in the object store.

    Args:
        account: the store account of the service `SERVICE`.
    """

    def __init__(self, account: Account) -> None:
        self._account = account

    async def newest(self) -> Home | None:
        """Return where the services run now; None before the first restore."""
        names = [one.name for one in await self._account.list(HOMES)]
        if not names:
            return None
        async with self._account.read(HOMES, names[-1]) as found:
            return Home(**json.loads(b"".join([bytes(chunk) async for chunk in found.chunks])))

    async def announce(self, home: Home) -> None:
        """Record where the services run from now on, for all nodes."""

        async def body() -> AsyncIterator[bytes]:
            yield json.dumps(asdict(home)).encode()

        await self._account.write(HOMES, f"{home.epoch:012}", body())
