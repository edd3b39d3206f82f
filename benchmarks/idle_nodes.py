"""What a storage node uses without clients, in clusters of 3 and of 12 nodes.

Each node has one device and TLS, and the cluster holds 100 objects. The rows are means
over the nodes. Memory is the proportional set size: all nodes run on this machine, and share the
pages of their code. A connection between two nodes counts for both.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.cloud import Cloud, request
from benchmarks.load import Process, RefusedRequestError, free_port
from benchmarks.peers.stores import once_ready
from benchmarks.report import Row, value_row

SIZES = (3, 12)
OBJECTS = 100
SETTLE_S = 40.0
SECONDS = 60.0
START_DEADLINE_S = 120.0
_ESTABLISHED = "01"


def run(quick: bool) -> list[Row]:
    """Measure; a quick run has only the small cluster, for a shorter time."""
    if quick:
        return _rows(SIZES[0], SECONDS / 4)
    return [row for nodes in SIZES for row in _rows(nodes, SECONDS)]


def _rows(nodes: int, seconds: float) -> list[Row]:
    with TemporaryDirectory() as folder:
        flags = ("--nodes", str(nodes), "--policy", "3")
        cloud = Cloud(Path(folder, "atoll"), flags, START_DEADLINE_S)
        cloud.port = free_port(nodes)
        with cloud:
            _fill(cloud)
            time.sleep(SETTLE_S)
            before_s = cloud.cpu_s()
            time.sleep(seconds)
            totals = {
                "% of a core": 100 * (cloud.cpu_s() - before_s) / seconds,
                "MiB of memory": cloud.memory_mib(),
                "TCP connections": _connections(cloud.processes()),
            }
    return [
        value_row(f"{nodes} nodes: {name} per node", one / nodes) for name, one in totals.items()
    ]


def _fill(cloud: Cloud) -> None:
    """Store the objects, as soon as the other nodes have started."""

    def put(path: str) -> None:
        status, _, _ = request(cloud.port, "PUT", path, cloud.worker.headers, b"data")
        if status != 201:
            raise RefusedRequestError(f"PUT {path}: {status}")

    container = once_ready(partial(cloud.create, "idle"))
    for number in range(OBJECTS):
        once_ready(partial(put, f"{container}{number}"))


def _connections(processes: Sequence[Process]) -> int:
    """Return how many established TCP sockets the processes have."""
    files = set()
    for process in processes:
        for link in Path(f"/proc/{process.pid}/fd").iterdir():
            with suppress(FileNotFoundError):
                files.add(str(link.readlink()))
    sockets = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    return sum(one[3] == _ESTABLISHED and f"socket:[{one[9]}]" in files for one in sockets)
