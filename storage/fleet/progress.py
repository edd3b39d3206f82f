"""The progress of a change of the rings, in figures and in words. Pure."""

from __future__ import annotations

import math
from collections import Counter, deque
from collections.abc import Iterable, Mapping
from typing import Any, Final, NamedTuple

from atoll.console import format_size
from atoll.status import format_duration
from storage.node.report import Report, keeper_status

STEPS_S: Final = 8.0
"""About how long a change takes apart from its copying, until one has been measured."""
DATA_STEPS_S_MIN: Final = 10.0
"""With data, the steps compare and sweep, which the last change may not have had to do."""
DATA_BYTES_MIN: Final = 2**20
STEPS_S_MAX: Final = 60.0
"""If a change took longer, it waited for an outage or a long upload, which is not typical."""
COPYING_S_MIN: Final = 6.0
"""A shorter time of copying has few samples, so its rate does not replace an earlier one."""
COPIED_BYTES_MIN: Final = 32 * 2**20
"""With less, the time goes into comparisons, and says nothing about the rate."""
RATE_WINDOW_S: Final = 30.0
LINE_INTERVAL_S: Final = 5.0
PROGRESS: Final = "rings_progress"
"""Key in the leading keeper's status: the result of `ProgressMeter.facts`."""
PACE: Final = "rings_pace"
"""Key in the leading keeper's status: the `Pace` of the last change."""
LOAD: Final = "load_per_core"
"""Key in each keeper's status: its machine's load average, divided by the number of cores."""
_ACTIVITIES: Final = {
    "filling": "copying data",
    "joining": "putting the new copies into use",
    "fenced": "putting the new copies into use",
    "proving": "verifying the new copies",
    "leaving": "retiring the old copies",
    "sealed": "checking the remaining copies",
    "emptying": "clearing the old locations",
}


class Amounts(NamedTuple):
    """Bytes of whole copies, which move first, and of fragments, which move in the last step."""

    copies: int = 0
    fragments: int = 0


class Pace(NamedTuple):
    """How fast a change would have gone on machines without overload; it predicts the next one.

    Attributes:
        steps_s: the time in which nothing was copied.
        node_bytes_per_s: the rate of the node that copied the most; 0 if unknown.
    """

    steps_s: float = STEPS_S
    node_bytes_per_s: float = 0.0

    def predict_steps_s(self, moved_bytes: int) -> float:
        """Return how long a change takes apart from its copying."""
        return max(self.steps_s, DATA_STEPS_S_MIN if moved_bytes >= DATA_BYTES_MIN else 0.0)


class ProgressMeter:
    """Adds up what the nodes copy during one change.

    Args:
        total: what the change moves.
        arrived: what it had moved before the meter was created.
        load: the `reported_load` at the start, which is what a preview knows too.
    """

    def __init__(self, total: Amounts, arrived: Amounts, load: float = 1.0) -> None:
        self._load = load
        self._total = total
        self._moved, self._arrived_bytes = arrived, sum(arrived)
        self._counters: dict[str, Amounts] = {}
        self._copied: Counter[str] = Counter()
        self._copying_s = 0.0
        self._samples: deque[tuple[float, int]] = deque()

    def record(self, now_s: float, counters: Mapping[str, Amounts], *, is_filled: bool) -> None:
        """Take a sample.

        Args:
            counters: what each responding node's keeper has copied since it started.
            is_filled: whether the whole copies have all arrived.
        """
        copies, fragments = before = self._moved
        for address, counter in counters.items():
            last = self._counters.get(address, counter)
            if counter.copies < last.copies or counter.fragments < last.fragments:
                last = Amounts()  # the keeper has restarted
            copies += counter.copies - last.copies
            fragments += (counter.fragments - last.fragments) * is_filled
            self._copied[address] += sum(counter) - sum(last)
        self._counters |= counters
        # The counters include repairs, and objects that were written after the total was measured.
        copies = self._total.copies if is_filled else min(copies, self._total.copies)
        self._moved = Amounts(copies, min(fragments, self._total.fragments))
        is_copying = before.copies < self._total.copies or 0 < fragments < self._total.fragments
        is_copying |= self._moved.fragments > before.fragments
        if is_copying and self._samples and sum(self._moved) > self._samples[0][1]:  # not stalled
            self._copying_s += now_s - self._samples[-1][0]
        self._samples.append((now_s, sum(self._moved)))
        while len(self._samples) > 2 and self._samples[1][0] <= now_s - RATE_WINDOW_S:
            self._samples.popleft()

    def pace(self, duration_s: float, earlier: Pace) -> Pace:
        """Return the pace of the change, given how long it took, and that of earlier changes."""
        rate, copied_bytes = earlier.node_bytes_per_s, max(self._copied.values(), default=0)
        if copied_bytes < COPIED_BYTES_MIN or not self._copying_s:
            return Pace(min(duration_s / self._load, STEPS_S_MAX), rate)
        if self._copying_s >= COPYING_S_MIN or not rate:
            rate = self._load * copied_bytes / self._copying_s
        return Pace(min((duration_s - self._copying_s) / self._load, STEPS_S_MAX), rate)

    def facts(self) -> dict[str, int | None]:
        """Return the progress after at least one sample; no remaining time while nothing moves."""
        (first_s, first_bytes), (last_s, moved_bytes) = self._samples[0], self._samples[-1]
        rate = (moved_bytes - first_bytes) / (last_s - first_s) if last_s > first_s else 0.0
        left_bytes = sum(self._total) - moved_bytes
        # The window may consist mostly of steps that copy nothing.
        average = (moved_bytes - self._arrived_bytes) / self._copying_s if self._copying_s else 0.0
        steps_s = STEPS_S * self._load
        remaining_s = left_bytes / max(average, rate) + steps_s if rate and left_bytes else None
        return {
            "moved_bytes": moved_bytes,
            "total_bytes": sum(self._total),
            "bytes_per_s": round(rate) if left_bytes else 0,
            "remaining_s": None if remaining_s is None else round(remaining_s),
        }


