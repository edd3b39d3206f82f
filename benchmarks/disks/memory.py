"""The memory of one node with 1,000,000 objects against 100,000.

The device's writer stores the objects while the node is down; one in 16 has 16 KiB, the others 64
bytes. After a start, the node serves 10,000 GETs and 2,000 overwrites of random objects. Only
anonymous memory counts: the mapped index is page cache, which the kernel can reclaim.
"""

from __future__ import annotations

import random
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.cluster.filling import fill
from benchmarks.disks.buckets import load, new_store
from benchmarks.load import KIB
from benchmarks.peers.client import BUCKET, Client
from benchmarks.report import Comparison, Row, ratio_row

SIZES_BYTES = (16 * KIB, *[64] * 15)


def run(quick: bool) -> list[Row]:
    """Measure; a quick run has a tenth of the objects."""
    few, many = (10**4, 10**5) if quick else (10**5, 10**6)
    mib = []
    with TemporaryDirectory() as folder, new_store(Path(folder, "atoll")) as (cloud, _):
        client = Client(cloud.signer(), Path(folder))
        for first, count in ((0, few), (few, many)):
            cloud.stop()
            fill(cloud.data, cloud.account_name, BUCKET, count - first, first, SIZES_BYTES)
            cloud.start()
            objects = [f"{number:06d}" for number in random.sample(range(count), 10_000)]
            load(client, "GET", objects)
            load(client, "PUT", objects[:2000], 16 * KIB)
            mib.append(cloud.memory_mib("Pss_Anon"))
    name = f"memory of all processes with {many:,} objects in MiB, against {few:,} objects"
    return [ratio_row(name, Comparison(mib[1], mib[0], mib[1] / mib[0]))]
