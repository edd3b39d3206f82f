"""What each layer contributes, named by dotted path and imported only when used.

The ground layer imports no other layer. A new role, command, section of the configuration or table
of metrics is one line here. Every path is "package.module:attribute".
"""

from __future__ import annotations

import importlib
from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Any, Protocol, cast

ROLES: Mapping[str, str] = MappingProxyType(
    {
        "compute": "compute.agent.process:main",
        "control": "atoll.control.process:main",
        "disk": "storage.writer.process:main",
        "follower": "identity.roster.follower:main",
        "forwarder": "atoll.control.failover.node:forward",
        "keeper": "storage.processes.keeper:main",
        "nbd": "storage.volume.process:main",
        "net": "net.agent.process:main",
        "node": "storage.processes.local_cluster:run_node",
        "tls": "atoll.control.tls:main",
        "volume": "volume.agent.process:main",
        "worker": "storage.processes.worker:main",
    }
)
"""Role → ``async def main(context: RoleContext) -> None``."""

PRIVILEGED_ROLES = frozenset(("compute", "net", "node", "volume"))
"""The roles that stay root if root starts the cloud; see `atoll.privileges`."""

IDLING_ROLES = frozenset(("disk", "keeper", "nbd", "tls", "worker"))
"""The roles that poll less often while their node is idle; see `atoll.ticking`."""

CLIENTS_ROLE = "worker"
"""The role whose activity means that clients use the store; see `atoll.supervisor.alarm`."""

PRELOADS: Mapping[str, str] = MappingProxyType({"control": "atoll.control.process:preload"})
"""Role → ``def preload(config, registry)``, which imports while root can still cache bytecode."""

FOR_UNPRIVILEGED: Sequence[str] = ("storage.volume.hosting.address:prepare_for",)
"""Context managers, given ``data`` and ``uid``, that do as root what that user's roles cannot."""

BOOTSTRAP: Sequence[str] = (
    "dashboard.bootstrap:prepare",  # its lines come first on the start screen
    "storage.processes.planning:prepare",
    "identity.bootstrap:prepare",
    "atoll.control.bootstrap:prepare",
    "net.bootstrap:prepare",
    "volume.bootstrap:prepare",
    "compute.bootstrap:prepare",
)
"""Called in this order by `atoll up`: ``def prepare(config, data, world) -> Bootstrap``."""

HOST_REQUIREMENTS: Sequence[str] = (
    "net.preflight:requirements",
    "volume.preflight:requirements",
    "compute.preflight:requirements",
    "compute.driver.diagnosis:requirements",
)
"""What `atoll setup` provides and `atoll doctor` checks: ``def requirements(distribution)``."""

DATA_CONDITIONS = "storage.preflight:conditions"
"""What `atoll doctor` checks in a data folder: ``def conditions(disk, data)``."""

VOLUME_CERTIFICATES = "storage.data_folder:volume_certificates"
"""The certificates that a node has created for volumes: ``def paths(data) -> list[Path]``."""

CHECKLIST = "storage.checklist:examine"
"""Checks a running cloud for `atoll doctor`: ``def examine(data) -> list[Finding]``."""

SIGN_IN_LINK = "dashboard.bootstrap:sign_in_link"
"""Creates a single-use link to the dashboard: ``def link(url, data, world) -> str``."""

LAYOUT_CONFLICTS = "storage.processes.planning:layout_conflicts"
"""Compares flags such as `--replicas` with a folder: ``def conflicts(config, data, world)``."""

NODE_DEFAULTS = "storage.placement.node_file:default_settings"
"""Returns the settings that a cluster's node has unless they are set: ``def f(disk, data)``."""

CHECK_FORMATION = "storage.formation.start:check_settings"
"""Refuses settings that do not go with a list of nodes: ``def f(config)``."""

FORM_CLUSTER = "storage.formation.start:form"
"""Makes a data folder a member of a described cluster: ``def f(config, data, world)``."""

MASTER_KEYS = "storage.s3.encryption.node_keys:install_node_keys"
"""Gives each engine of a node the cluster's master key: ``def install(store, data)``."""

BEFORE_DOWN: Sequence[str] = ("compute.teardown:shut_down_first",)
"""Context managers, given ``data`` and ``world``, within which `atoll down` stops the cloud."""

LEFTOVERS: Sequence[str] = (
    "compute.teardown:remove",
    "net.teardown:remove",
    "volume.teardown:remove",
)
"""Called in this order by `atoll down`, once the cloud has stopped.

``def remove(data, world)`` removes what the cloud created on the machine outside of the data
folder.
"""

