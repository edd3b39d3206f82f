"""Which machine runs the cluster's services, once a restore has moved them.

The settings decide until the first restore, and the store's `LocationRecords` after it. Each
node also notes the latest answer in a file of its data folder, which overrides its settings.
"""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import TypeVar

from atoll.config import Config
from atoll.control.addresses import STORE
from atoll.control.settings import ControlSettings
from atoll.errors import RefusedError
from atoll.object_store import Account
from atoll.registry import CONFIG_SECTIONS, HOME_SETTINGS, load
from atoll.world import Disk, read_file

FILE_NAME, HOST_FILE_NAME = "control.json", "host.json"
FILE_SIZE_BYTES_MAX = 4096
SERVICE, HOMES = "control", "homes"

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Home:
    """Where the services run.

    Attributes:
        epoch: the epoch of their tables; of two answers the one with the higher epoch is right.
        url: the address of all services, such as "http://10.0.0.2:5000"; empty if they run on this
            node, "-" while they run nowhere.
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
    """Return the settings, changed according to where the services run now.

    Raises:
        RefusedError: the node's note is damaged.
    """
    if host := read_host(disk, data):
        named = {"bus.host": host.name, "bus.address": host.address}
        config = config.replace(str(data / HOST_FILE_NAME), named)
    home = read_home(disk, data)
    if home is None:
        return config
    is_here = home.url == HERE
    services = config[ControlSettings].services
    if not is_here:
        services = ()
    elif services is not None and not set(services) - {STORE}:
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