class Narrator:
    """Chooses the lines that a command prints while it follows a change."""

    def __init__(self) -> None:
        self._due_s = -math.inf
        self._stage = self._line = ""

    def lines(
        self, now_s: float, stage: str, waiting: str, progress: Mapping[str, Any] | None
    ) -> list[str]:
        """Return a line if the change does something else, and now and then if it has advanced."""
        if stage not in _ACTIVITIES:
            return []
        line = step_text(stage, waiting)
        if progress and progress["total_bytes"]:
            line += f"; {progress_text(progress)}"
        is_due = now_s >= self._due_s and line != self._line
        if not is_due and _ACTIVITIES[stage] == _ACTIVITIES.get(self._stage):
            return []
        self._due_s, self._stage, self._line = now_s + LINE_INTERVAL_S, stage, line
        return [line]


def copy_counters(reports: Mapping[str, Report | None]) -> dict[str, Amounts]:
    """Return what each keeper has copied; those of 0.4.0 and older do not report it."""
    statuses = {address: keeper_status(report) for address, report in reports.items()}
    return {
        address: Amounts(status["replicated_bytes"], status.get("reconstructed_bytes", 0))
        for address, status in statuses.items()
        if "replicated_bytes" in status
    }


def reported_progress(reports: Iterable[Report | None]) -> Mapping[str, Any] | None:
    """Return the progress that the leading keeper reports, if it has measured it yet."""
    return next((one[PROGRESS] for one in map(keeper_status, reports) if PROGRESS in one), None)


def reported_pace(reports: Iterable[Report | None]) -> Pace:
    """Return the pace of the last change, as far as a keeper knows it."""
    return next((Pace(**one[PACE]) for one in map(keeper_status, reports) if PACE in one), Pace())


def reported_load(reports: Iterable[Report | None]) -> float:
    """Return how many times longer work takes on the busiest machine, for which each step waits."""
    # The steps mostly wait for timers, so a slight overload does not delay them.
    return max([1.0, *(float(keeper_status(report).get(LOAD, 0)) - 1 for report in reports)])


def progress_text(progress: Mapping[str, Any]) -> str:
    """Format the result of `ProgressMeter.facts`."""
    text = f"{format_size(progress['moved_bytes'])} of {format_size(progress['total_bytes'])} moved"
    if progress["remaining_s"] is None:
        return text
    rate, left = format_size(progress["bytes_per_s"]), format_duration(progress["remaining_s"])
    return f"{text} at {rate}/s, about {left} left"


def step_text(stage: str, waiting: str = "") -> str:
    """Describe what a change does in a stage, and what it waits for."""
    return f"{_ACTIVITIES[stage]}: {waiting}" if waiting else _ACTIVITIES[stage]
