"""Measures the sites and reads their logs; raises Violation for growth, a traceback or a crash."""

import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from statistics import fmean

import psutil

from atoll.supervisor.lock import holder
from tests.cloud.running_cloud import ATOLL, RunningCloud
from tests.model_checker.model import Violation
from tests.model_checker.run import report
from tests.soak.growth import (
    FULL_SPAN_S,
    LATENCY,
    TOLERANCES,
    WINDOWS,
    find_growth,
    has_slowed,
    level_of,
)
from tests.soak.logs import check_line
from tests.soak.sites import Primary

SPEED_SAMPLES = 15  # at least 30 s
_OTHER_SERIES = "disks", "health", "requests", "machine", "latency"


class Monitor:
    """The record of a run. Times are seconds since its start.

    Attributes:
        series: times and values, by kind and name. Each life of a process has its own.
        phases: the start and name of each.
        logged: how often the current release logged each event.
        overruns: exceeded time limits and growing latencies; they fail the run at its end.
        pulled: the folder of the disk that is being replaced, if any.
        is_steady: whether the disks are filled, and no event distorts their usage.
    """

    def __init__(self) -> None:
        self.series = {kind: defaultdict(list) for kind in (*TOLERANCES, *_OTHER_SERIES)}
        self.phases: list[tuple[float, str]] = []
        self.logged: Counter[str] = Counter()
        self.overruns: list[str] = []
        self.is_steady = False
        self.pulled = ""
        self._start_s = time.monotonic()
        self._offsets: Counter[RunningCloud] = Counter()

    def now_s(self) -> float:
        return time.monotonic() - self._start_s

    @contextmanager
    def phase(self, name: str) -> Iterator[None]:
        self.is_steady = False
        self.phases.append((self.now_s(), name))
        report(f"== {name}, at {self.now_s():.0f} s")
        yield
        self.is_steady = True

    @contextmanager
    def limited(self, name: str, limit_s: float) -> Iterator[None]:
        start_s = self.now_s()
        yield
        if (duration_s := self.now_s() - start_s) > limit_s:
            self.add_overrun(f"{name} took {duration_s:.0f} s, more than {limit_s} s")

    @contextmanager
    def judging_latency(self) -> Iterator[None]:
        """Record the level of each kind of request that is timed in this block."""
        start_s = self.now_s()
        yield
        for name, samples in self.series["requests"].items():
            level_ms = level_of([value for at_s, value in samples if at_s > start_s])
            self.record("latency", name, level_ms / self._slowdown())
            report(f"latency of {name}: {level_ms:.1f} ms, CPU time {self._slowdown():.0%}")

    def add_overrun(self, message: str) -> None:
        self.overruns.append(message)
        report(message)

    def check_latencies(self) -> None:
        """Print and judge each latency. In a run of an hour, its results must span half of that."""
        for name in self.series["requests"]:
            times_s, levels = zip(*self.series["latency"][name], strict=True)
            span_s, values = times_s[-1] - times_s[0], ", ".join(f"{one:.1f}" for one in levels)
            results = f"{values} {LATENCY.unit}, over {span_s:.0f} s"
            if has_slowed(levels):
                self.add_overrun(f"latency of {name} has grown: {results}")
            elif span_s < FULL_SPAN_S and self.now_s() >= 2 * FULL_SPAN_S:
                self.add_overrun(f"latency of {name} must span {FULL_SPAN_S} s: {results}")
            else:
                report(f"latency of {name}: {results}")

    def check_overruns(self) -> None:
        if self.overruns:
            raise Violation("; ".join(self.overruns))

    def record(self, kind: str, name: str, value: float) -> None:
        samples = self.series[kind][name]
        samples.append((self.now_s(), value))
        if kind in TOLERANCES and len(samples) % WINDOWS == 0:
            self._judge(kind, name)

    def _judge(self, kind: str, name: str) -> None:
        tolerance = TOLERANCES[kind]
        if levels := find_growth(self.series[kind][name], tolerance):
            values = ", ".join(f"{level:.1f}" for level in levels)
            raise Violation(f"{kind} of {name} kept growing: {values} {tolerance.unit}")

    def timed(self, name: str, action: Callable, *arguments: object) -> None:
        start_s = self.now_s()
        action(*arguments)
        self.record("requests", name, 1000 * (self.now_s() - start_s))

    def measure_speed(self) -> None:
        """Measure a fixed loop's CPU time, which excludes waiting for other processes."""
        start_s = time.thread_time()
        for number in range(20_000):
            str(number)
        self.record("machine", "fixed loop", 1000 * (time.thread_time() - start_s))

    def _slowdown(self) -> float:
        """Return the loop's time relative to the start; on a shared host it can double."""
        loops_ms = [value for _, value in self.series["machine"]["fixed loop"]]
        return fmean(loops_ms[-SPEED_SAMPLES:]) / fmean(loops_ms[:SPEED_SAMPLES])

    def measure_disks(self, cluster: Primary) -> None:
        for device, (used, capacity) in cluster.usage().items():
            self.record("disks", f"device {device}", 100 * used / capacity)
        if self.is_steady:
            self.record("space", "all disks", cluster.percent_full())

    def measure_processes(self, node: RunningCloud) -> None:
        locks = {path.stem: path for path in node.folder.role_locks.glob("*.lock")}
        for role, lock in (locks | {"supervisor": node.folder.lock}).items():
            if pid := holder(lock):
                with suppress(psutil.NoSuchProcess):
                    process, name = (
                        psutil.Process(pid),
                        f"{role} on {node.folder.root.name} ({pid})",
                    )
                    memory = process.memory_info()
                    self.record("memory", name, (memory.rss - memory.shared) / 2**20)
                    self.record("descriptors", name, process.num_fds())

    def read_log(self, node: RunningCloud) -> None:
        """Check the new lines. A released version cannot be fixed, so it may log tracebacks."""
        path = node.folder.root.with_suffix(".stderr")
        with path.open("rb") as file:
            file.seek(self._offsets[node])
            lines = [line for line in file if line.endswith(b"\n")]
        self._offsets[node] += sum(map(len, lines))
        for line in lines if node.program is ATOLL else ():
            self.logged[check_line(path.name, line, self.pulled)] += 1
