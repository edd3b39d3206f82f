"""The CPU time of four idle nodes with TLS, while a client stays connected to a volume."""

from __future__ import annotations

import json
import subprocess
import time

import trio

from atoll.world import real_world
from benchmarks.cloud import ATOLL
from benchmarks.load import Process
from benchmarks.report import Row, value_row
from benchmarks.volume import Rig, running
from storage.volume.nbd.client import open_export

NODES = 4
SETTLE_S = 25.0
"""By then the nodes are idle. The volume is still open, and its owner renews the lease."""
SECONDS = 28.0


def run(quick: bool) -> list[Row]:
    """Measure; raises as `benchmarks.volume.running`."""
    with running(NODES) as rig:
        shares = trio.run(_shares, rig, rig.attach("idle", 2**30))
    return [
        value_row("% of a core, all processes of the busiest node", max(shares), at_most=1),
        value_row("% of a core, all nodes", sum(shares), at_most=NODES),
    ]


def _processes(rig: Rig, node: str) -> list[Process]:
    """Return a node's supervisor and its roles, which are children of the process that forks."""
    status = subprocess.check_output([ATOLL, "status", "--json", "--data", rig.cloud.data / node])
    roles = [Process(role["pid"]) for role in json.loads(status)["roles"]]
    return [Process(rig.cloud.pids[node]), *roles]


async def _shares(rig: Rig, uri: str) -> list[float]:
    def cpu_s() -> list[float]:
        return [sum(process.cpu_s() for process in node) for node in nodes]

    nodes = [_processes(rig, f"node-{number + 1}") for number in range(NODES)]
    async with open_export(real_world().network, uri) as export:
        await export.write(0, b"\1" * 4096)
        await export.flush()
        await trio.sleep(SETTLE_S)
        before, start_s = cpu_s(), time.monotonic()
        await trio.sleep(SECONDS)
        scale = 100 / (time.monotonic() - start_s)
        return [scale * (new - old) for new, old in zip(cpu_s(), before, strict=True)]
