"""Measures how long processes wait for a CPU, so that deadlines can leave that time out.

A process that hangs either sleeps or spins. A starved one is runnable but does not run, because the
machine is busy or its control group is throttled. Linux reports that time for each thread.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple, TypeAlias

SAMPLES_PER_DEADLINE: Final = 8
STARVED_SHARE_MAX: Final = 0.99
"""So every deadline expires, after a hundred times its length at the latest."""


class ThreadTimes(NamedTuple):
    """How long a thread has run, and how long it has waited for a CPU."""

    running_s: float = 0.0
    waiting_s: float = 0.0


Sample: TypeAlias = Mapping[int, Mapping[int, ThreadTimes]]
"""By process id and thread id."""


def read_sample(pids: Iterable[int], *, descendants: bool = True) -> Sample:
    """Return the times of some processes, by default with their descendants."""
    sample: dict[int, dict[int, ThreadTimes]] = {}
    pending = list(pids)
    while pending:
        if (pid := pending.pop()) in sample:
            continue
        threads = sample[pid] = {}
        with suppress(OSError):  # the process has ended
            for folder in Path(f"/proc/{pid}/task").iterdir():
                with suppress(OSError):  # the thread has ended, or the kernel lacks the file
                    running_ns, waiting_ns, _ = (folder / "schedstat").read_bytes().split()
                    times = ThreadTimes(int(running_ns) / 1e9, int(waiting_ns) / 1e9)
                    threads[int(folder.name)] = times
                    if descendants:
                        pending += map(int, (folder / "children").read_bytes().split())
    return sample


def starved_s(before: Sample, after: Sample, elapsed_s: float) -> float:
    """Return the longest time that one process was starved between two samples."""
    longest_s = 0.0
    for pid, threads in after.items():
        running_s = waiting_s = 0.0
        for thread, times in threads.items():
            earlier = before.get(pid, {}).get(thread, ThreadTimes())
            running_s += times.running_s - earlier.running_s
            waiting_s += times.waiting_s - earlier.waiting_s
        longest_s = max(longest_s, min(waiting_s, elapsed_s - running_s))
    return min(longest_s, STARVED_SHARE_MAX * elapsed_s)


class Starvation:
    """Adds up the time for which a group of processes was starved.

    Args:
        pids: returns the group's current members.
        deadline_s: the deadline that the result extends, which sets the sampling interval.
        descendants: whether the members' descendants count too.
    """

    def __init__(
        self, pids: Callable[[], Iterable[int]], deadline_s: float, *, descendants: bool = True
    ) -> None:
        self._read: Callable[[], Sample] = lambda: read_sample(pids(), descendants=descendants)
        self._interval_s = deadline_s / SAMPLES_PER_DEADLINE
        self._last: tuple[float, Sample] | None = None
        self._total_s = 0.0

    def total_s(self, now_s: float) -> float:
        """Return the total between the first call and the latest sample."""
        if self._last is None:
            self._last = now_s, self._read()
        sampled_s, before = self._last
        if now_s - sampled_s >= self._interval_s:
            after = self._read()
            self._total_s += starved_s(before, after, now_s - sampled_s)
            self._last = now_s, after
        return self._total_s
