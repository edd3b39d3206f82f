"""Plans which processes the store needs, for one node or several."""

from __future__ import annotations

from pathlib import Path

from atoll.config import Config, DeviceSettings, ServerSettings
from atoll.data_folder import DataFolder
from atoll.errors import RefusedError
from atoll.oidc import load_providers
from atoll.oidc.settings import OidcSettings
from atoll.roles import Bootstrap
from atoll.supervisor.node_list import read_nodes
from atoll.world import World
from storage.data_folder import StorageFolder
from storage.formation.record import FILE_NAME as FORMATION_FILE
from storage.placement.device_classes import class_of
from storage.placement.first_rings import check_policies, is_complete
from storage.processes import bootstrap


def prepare(config: Config, data: Path, world: World) -> Bootstrap:
    """Prepare the store below a data folder; safe to repeat.

    Raises:
        RefusedError: the existing files contradict the configuration.
        ConfigError: a file of an identity provider cannot be used.
    """
    load_providers(config[OidcSettings], world)  # refuse now what would stop every worker
    if config[ServerSettings].nodes is None:
        return bootstrap.prepare(config, data, world)
    from storage.processes import local_cluster  # imported here because few clouds need it

    return local_cluster.prepare(config, data, world)


def layout_conflicts(config: Config, data: Path, world: World) -> list[str]:
    """Return how an existing folder differs from the settings that shape a new one."""
    from storage.processes.local_cluster import newest_rings

    if not is_complete(world.disk, StorageFolder(data).rings):
        return []
    rings, nodes = newest_rings(world.disk, data), len(read_nodes(DataFolder(data).nodes))
    if FORMATION_FILE in world.disk.entries(data):
        nodes = len(rings.members)  # all of them have the same flags
    conflicts = bootstrap.count_conflicts(config, data, rings, nodes or 1)
    if config[ServerSettings].nodes is not None and not nodes:
        conflicts.append(f"{data} has a single node; --nodes needs a new folder, given by --data")
    classes = set(config[DeviceSettings].classes)
    if classes and classes != set(map(class_of, rings.devices.values())):
        conflicts.append("--device-class applies to a new folder; here, use `atoll device class`")
    try:
        check_policies(config, data, rings.policies)
    except RefusedError as error:
        conflicts.append(f"{error}, and `atoll policy add` adds others")
    return conflicts
