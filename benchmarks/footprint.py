"""The start time and memory of a new cloud with all services, and a worker's memory under load.

The load is 32 concurrent PUTs of 64 MiB, and then as many GETs. A worker's memory excludes mapped
files, which are page cache. The suite runs in a sandbox, which needs root.
"""

from __future__ import annotations

import json
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

from benchmarks.cloud import ATOLL, MemoryPeak, watched
from benchmarks.disks.buckets import CONNECTIONS, load, names, new_store
from benchmarks.load import MIB, Process
from benchmarks.report import Row, value_row
from benchmarks.sandbox import sandboxed_rows

DEADLINE_S = 120


def run(quick: bool) -> list[Row]:
    """Measure; a quick run is the same."""
    return sandboxed_rows(__name__)


def _services(data: Path) -> Iterator[Row]:
    def atoll(*words: str) -> bytes:
        return subprocess.check_output([ATOLL, *words, "--data", data], timeout=DEADLINE_S)

    begin_s = time.monotonic()
    atoll("up", "--detach")
    start_s = time.monotonic() - begin_s
    pids = {role["name"]: role["pid"] for role in json.loads(atoll("status", "--json"))["roles"]}
    peak = MemoryPeak()
    peak.look(Process(pids["control"]))
    atoll("down")
    yield value_row("start of a new cloud with all services, s", start_s)
    yield value_row("memory of the services, MiB", peak.resident_bytes / MIB)


def _worker(data: Path) -> Row:
    with new_store(data) as (cloud, client), ExitStack() as stack:
        workers = [pid for name, pid in cloud.pids.items() if name.startswith("worker-")]
        peaks = [stack.enter_context(watched(Process(pid))) for pid in workers]
        objects = names("large", CONNECTIONS)
        load(client, "PUT", objects, 64 * MIB)
        load(client, "GET", objects)
    peak_mib = max(peak.private_bytes for peak in peaks) / MIB
    return value_row("peak memory of a worker with large transfers, MiB", peak_mib)


if __name__ == "__main__":
    with TemporaryDirectory() as folder:
        print(json.dumps([*_services(Path(folder, "cloud")), _worker(Path(folder, "store"))]))
