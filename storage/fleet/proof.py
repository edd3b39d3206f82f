"""Checks with the ledger that it is safe to remove a device."""

from __future__ import annotations

from collections.abc import Callable

import trio

from storage.ledger.ledger import Ledger
from storage.node.running import Running

LOOK_INTERVAL_S = 1.0


async def prove_whole(running: Running, tell: Callable[[str], None]) -> None:
    """Wait until the remaining devices hold all copies and fragments of every partition.

    Args:
        running: a node of the cluster.
        tell: is told what is missing.
    """
    ledger, told = Ledger(running.node.placement, running.node.replicas), ""
    while True:
        counts = await ledger.read()
        if not counts.short and not counts.lost:
            return
        silent = f"; silent: {sorted(counts.silent)}" if counts.silent else ""
        line = f"{counts.short} partitions lack a copy or fragment{silent}"
        if counts.lost and not counts.silent:
            line += (
                f"; lost objects: {counts.lost:,}; keep the old disks until you have uploaded "
                "these objects again, or deleted them"
            )
        if line != told:
            tell(line)
            told = line
        await trio.sleep(LOOK_INTERVAL_S)