SERVICES: Mapping[str, tuple[int, str]] = MappingProxyType(
    {
        "identity": (5000, "identity.declaration:SERVICE"),
        "image": (9292, "image.declaration:SERVICE"),
        "network": (9696, "net.declaration:SERVICE"),
        "load-balancer": (9876, "net.api.octavia.declaration:SERVICE"),
        "volume": (8776, "volume.declaration:SERVICE"),
        "compute": (8774, "compute.declaration:SERVICE"),
        "placement": (8778, "compute.placement.declaration:SERVICE"),
        "console": (6080, "compute.console.declaration:SERVICE"),
        "ec2": (8788, "compute.ec2.declaration:SERVICE"),
        "ssm": (8789, "compute.ssm.declaration:SERVICE"),
        "elasticloadbalancing": (8790, "compute.elb.declaration:SERVICE"),
        "autoscaling": (8791, "compute.autoscaling.declaration:SERVICE"),
        "metering": (8041, "metering.declaration:SERVICE"),
        "orchestration": (8004, "orchestration.declaration:SERVICE"),
        "cloudformation": (8000, "orchestration.cloudformation.declaration:SERVICE"),
        "admin": (9081, "dashboard.admin.api:SERVICE"),
        "dashboard": (9080, "dashboard.declaration:SERVICE"),
    }
)
"""Service → (the port that OpenStack gives it, its `atoll.web.Service`).

They are opened in this order.

All services are served below their names on one address. It is the address of the first service,
which is also served at its root.
"""

STORE = "storage.services.declaration:STORE"
"""The store's declaration for the services, an `atoll.object_store.StoreDeclaration`."""

NODE = "storage.placement.node_file:read_node"
"""Returns an `atoll.control.location.Node`: ``def read(disk, data)``."""

DRAIN_HOST = "compute.cli:drain_host"
"""Moves all servers off a host before its node leaves: ``def drain(data, name)``."""

ASGI_SERVER = "atoll.hosting:host"
"""Serves the control role's application, with the HTTP server of the data path."""

AGENTS: Mapping[str, Sequence[str]] = MappingProxyType(
    {
        "compute": ("compute", "compute.drives", "compute.nvram"),
        "net": ("net",),
        "operator": ("control.exposures",),
        "volume": ("volume.reports", "volume.bytes"),
    }
)
"""Role of an agent → bus addresses that it may call (docs/dev/adding-a-service.md)."""

JOBS: Mapping[str, str] = MappingProxyType(
    {
        "image.fetch_text": "image.jobs.handlers:fetch_text",
        "image.relay": "image.jobs.handlers:relay",
        "image.remove": "image.jobs.handlers:remove",
        "image.send": "image.jobs.handlers:send",
        "image.take": "image.jobs.handlers:take",
        "image.take_part": "image.jobs.handlers:take_part",
    }
)
"""Job of the store's workers → ``async def job(site, order[, peer])``; see `atoll.jobs`."""

HOME_SETTINGS: Mapping[str, str] = MappingProxyType({"identity.home": "/identity"})
"""Setting that tells other machines where a service runs → its path below the services' address."""

VARIABLES: Sequence[str] = (
    "identity.bootstrap:variables",
    "compute.ec2.bootstrap:variables",
    "orchestration.cloudformation.bootstrap:variables",
)
"""Variables that credentials.env contains for clients of the services, besides those of the store.

``def variables(config, data, world) -> Mapping[str, str]``.
"""

USERS: Sequence[str] = ("identity.roster.offline:RosterUsers",)
"""Sources of users whom the store accepts besides its own.

``def open(data, secret, config, world)`` returns a `storage.auth.authenticator.Authenticator` that
is also a `storage.sites.credentials.ProjectSource`. A rotation
of the cluster's keys waits while its ``has_retired_keys()`` is true. Native reads rely on its keys
for 0.2 s after ``begin_lease()`` has returned true; see docs/design/native-reads.md.
"""

