"""The space that objects take, and how much of it returns when they are deleted.

Space is the growth of all allocated blocks of the devices, with indexes and listings, once it has
stopped changing. 8+3 has 11 devices, which already hold 1,000 objects. Deletions are on one device,
among interleaved objects of 16 KiB to 1 MiB; their tombstones remain.
"""

from __future__ import annotations

import os
import random
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.cloud import Cloud
from benchmarks.disks.buckets import load, names, new_store
from benchmarks.load import KIB
from benchmarks.report import Row, value_row

CODED = {20: 2000, 64: 800, 300: 300}
"""KiB → the number of objects."""
MIXED = {16: 200, 60: 200, 300: 80, 1024: 30}
"""KiB → objects in each round."""
COMPACTION_PAUSE_S, SETTLE_DEADLINE_S = 11.0, 90.0
"""An index returns its free pages up to 10 s after the last write."""


def run(quick: bool) -> list[Row]:
    """Measure; a quick run has half as many objects."""
    with TemporaryDirectory() as folder:
        return [*_coded(Path(folder), quick), *_returned(Path(folder), 3 if quick else 6)]


def _coded(folder: Path, quick: bool) -> Iterator[Row]:
    with new_store(folder / "coded", "--policy", "ec:8+3") as (cloud, client):
        load(client, "PUT", names("first", 1000 >> quick), 20 * KIB)
        after = settled_bytes(cloud)
        for kib, count in CODED.items():
            written = load(client, "PUT", names(kib, count >> quick), kib * KIB).requests
            before, after = after, settled_bytes(cloud)
            factor = (after - before) / (written * kib * KIB)
            yield value_row(
                f"disk space per byte, for objects of {kib} KiB in 8+3 fragments", factor
            )


def _returned(folder: Path, rounds: int) -> Iterator[Row]:
    with new_store(folder / "one") as (cloud, client):
        empty, half, rest = settled_bytes(cloud, 1.0), list[str](), list[str]()
        for turn in range(rounds):
            for kib, count in MIXED.items():
                objects = random.sample(names(f"{turn}-{kib}", count), count)
                load(client, "PUT", objects, kib * KIB)
                half += objects[::2]
                rest += objects[1::2]
        full = settled_bytes(cloud)
        for title, objects, share in (("a random half of the", half, 0.5), ("all", rest, 1)):
            load(client, "DELETE", objects)
            returned = (full - settled_bytes(cloud)) / (share * (full - empty))
            name = f"space freed by deleting {title} objects, % of what they took"
            yield value_row(name, 100 * returned)


def settled_bytes(cloud: Cloud, unchanged_s: float = COMPACTION_PAUSE_S) -> int:
    """Return the space that a node's devices take, once it has not changed for a while."""
    began_s = changed_s = time.monotonic()
    size_bytes = 0
    while time.monotonic() < min(changed_s + unchanged_s, began_s + SETTLE_DEADLINE_S):
        before, size_bytes = size_bytes, 0
        for parent, folders, files in os.walk(cloud.data / "devices"):
            for name in (*folders, *files):
                with suppress(FileNotFoundError):
                    size_bytes += 512 * Path(parent, name).stat().st_blocks
        if size_bytes != before:
            changed_s = time.monotonic()
        time.sleep(0.25)
    return size_bytes
