"""A store that is 80 % full and was overwritten five times, against a fresh one.

Each has one ext4 loop device of 2 GiB, and gets requests for objects of 300 KiB, 32 at once, in
random order. New data must leave 13 % of so small a disk free, so garbage has only 7 %. A round
overwrites or reads 600 objects, which is more than that.
"""

from __future__ import annotations

import json
import random
import shutil
import sys
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.disks.buckets import load, names, new_store
from benchmarks.disks.loop_devices import bypass_image_cache, mounted
from benchmarks.load import KIB, MIB
from benchmarks.peers.client import Client
from benchmarks.report import Row, compare, ratio_row, row
from benchmarks.sandbox import sandboxed_rows

DISK_BYTES, OBJECT_BYTES, ROUND_OBJECTS = 2048 * MIB, 300 * KIB, 600
FULL = 0.8


def run(quick: bool) -> list[Row]:
    """Measure; a quick run overwrites the store once, and has one round instead of three."""
    return sandboxed_rows(__name__, *(["--quick"] if quick else []))


def _rows(folder: Path, quick: bool) -> Iterator[Row]:
    with (
        mounted(folder / "aged.img", folder / "aged/devices", DISK_BYTES) as disk,
        mounted(folder / "fresh.img", folder / "fresh/devices", DISK_BYTES) as fresh_disk,
        new_store(folder / "aged") as (_, aged),
        new_store(folder / "fresh") as (_, fresh),
    ):
        for one in (disk, fresh_disk):  # read-ahead would favour the store that is read completely
            bypass_image_cache(one)
        usage = shutil.disk_usage(disk)
        objects = names("o", int(usage.free - (1 - FULL) * usage.total) // OBJECT_BYTES)
        passes = [load(aged, "PUT", objects, OBJECT_BYTES).per_s for _ in range(2 if quick else 6)]
        few = objects[:ROUND_OBJECTS]
        load(fresh, "PUT", few, OBJECT_BYTES)
        for title, rate in (("cold GET", _read), ("PUT", _write)):
            compared = compare(
                1 if quick else 3, partial(rate, aged, objects), partial(rate, fresh, few)
            )
            name = f"{title}, requests/s against the fresh store"
            yield ratio_row(name, compared)
        yield row("PUTs/s of the last overwrite, against the first filling", passes[-1], passes[0])


def _read(client: Client, objects: Sequence[str]) -> float:
    client.evict()
    return load(client, "GET", random.sample(objects, ROUND_OBJECTS)).per_s


def _write(client: Client, objects: Sequence[str]) -> float:
    return load(client, "PUT", random.sample(objects, ROUND_OBJECTS), OBJECT_BYTES).per_s


if __name__ == "__main__":
    with TemporaryDirectory() as temporary:
        print(json.dumps(list(_rows(Path(temporary), "--quick" in sys.argv))))
