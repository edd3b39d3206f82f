"""Checks a running cloud against docs/how-to/production.md, for `atoll doctor`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

import trio

from atoll.config import Config, MetricsSettings, ServerSettings
from atoll.control.addresses import local_services
from atoll.crypto.node_tls import NodesSettings
from atoll.data_folder import DataFolder
from atoll.errors import NotRunningError, OperatorError
from atoll.host.diagnosis import Finding
from atoll.registry import REGISTRY_MODULE
from atoll.supervisor.lock import holder
from atoll.up.screen import fetch_screen
from atoll.world import World, real_world
from storage.administration import health_cli
from storage.data_folder import StorageFolder
from storage.fleet import redundancy
from storage.fleet.key_backup import backup_warning
from storage.fleet.status import SILENT
from storage.fleet.status_query import look_at_fleet
from storage.node.running import find_node, keep_quiet, read_config
from storage.placement.rings import read_rings
from storage.settings import StorageSettings

ITEMS: Final = (
    *("health", "machines", "disks", "spare capacity", "clocks", "ports"),
    *("node TLS", "HTTPS", "certificates", "key backup", "metrics", "build"),
)
_ITEM_OF_HEALTH_CHECK: Final = {
    "no_standby": "machines",
    "adding_replicas": "machines",
    "dispersion": "machines",
    "device_full": "spare capacity",
    "device_nearly_full": "spare capacity",
    "clock": "clocks",
    "certificate_expiring": "certificates",
    "certificate_expired": "certificates",
}
PROBLEMS_MAX: Final = 3

Problem = tuple[str, str]
"""An item of the checklist, and what is wrong with it; an empty text means nothing."""


def examine(data: Path) -> list[Finding]:
    """Return a finding for each item, or a single one if the cloud cannot be examined.

    Raises:
        NotRunningError: no cloud is running on this folder.
        PermissionError: this user cannot read it.
    """
    folder, world = DataFolder(data.absolute()), real_world()
    if not folder.lock.exists() or holder(folder.lock) is None:
        raise NotRunningError(folder.root)
    keep_quiet(world)
    reasons = trio.run(health_cli.examine, world, folder.root)
    problems = [
        (_ITEM_OF_HEALTH_CHECK.get(reason.check, "health"), reason.message)
        for reason in sorted(reasons, key=lambda reason: -reason.severity)
    ]
    if any(reason.check in ("unknown", "not_running") for reason in reasons):
        return _findings(["health"], problems)
    try:
        problems += trio.run(_check_setup, world, folder)
    except (OperatorError, OSError, trio.TooSlowError) as error:
        cause = str(error) or "the node does not respond"
        return [Finding("health", "warning", f"the cluster cannot be examined: {cause}")]
    return _findings(ITEMS, problems)


def _findings(items: Iterable[str], problems: list[Problem]) -> list[Finding]:
    findings = []
    for item in items:
        texts = [text for name, text in problems if name == item and text]
        if len(texts) > PROBLEMS_MAX:
            texts[PROBLEMS_MAX:] = [f"and {len(texts) - PROBLEMS_MAX} more"]
        findings.append(Finding(item, "warning" if texts else "ok", "; ".join(texts)))
    return findings


async def _check_setup(world: World, folder: DataFolder) -> list[Problem]:
    """Return the problems that a healthy cluster can have."""
    root = find_node(folder.root).root
    with trio.fail_after(health_cli.DEADLINE_S):
        screen = await fetch_screen(world, folder, REGISTRY_MODULE)
        fleet = await look_at_fleet(world, root, read_config(root))
    rings = read_rings(world.disk, StorageFolder(root).rings)
    silent = [node["address"] for node in fleet["nodes"] if node["state"] == SILENT]
    is_growing = fleet["rings"]["is_adding_replicas"]  # health reports it, and it needs no remedy
    return [
        ("machines", "" if is_growing else redundancy.check_machines(rings)),
        ("disks", redundancy.check_disks(fleet["devices"])),
        ("spare capacity", redundancy.check_spare_capacity(rings, fleet["devices"])),
        *(("ports", f"{address} does not respond") for address in silent),
        ("key backup", backup_warning(world.disk, folder.root) or ""),
        ("build", screen.build_note),
        *check_settings(screen.config or read_config(root), len(fleet["nodes"])),
    ]


def check_settings(config: Config, nodes: int) -> Iterator[Problem]:
    """Yield the problems in the settings that a node runs with, in a cluster of so many nodes."""
    if nodes > 1 and not config[NodesSettings].tls_certificate:  # also set if the cluster issues it
        yield "node TLS", "traffic is not encrypted; stop all nodes, and set nodes.tls on each"
    if nodes > 1 and not config[StorageSettings].volume_peer_port:
        yield "ports", "a firewall needs a fixed port for volumes; set storage.volume_peer_port"
    urls = ["swift.storage_url", *(["control.public_url"] if local_services(config) else [])]
    plain = [name for name in urls if not str(config.value(name)).startswith("https://")]
    if plain and not config[ServerSettings].uses_tls:
        remedy = f"set server.tls_certificate, or a proxy's HTTPS URL in {' and '.join(plain)}"
        yield "HTTPS", f"clients use plain HTTP; {remedy}"
    metrics = config[MetricsSettings]
    if not metrics.enabled:
        yield "metrics", "no alert can fire without metrics; set metrics.enabled"
    elif not metrics.allowed_networks and not metrics.token_file:
        remedy = "set metrics.allowed_networks or metrics.token_file"
        yield "metrics", f"no other machine may scrape this node; {remedy}"