CONFIG_SECTIONS: Mapping[str, str] = MappingProxyType(
    {
        "server": "atoll.config.settings:ServerSettings",
        "device": "atoll.config.settings:DeviceSettings",
        "placement": "atoll.config.settings:PlacementSettings",
        "log": "atoll.config.settings:LogSettings",
        "metrics": "atoll.config.settings:MetricsSettings",
        "supervisor": "atoll.config.settings:SupervisorSettings",
        "process": "atoll.config.settings:ProcessSettings",
        "bus": "atoll.bus.settings:BusSettings",
        "control": "atoll.control.settings:ControlSettings",
        "database": "atoll.config.database:DatabaseSettings",
        "oidc": "atoll.oidc.settings:OidcSettings",
        "storage": "storage.settings:StorageSettings",
        "cache": "storage.proxy.settings:CacheSettings",
        "nodes": "atoll.crypto.node_tls:NodesSettings",
        "transit": "atoll.crypto.transit:TransitSettings",
        "http": "atoll.http.limits:Limits",
        "swift": "storage.swift.settings:SwiftSettings",
        "ratelimit": "storage.ratelimit.settings:RateLimitSettings",
        "aws": "atoll.aws.settings:AwsApiSettings",
        "s3": "storage.s3.settings:S3Settings",
        "provision": "storage.s3.provision_settings:ProvisionSettings",
        "formation": "storage.formation.settings:FormationSettings",
        "multipart": "storage.proxy.multipart.multipart:MultipartSettings",
        "identity": "identity.settings:IdentitySettings",
        "image": "image.settings:ImageSettings",
        "net": "net.settings:NetSettings",
        "compute": "compute.settings:ComputeSettings",
        "ec2": "compute.ec2.settings:Ec2Settings",
        "dashboard": "dashboard.settings:DashboardSettings",
        "volume": "volume.settings:VolumeSettings",
        "metering": "metering.settings:MeteringSettings",
        "orchestration": "orchestration.settings:OrchestrationSettings",
    }
)
"""Section of the configuration file → frozen dataclass (see `atoll.config`)."""

COMMANDS: Mapping[str, tuple[str, str]] = MappingProxyType(
    {
        "setup": ("atoll.host.cli:setup", "Prepare this host for networks and servers."),
        "doctor": ("atoll.host.cli:doctor", "Check this host and its cloud, and suggest fixes."),
        "up": ("atoll.up.cli:up", "Start a cloud and supervise it."),
        "down": ("atoll.commands:down", "Finish active requests, and stop the cloud."),
        "dashboard": ("atoll.up.cli:dashboard", "Print a link that signs in to the dashboard."),
        "launch": (
            "compute.cli.servers.commands:launch_command",
            "Create a server, and wait until it has booted.",
        ),
        "ssh": (
            "compute.cli.servers.commands:ssh_to_server",
            "Log in to a server, or run a command in it.",
        ),
        "console": (
            "compute.cli.servers.commands:console_command",
            "Connect to a server's serial console.",
        ),
        "ls": ("compute.cli.servers.commands:list_command", "List servers."),
        "stop": ("compute.cli.servers.commands:stop_command", "Shut servers down."),
        "start": ("compute.cli.servers.commands:start_command", "Start stopped servers."),
        "restart": ("compute.cli.servers.commands:restart_command", "Reboot servers."),
        "rm": (
            "compute.cli.servers.commands:remove_command",
            "Delete servers, and what launch created for them.",
        ),
        "reload": (
            "atoll.commands:reload",
            "Reread users, keys and rules, and reopen the log files.",
        ),
        "status": (
            "storage.fleet.status_cli:status",
            "Show health, capacity, nodes, guests and addresses.",
        ),
        "logs": ("atoll.logs.cli:logs", "Show or follow the log of all processes of this node."),
        "health": (
            "storage.administration.health_cli:health",
            "Check the cluster's health, and list problems.",
        ),
        "top": (
            "storage.fleet.top_cli:top",
            "Show rates, errors and latency by operation, bucket, node and device.",
        ),
        "cluster": (
            "storage.administration.cluster_cli:cluster_group",
            "Create a cluster of several machines, and back up its keys.",
        ),
        "config": (
            "storage.administration.config_cli:config_group",
            "Show and change the settings of all nodes.",
        ),
        "encryption": (
            "storage.administration.encryption_cli:encryption_group",
            "Rotate the master keys, and count what each one wraps.",
        ),
        "node": (
            "storage.fleet.node_cli:node_group",
            "Let nodes join a cluster, leave it, or start at boot.",
        ),
        "device": (
            "storage.administration.salvage_cli:device_group",
            "List, add, drain, replace and reweight devices of a running cluster.",
        ),
        "container": (
            "storage.fleet.container_cli:container_group",
            "Move containers to other storage policies.",
        ),
        "control": (
            "atoll.control.cli:control_group",
            "Move the services, or restore their tables.",
        ),
        "compute": ("compute.cli:compute_group", "List and drain hosts; find and repair drift."),
        "net": ("net.cli:net_group", "Show this host's networks, or run their agent as root."),
        "reach": ("net.reach.cli:reach", "Check whether A can reach B, and what blocks it."),
        "policy": (
            "storage.fleet.policy_cli:policy_group",
            "List, add and change the storage policies of a running cluster.",
        ),
        "ring": ("ring.cli:ring_group", "Build and inspect rings."),
        "bucket": ("storage.buckets.cli:bucket_group", "Create, configure and restore buckets."),
        "key": (
            "storage.access_review.cli:key_group",
            "Create, list, check and delete access keys for S3.",
        ),
        "durability": (
            "storage.administration.durability_cli:durability",
            "Show how many failures the data survives.",
        ),
        "fsck": (
            "storage.administration.durability_cli:fsck",
            "Count all copies on the devices themselves.",
        ),
        "identity": (
            "identity.cli:identity_group",
            "Manage users, projects and token keys.",
        ),
        "image": (
            "image.cli:image_group",
            "Upload and replicate images, and keep distributions current.",
        ),
        "import": (
            "storage.importer.cli:import_group",
            "Import buckets from S3, MinIO or Swift.",
        ),
        "site": ("storage.sites.site_cli:site_group", "Keep a standby site, and switch to it."),
        "replication": (
            "storage.sites.replication_cli:replication_group",
            "Add targets of bucket replication; compare and repair both sides.",
        ),
        "keeper": (
            "storage.administration.durability_cli:keeper_group",
            "Pause and resume background work.",
        ),
        "meter": (
            "metering.cli:meter_group",
            "Show and verify projects' usage and costs.",
        ),
        "simulate": (
            "storage.simulation.cli:simulate_command",
            "Run whole clusters from seeds, with faults and a checker.",
        ),
        "volume": (
            "storage.volume.cli:volume_group",
            "Manage disks for virtual machines, served over NBD.",
        ),
        "csi": ("storage.csi.cli:csi_group", "Provide volumes to Kubernetes."),
        "upgrade": (
            "storage.fleet.upgrade_cli:upgrade_group",
            "Check an upgrade, or make it final.",
        ),
        "completion": ("atoll.commands:completion", "Print the shell completion script."),
        "version": ("atoll.commands:version", "Show the version."),
    }
)
"""Command of the CLI → (click command, its line in `atoll --help`)."""

