"""The settings that a node inherits from its cluster, unless its own file or flags set them.

Unprivileged processes write a node's copy, and root reads it. So it can never name a path, a user
or anything else that describes one machine; that is checked again on each read.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import replace
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any, Final, NamedTuple

from atoll.cluster import Cluster, read_cluster
from atoll.config.reading import Config
from atoll.errors import ConfigError, RefusedError
from atoll.privileges.paths import configured_paths
from atoll.world import Disk

WHERE: Final = "the cluster's settings"
NODE_ONLY: Final = (
    *("*listen", "*folder", "*folders", "*_file", "*.zone", "*.tls*"),
    *("placement.*", "provision.*", "formation.*", "transit.*", "supervisor.user", "database.url"),
    *("server.name", "server.nodes", "device.count", "device.classes", "storage.volume_host"),
    *("bus.url", "bus.homes", "bus.host", "bus.address", "identity.home"),
    *("control.services", "control.shared_services", "control.agents"),
    *("net.plugin", "net.lan", "net.physical_networks", "net.openflow_controller"),
    *("compute.driver", "compute.cgroup", "volume.drivers"),
)
_EXCEPTIONS: Final = ("log.access_file", "http.tls_handshake_timeout_s")


class ClusterSettings(NamedTuple):
    """One revision of the cluster's settings, by "section.setting"."""

    revision: int
    values: Mapping[str, Any]

    @classmethod
    def of(cls, cluster: Cluster | None) -> ClusterSettings:
        """Return a node's copy; raises RefusedError if it is damaged."""
        if cluster is None or not cluster.settings:
            return cls(0, {})
        try:
            revision, values = json.loads(cluster.settings)
            return cls(int(revision), dict(values))
        except (ValueError, TypeError) as error:
            raise RefusedError(f'cluster.json: "settings" is damaged: {error}') from error


def adopt_settings(cluster: Cluster, settings: Any) -> Cluster:
    """Return a cluster with these `ClusterSettings`, unless it has a later revision."""
    is_newer = ClusterSettings(*settings).revision > ClusterSettings.of(cluster).revision
    return replace(cluster, settings=json.dumps(settings)) if is_newer else cluster


def is_node_only(name: str) -> bool:
    """Return whether a setting can only be in a node's own file or flags, whatever its value."""
    return name not in _EXCEPTIONS and any(fnmatchcase(name, one) for one in NODE_ONLY)


def apply_shared(config: Config, values: Mapping[str, Any]) -> Config:
    """Return a configuration with settings of the cluster; raises ConfigError."""
    merged = config.replace(WHERE, values)
    for name in values:
        if is_node_only(name):
            raise ConfigError(WHERE, name, "belongs to one node; set it in that node's atoll.toml")
        merged.value(name)  # checks the rules between the settings of its section
    if values and len(configured_paths(merged)) > len(configured_paths(config)):
        raise ConfigError(WHERE, ", ".join(values), "paths belong in each node's atoll.toml")
    return merged


class Inheritance(NamedTuple):
    """A node's settings together with the cluster's.

    Attributes:
        names: the settings that come from the cluster.
        problems: why each of the cluster's unusable settings is ignored.
    """

    config: Config
    names: frozenset[str]
    problems: tuple[str, ...] = ()


def inherit(config: Config, disk: Disk, data: Path) -> Inheritance:
    """Add the cluster's settings to a node's own.

    One that this release lacks, or that contradicts the node's file, must not prevent a boot.
    """
    own = config.explicit()
    try:
        shared = ClusterSettings.of(read_cluster(disk, data)).values
    except RefusedError as error:
        return Inheritance(config, frozenset(), (str(error),))
    return apply_usable(config, {name: value for name, value in shared.items() if name not in own})


def apply_usable(config: Config, values: Mapping[str, Any]) -> Inheritance:
    """Add those of the cluster's settings that this release can use."""
    known, problems = {}, {}
    for name, value in values.items():
        try:
            config.replace(WHERE, {name: value})
            known[name] = value
        except ConfigError as error:
            problems[name] = error
    try:
        config = apply_shared(config, known)  # together, because some need each other
    except ConfigError:
        for name, value in known.items():
            try:
                config = apply_shared(config, {name: value})
            except ConfigError as error:
                problems[name] = error
    messages = (f"{name} is ignored: {problems[name]}" for name in values if name in problems)
    return Inheritance(config, frozenset(values.keys() - problems.keys()), tuple(messages))
