"""Counts of requests: their bytes, errors and latencies, and their recent rates. No I/O."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from typing import Final

from atoll.metrics.table import LATENCY_BOUNDS_S

# Positions in a row. Nodes exchange rows, so another layout needs other names in their reports.
RECEIVED: Final = 0
SENT: Final = 1
CLIENT_ERRORS: Final = 2
SERVER_ERRORS: Final = 3
HISTOGRAM: Final = 4
FIELDS: Final = HISTOGRAM + len(LATENCY_BOUNDS_S) + 1
_BOUNDS_S: Final = list(LATENCY_BOUNDS_S)

OPERATION_RATES: Final = "operation_rates"
BUCKET_RATES: Final = "bucket_rates"
DEVICE_RATES: Final = "device_rates"
"""The names of `Activity.rates` in a process's measures."""

PERIOD_S: Final = 5.0
NAMES_MAX: Final = 4096
REPORTED_MAX: Final = 20
NAME_LENGTH_MAX: Final = 64
"""Any client chooses names, and a character takes up to 12 bytes of a worker's limited status."""
OTHERS: Final = "(others)"

Rates = dict[str, list[tuple[int, float]]]
"""For each name, the positions in its row that are not zero, and their values per second."""


def count_request(row: list[int], status: int, sent: int, received: int, duration_s: float) -> None:
    """Count a request with an HTTP status, and the sizes of both bodies in bytes."""
    row[RECEIVED] += received
    row[SENT] += sent
    row[HISTOGRAM + bisect_left(_BOUNDS_S, duration_s)] += 1
    if status >= 400:
        row[SERVER_ERRORS if status >= 500 else CLIENT_ERRORS] += 1


def quantile_s(histogram: Sequence[float], quantile: float) -> float | None:
    """Interpolate within a bucket, as Prometheus does; None if there were no requests."""
    rank, lower_s = quantile * sum(histogram, 0.0), 0.0
    if not rank:
        return None
    for upper_s, count in zip(_BOUNDS_S, histogram, strict=False):
        if rank <= count:
            return lower_s + (upper_s - lower_s) * rank / count
        rank, lower_s = rank - count, upper_s
    return lower_s


class Activity:
    """Rows by name, for the current period and the one before. Any thread may count."""

    def __init__(self, now_s: float) -> None:
        self._current: dict[str, list[int]] = {}
        self._previous: dict[str, list[int]] = {}
        self._current_start_s = self._previous_start_s = now_s

    def row(self, name: str) -> list[int]:
        """Return the row in which to count a request."""
        rows = self._current
        row = rows.get(name)
        if row is None:
            # A path that is not UTF-8 has surrogates, which no message between nodes can carry.
            name = name[:NAME_LENGTH_MAX].encode("utf-8", "replace").decode()
            row = rows.setdefault(name if len(rows) < NAMES_MAX else OTHERS, [0] * FIELDS)
        return row

    def rates(self, now_s: float) -> Rates:
        """Return the rates of the busiest names, and of all others together. Call it regularly."""
        if now_s >= self._current_start_s + PERIOD_S:
            self._previous, self._current = self._current, {}
            self._previous_start_s, self._current_start_s = self._current_start_s, now_s
        rows = [*self._previous.copy().items(), *self._current.copy().items()]
        requests: dict[str, int] = {}
        for name, row in rows:
            requests[name] = requests.get(name, 0) + sum(row[HISTOGRAM:])
        busiest = set(sorted(requests, key=requests.__getitem__)[-REPORTED_MAX:])
        groups: dict[str, list[list[int]]] = {}
        for name, row in rows:
            groups.setdefault(name if name in busiest else OTHERS, []).append(row)
        elapsed_s = max(now_s - self._previous_start_s, 1.0)
        return {name: _per_second(group, elapsed_s) for name, group in groups.items()}


def _per_second(rows: list[list[int]], elapsed_s: float) -> list[tuple[int, float]]:
    totals = [sum([row[at] for row in rows]) for at in range(FIELDS)]
    return [(at, round(total / elapsed_s, 3)) for at, total in enumerate(totals) if total]
