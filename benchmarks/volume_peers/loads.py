"""fio's jobs, and their rates and costs on a store."""

from __future__ import annotations

import json
from typing import NamedTuple

from benchmarks.volume_peers.stores import SIZE_MIB, Store, output

_COMMON = f"name=job size={SIZE_MIB}m randrepeat=0 output-format=json thread group_reporting"
_TIMED = "time_based runtime=2"
_SAMPLE = f"runtime=2 io_size={SIZE_MIB // 16}m"
"""A small part of the blocks, so that read-ahead cannot turn a cold load into a warm one."""


class Result(NamedTuple):
    """Requests per second, the servers' CPU time for each, and disk bytes per written byte."""

    rate: float
    cpu_ms: float
    amplification: float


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
        options = f"{_COMMON} {self.options} {self.flush if store.needs_flush else ''}"
        before_s, before_bytes = store.cpu_s(), store.written_bytes()
        text = output("fio", *(f"--{option}" for option in options.split()), *store.target)
        if self.settles:
            store.settle()
        job = json.loads(text[text.index("{") :])["jobs"][0]
        rate, requests = (job["read"][key] + job["write"][key] for key in ("iops", "total_ios"))
        size_bytes = job["write"]["io_bytes"]
        amplification = (store.written_bytes() - before_bytes) / size_bytes if size_bytes else 0
        return Result(rate, (store.cpu_s() - before_s) * 1000 / requests, amplification)


FILL = Load("1 MiB writes/s, queue depth 4", "rw=write bs=1m iodepth=4 end_fsync=1", settles=True)
FILL_FLUSHED = FILL._replace(
    name="1 MiB writes/s, queue depth 4, a flush after every 8", flush="fsync=8"
)
AGING = Load("aging", "rw=randwrite bs=16k iodepth=32 end_fsync=1", settles=True)
SCATTERED = Load(
    "16 KiB writes/s, queue depth 32, a flush after every 32",
    f"rw=randwrite bs=16k iodepth=32 end_fsync=1 {_TIMED}",
    "fsync=32",
)
WARMING = Load("warming", "rw=read bs=1m iodepth=4")
WARM = Load("warm 4 KiB reads/s, queue depth 32", f"rw=randread bs=4k iodepth=32 {_TIMED}")
WARM_SINGLE = Load("warm 4 KiB reads/s, queue depth 1", f"rw=randread bs=4k {_TIMED}")
COLD = Load(
    "cold 4 KiB reads/s, queue depth 32", f"rw=randread bs=4k iodepth=32 {_SAMPLE}", "", True
)
COLD_SINGLE = Load(
    "cold 4 KiB reads/s, queue depth 1", f"rw=randread bs=4k {_SAMPLE}", is_cold=True
)
COLD_LARGE = Load("cold 1 MiB reads/s, queue depth 4", f"{WARMING.options} runtime=4", is_cold=True)
DURABLE = Load("flushed 4 KiB writes/s, queue depth 1", f"rw=randwrite bs=4k {_TIMED}", "fsync=1")
DURABLE_MANY = Load(
    "flushed 4 KiB writes/s, queue depth 16",
    f"{DURABLE.options} iodepth=16",
    "iodepth=1 numjobs=16 fsync=1",  # in one job, fio would not wait for each write's flush
)
UNFLUSHED_SINGLE = Load("unflushed 4 KiB writes/s, queue depth 1", DURABLE.options)
UNFLUSHED = Load("unflushed 4 KiB writes/s, queue depth 32", f"{DURABLE.options} iodepth=32")
MIXED = Load(
    "cold 4 KiB requests/s, 70 % reads, queue depth 32",
    f"rw=randrw rwmixread=70 bs=4k iodepth=32 {_SAMPLE}",
    "fsync=32",
    is_cold=True,
    settles=True,
)
