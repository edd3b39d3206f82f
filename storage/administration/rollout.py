"""The part of the Helm chart's readiness probe that makes a rolling update wait for all copies.

Kubernetes replaces the next pod once the last one is ready. So a restarted node is not ready until
`atoll cluster restart` would go on. The oldest nodes are exempt, so that clients are served.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Final

import click
import trio

from atoll.cli import run
from atoll.commands import data_option
from atoll.errors import OperatorError
from atoll.world import real_world
from storage.administration.health_cli import examine
from storage.administration.restart import RECOVERING, describe_obstacles
from storage.fleet.status import UP
from storage.fleet.status_query import look_at_fleet
from storage.node.running import keep_quiet, read_config
from storage.placement.node_file import read_node

UPTIME_MARGIN_S: Final = 5.0
"""Nodes report at different moments. Without a margin, two could each find the other older."""


def must_serve(address: str, uptimes_s: Mapping[str, float], node_count: int) -> bool:
    """Return whether a node stays in service although the cluster has not recovered.

    The oldest nodes do, and those that are clearly older than half of all that run. So the node
    that was updated or added last always waits.

    Args:
        uptimes_s: of the nodes that are up, by address.
        node_count: the size of the cluster.
    """
    if address not in uptimes_s or 2 * len(uptimes_s) < node_count:
        return False  # it may not have reached the older nodes yet
    own_s = uptimes_s[address]
    is_oldest = own_s >= max(uptimes_s.values()) - UPTIME_MARGIN_S
    younger = sum(uptime_s < own_s - UPTIME_MARGIN_S for uptime_s in uptimes_s.values())
    return is_oldest or 2 * younger >= len(uptimes_s)


@click.command()
@data_option
@click.argument("marker", type=click.Path(path_type=Path))
def probe(data: Path, marker: Path) -> None:
    """Succeed if this node may be ready. Create the file MARKER once the cluster has recovered."""
    world = real_world()
    keep_quiet(world)
    obstacles = describe_obstacles(trio.run(examine, world, data), RECOVERING)
    if not obstacles:
        marker.touch()
        return
    nodes = trio.run(look_at_fleet, world, data, read_config(data))["nodes"]
    uptimes_s = {node["address"]: node["uptime_s"] for node in nodes if node["state"] == UP}
    if not must_serve(read_node(world.disk, data).address, uptimes_s, len(nodes)):
        raise OperatorError(f"waiting for the cluster to recover: {obstacles}")


if __name__ == "__main__":
    run(probe, "atoll")
