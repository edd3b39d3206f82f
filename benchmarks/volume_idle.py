"""The CPU time of four idle nodes with TLS, while a client stays connected to a volume."""

from __future__ import annotations

import time

import trio

from atoll.world import real_world
from benchmarks.load import Process
from benchmarks.report import Row, value_row
from benchmarks.volume import Rig, running
from storage.volume.nbd.client import open_export

NODES = 4
SETTLE_S = 90.0
"""By then, the last write has left the open segments."""


def run(quick: bool) -> list[Row]:
    """Measure; raises as `benchmarks.volume.running`."""
    with running(NODES) as rig:
        shares = trio.run(_shares, rig, rig.attach("idle", 2**30), 20 if quick else 60)
    return [
        value_row("% of a core, all processes of the busiest node", max(shares), at_most=1),
        value_row("% of a core, all nodes", sum(shares), at_most=NODES),
    ]


async def _shares(rig: Rig, uri: str, seconds: float) -> list[float]:
    def cpu_s() -> list[float]:
        return [sum(process.cpu_s() for process in node.family()) for node in nodes]

    nodes = [Process(pid) for name, pid in rig.cloud.pids.items() if name.startswith("node")]
    async with open_export(real_world().network, uri) as export:
        await export.write(0, b"\1" * 4096)
        await export.flush()
        await trio.sleep(SETTLE_S)
        before, start_s = cpu_s(), time.monotonic()
        await trio.sleep(seconds)
        scale = 100 / (time.monotonic() - start_s)
        return [scale * (new - old) for new, old in zip(cpu_s(), before, strict=True)]
