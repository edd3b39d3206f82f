"""fio's jobs, and their rates and costs on a store."""

from __future__ import annotations

import json
from typing import NamedTuple

from benchmarks.volume_peers.stores import SIZE_MIB, Store, output

_TIMED = "time_based runtime=2"
_SAMPLE = f"runtime=2 io_size={SIZE_MIB // 16}m"
"""A small part of the blocks, so that read-ahead cannot turn a cold load into a warm one."""


class Result(NamedTuple):
    """Requests per second, and the servers' CPU time for each."""

    rate: float
    cpu_ms: float


class Load(NamedTuple):
    """A job.

    Attributes:
        options: fio's, separated by spaces.
        flush: further options for stores that need flushes.
        is_cold: whether the caches are dropped first.
        settles: whether the background work that it causes is awaited and counted.
    """

    name: str
    options: str
    flush: str = ""
    is_cold: bool = False
    settles: bool = False

    def measure(self, store: Store) -> Result:
        """Run the job once."""
        if self.is_cold:
            store.drop_caches()
        options = f"name=job size={SIZE_MIB}m randrepeat=0 output-format=json {self.options} "
        options += self.flush if store.needs_flush else ""
        before_s = store.cpu_s()
        text = output("fio", *(f"--{option}" for option in options.split()), *store.target)
        if self.settles:
            store.settle()
        job = json.loads(text[text.index("{") :])["jobs"][0]
        rate, requests = (job["read"][key] + job["write"][key] for key in ("iops", "total_ios"))
        return Result(rate, (store.cpu_s() - before_s) * 1000 / requests)


FILL = Load("1 MiB writes/s, 4 at once", "rw=write bs=1m iodepth=4 end_fsync=1", settles=True)
AGING = Load("aging", "rw=randwrite bs=16k iodepth=32 end_fsync=1", settles=True)
WARMING = Load("warming", "rw=read bs=1m iodepth=4")
WARM = Load("warm 4 KiB reads/s, 32 at once", f"rw=randread bs=4k iodepth=32 {_TIMED}")
COLD = Load("cold 4 KiB reads/s, 32 at once", f"rw=randread bs=4k iodepth=32 {_SAMPLE}", "", True)
COLD_SINGLE = Load("cold 4 KiB reads/s, 1 at once", f"rw=randread bs=4k {_SAMPLE}", is_cold=True)
COLD_LARGE = Load("cold 1 MiB reads/s, 4 at once", f"{WARMING.options} runtime=4", is_cold=True)
DURABLE = Load("flushed 4 KiB writes/s, 1 at once", f"rw=randwrite bs=4k {_TIMED}", "fsync=1")
MIXED = Load(
    "cold 4 KiB requests/s, 70 % reads, 32 at once",
    f"rw=randrw rwmixread=70 bs=4k iodepth=32 {_SAMPLE}",
    "fsync=32",
    is_cold=True,
    settles=True,
)
