"""Decides which services run, and on which addresses."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

from atoll.bus.settings import BusSettings
from atoll.config import Config, ServerSettings
from atoll.control.settings import ControlSettings
from atoll.data_folder import DataFolder
from atoll.errors import ConfigError
from atoll.registry import SERVICES
from atoll.world.own_address import reachable

DASHBOARD = "dashboard"
STORE = "storage"
"""The object store, which always runs; with `--services storage` nothing else does."""


def requested_services(config: Config) -> tuple[str, ...] | None:
    """Return the configured services, with those that the dashboard needs; None for all."""
    names = config[ControlSettings].services
    if names and DASHBOARD in names and "identity" not in names:
        return (*names, "identity", "admin")
    return names


def local_services(config: Config) -> list[str]:
    """Return the services that this node runs, or that run beside it under `--nodes N`."""
    names = config[ControlSettings].shared_services or requested_services(config)
    return [name for name in SERVICES if names is None or name in names]


def enabled_services(config: Config, services: Mapping[str, tuple[int, str]]) -> tuple[str, ...]:
    """Return the names of the services that run, in the registry's order.

    Raises:
        ConfigError: a configured service does not exist.
    """
    wanted = requested_services(config)
    if wanted is None:
        return tuple(services)
    for name in wanted:
        if name not in services and name != STORE:
            there_are = ", ".join([STORE, *services])
            raise ConfigError("control", "services", f"no service {name!r}; there are {there_are}")
    return tuple(name for name in services if name in wanted)


def listening(
    config: Config, services: Mapping[str, tuple[int, str]], names: Sequence[str]
) -> tuple[str, ...]:
    """Return the address on which all services are served, each below its name; empty if none runs.

    Args:
        config: the settings.
        services: name → (port, declaration).
        names: the services that run.
    """
    if config[ControlSettings].listen or not names:
        return (config[ControlSettings].listen,) if names else ()
    host, _, _ = config[ServerSettings].listen.rpartition(":")
    return (f"{host}:{services[names[0]][0]}",)


def store_addresses(config: Config) -> list[str]:
    """Return the object store's address, or that of each node under `--nodes N`."""
    server = config[ServerSettings]
    host, _, port = server.listen.rpartition(":")
    return [f"{host}:{int(port) + index if int(port) else 0}" for index in range(server.nodes or 1)]


def url_for_clients(config: Config, services: Mapping[str, tuple[int, str]], name: str) -> str:
    """Return the URL of a service, for files that clients read; empty if it does not run here."""
    wanted = requested_services(config)  # `control` checks whether these services exist
    names = [one for one in services if wanted is None or one in wanted]
    if name not in names:
        return ""
    (listen,) = listening(config, services, names)
    return f"{origin_of(config, listen)}/{name}"


def for_administrators(config: Config) -> tuple[str, ...]:
    """Return the separate address for administrators, if there is one."""
    return tuple(filter(None, (config[ControlSettings].admin_listen,)))


def for_agents(config: Config) -> tuple[str, ...]:
    """Return the address for agents on other machines, if there is one."""
    return tuple(filter(None, (config[BusSettings].listen,)))


def url_of_services(config: Config, port: int) -> str:
    """Return the base URL at which clients reach all services."""
    listen = config[ControlSettings].listen or config[ServerSettings].listen
    return origin_of(config, f"{listen.rpartition(':')[0]}:{port}")


def origin_of(config: Config, listen: str) -> str:
    """Return "scheme://host:port" for the clients of a listening address."""
    name = config[ServerSettings].name
    address = f"{name}:{listen.rpartition(':')[2]}" if name else reachable(listen)
    return f"{scheme_of(config)}://{address}"


def hosts_for_clients(config: Config) -> list[str]:
    """Return the hosts by which clients may reach the cloud; the store's own comes first."""
    server, control = config[ServerSettings], config[ControlSettings]
    addresses = filter(None, (server.listen, control.listen, control.admin_listen))
    hosts = [reachable(one).rpartition(":")[0].strip("[]") for one in addresses]
    return [server.name, *hosts] if server.name else hosts


def url_of_dashboard(config: Config) -> str:
    """Return where browsers find the dashboard; empty if this node knows of none."""
    if config[ServerSettings].dashboard_url:
        return config[ServerSettings].dashboard_url
    if home := config.value("identity.home"):  # the services run on another node
        return f"{home.rstrip('/').removesuffix('/identity')}/{DASHBOARD}/"
    own, public = url_for_clients(config, SERVICES, DASHBOARD), config[ControlSettings].public_url
    return own and (f"{public}/{DASHBOARD}/" if public else f"{own}/")


def address_of_services(config: Config) -> str:
    """Return the URL at which this node's processes reach the services; empty if none runs."""
    if home := config.value("identity.home"):  # the services run on another node
        return str(home).rstrip("/").removesuffix("/identity")
    addresses = listening(config, SERVICES, local_services(config))
    return f"{scheme_of(config)}://{reachable(addresses[0])}" if addresses else ""


def own_origin(config: Config) -> str:
    """Return the URL at which this node answers for the services, or forwards to them."""
    return origin_of(config, listening(config, SERVICES, tuple(SERVICES))[0])


def uses_own_node(config: Config) -> bool:
    """Return whether this node's processes reach the services at its own address."""
    return config.value("identity.home") in ("", f"{own_origin(config)}/identity")


def own_authority(config: Config, data: Path) -> Path | None:
    """Return the certificate that clients must trust, if the cloud created its own."""
    folder = DataFolder(data)
    is_own = config[ServerSettings].tls_certificate == folder.tls_server
    return folder.tls_authority if is_own else None


def scheme_of(config: Config) -> str:
    """Return the URL scheme that clients use: http or https."""
    return "https" if config[ServerSettings].uses_tls else "http"


def url_of_administrators(config: Config) -> str:
    """Return the base URL for administrators; empty if they have no address of their own."""
    listen = config[ControlSettings].admin_listen
    return f"{scheme_of(config)}://{reachable(listen)}" if listen else ""
