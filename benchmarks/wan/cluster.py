"""Atoll with one node on each host."""

from __future__ import annotations

import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path

from atoll.cluster import create_cluster
from atoll.config import Config
from atoll.feature_record import activate_all
from atoll.world import real_world
from benchmarks.cloud import ATOLL, Cloud
from benchmarks.load import Host, free_port
from benchmarks.peers.stores import serving
from storage.data_folder import StorageFolder
from storage.model.policies import first_policies
from storage.node.founding import format_devices, make_folder
from storage.placement.first_rings import NewPlacement, RingPlace, make_rings, weigh
from storage.placement.node_file import NodeIdentity
from storage.placement.rings import read_rings, write_rings

CONNECT_S = 3.0
"""The longest pause between two attempts to connect to a node."""


@contextmanager
def run_atoll(
    folder: Path, hosts: Sequence[Host], policies: Sequence[str] = ("3",), flags: Sequence[str] = ()
) -> Iterator[Cloud]:
    """Run a cluster with TLS between its nodes, and yield the first node.

    Each node is a zone. As with the peers, the device of node N is in the subfolder N.
    """
    port = free_port()
    first, *others = _create_nodes(folder, hosts, policies, port)
    with ExitStack() as stack:
        for host, data in zip(hosts[1:], others, strict=True):
            words = ("--services=storage", f"--listen={host.address}:{port}", *flags)
            stack.enter_context(
                serving((ATOLL, "up", "--data", data, *words), folder, port, host=host)
            )
            stack.callback(subprocess.check_output, [ATOLL, "down", "--data", data])
        cloud = stack.enter_context(Cloud(first, flags))
        time.sleep(CONNECT_S)
        yield cloud


def _create_nodes(
    folder: Path, hosts: Sequence[Host], policies: Sequence[str], port: int
) -> list[Path]:
    """Create data folders whose first rings have all devices; joining would take a minute."""
    world, config = real_world(), Config()
    cluster = replace(create_cluster(world), uses_tls=True)
    nodes = [StorageFolder(folder / f"node{number}") for number in range(len(hosts))]
    places = []
    for number, (host, node) in enumerate(zip(hosts, nodes, strict=True)):
        address, devices = f"{host.address}:{free_port()}", folder / str(number) / "devices"
        devices.mkdir(parents=True)
        node.root.mkdir()
        node.devices.symlink_to(devices)
        identity = NodeIdentity(world.random.randbytes(16).hex(), number, address, node.root.name)
        make_folder(world, node, config, cluster, identity)
        activate_all(world.disk, node.root)
        format_devices(world, node, config, cluster, [number])
        places.append(RingPlace(number, number + 1, f"{host.address}:{port}", address, "ssd"))
    places = weigh(world, places, [node.devices for node in nodes])
    make_rings(nodes[0], world, places, NewPlacement(first_policies(policies), 3))
    file = read_rings(world.disk, nodes[0].rings).file
    numbers = {place.rpc: place.number for place in places}
    for node in nodes:
        write_rings(
            world.disk, node.rings, replace(file, cluster_id=cluster.cluster_id, nodes=numbers)
        )
    return [node.root for node in nodes]