TASKS: Mapping[str, Sequence[str]] = MappingProxyType(
    {
        "Run a cloud": ("up", "down", "reload", "dashboard", "setup", "doctor"),
        "Use servers": ("launch", "ssh", "console", "ls", "rm", "image", "reach"),
        "Store data": (
            *("bucket", "key", "import", "replication"),
            *("volume", "csi", "container", "policy"),
        ),
        "See what happens": ("status", "health", "top", "logs", "durability", "fsck", "meter"),
        "Operate a cluster": (
            *("cluster", "config", "encryption", "node", "device", "keeper", "upgrade", "site"),
            *("compute", "net", "identity", "control"),
        ),
    }
)
"""Heading in `atoll --help` → its commands. The rest are listed last."""

FEATURES: Sequence[str] = (
    "storage.model.features:FEATURES",
    "net.protocol.features:FEATURES",
    "compute.protocol.features:FEATURES",
)
"""Tables of `atoll.features.ReleaseFeature`, all shown in docs/how-to/upgrade.md."""

METRIC_TABLES: Sequence[str] = (
    "atoll.metrics.table:METRICS",
    "storage.metrics:METRICS",
    "storage.volume.metrics:METRICS",
)
"""Tables of `atoll.metrics.Metric`, all shown in docs/reference/metrics.md."""


class Registry(Protocol):
    """The interface of this module. Tests pass another module with the same interface."""

    ROLES: Mapping[str, str]
    BOOTSTRAP: Sequence[str]
    SERVICES: Mapping[str, tuple[int, str]]
    STORE: str
    ASGI_SERVER: str
    CONFIG_SECTIONS: Mapping[str, str]
    METRIC_TABLES: Sequence[str]


REGISTRY_MODULE = __name__


def load_registry(module: str = REGISTRY_MODULE) -> Registry:
    """Return a registry module.

    Raises:
        ImportError: there is no such module.
    """
    return cast(Registry, importlib.import_module(module))


def load(path: str) -> Any:
    """Import what a dotted path names.

    Args:
        path: "package.module:attribute".

    Raises:
        ImportError: there is no such module.
        AttributeError: the module has no such attribute.
    """
    module, _, attribute = path.partition(":")
    return getattr(importlib.import_module(module), attribute)
