"""One of four nodes is impaired: latencies against those of the healthy cluster.

The last node loses 5% of its packets in each direction, or is a round trip of 200 ms away, or its
disk allows 20 operations and 3 MiB a second. One client sends the operations in turn to the first
node. The store gets 2 s to notice each fault (6 s with large objects), which are not measured, and
it may remember the node from the fault before. A measurement takes 4 s, so the 99th percentiles
rest on 50 to 400 requests, and vary. The last node's files are evicted from the page cache before
each phase. A flush follows a write of 4 KiB, and includes it.

The number in parentheses is the same ratio for Garage with 3 copies, or MinIO with 2+2, from far
fewer requests if they are slow. All nodes share this machine's cores, so the repair of what the
impaired node missed competes with the client. The suite needs root. To run some rows:
`python -m benchmarks.impaired --policy 3 --fault disk --load small --no-peer`.
"""

from __future__ import annotations

from benchmarks.disks import loop_devices
from benchmarks.peers import stores
from benchmarks.report import Row
from benchmarks.sandbox import sandboxed_rows


def run(quick: bool) -> list[Row]:
    """Measure; a quick run leaves out the peers."""
    return run_with(*(["--no-peer"] if quick else []))


def run_with(*flags: str) -> list[Row]:
    """Measure the rows that flags of `benchmarks.impaired.phases` select."""
    loop_devices.cgroup_version()
    stores.install()
    return sandboxed_rows(f"{__name__}.phases", *flags)
