"""A worker's totals of requests, from which the dashboard draws its graphs."""

from __future__ import annotations

from bisect import bisect_left
from typing import Final

from atoll.metrics.table import LATENCY_BOUNDS_S

# Positions in the totals. Nodes exchange them, so another layout needs another name in the report.
RECEIVED: Final = 0
SENT: Final = 1
CLIENT_ERRORS: Final = 2
SERVER_ERRORS: Final = 3
HISTOGRAM: Final = 4
FIELDS: Final = HISTOGRAM + len(LATENCY_BOUNDS_S) + 1
_BOUNDS_S: Final = list(LATENCY_BOUNDS_S)


class Traffic:
    """Counts the responses of a worker, whose name is unique in the cluster."""

    def __init__(self, worker: str, started_s: float) -> None:
        self._worker = worker
        self._started_s = started_s
        self._totals = [0] * FIELDS

    def count(self, status: int, sent: int, received: int, duration_s: float) -> None:
        """Count a response, with the sizes of both bodies in bytes."""
        totals = self._totals
        totals[RECEIVED] += received
        totals[SENT] += sent
        totals[HISTOGRAM + bisect_left(_BOUNDS_S, duration_s)] += 1
        if status >= 400:
            totals[SERVER_ERRORS if status >= 500 else CLIENT_ERRORS] += 1

    def report(self) -> dict[str, object]:
        """Return the totals for the worker's status."""
        return {"worker": self._worker, "started_s": self._started_s, "totals": list(self._totals)}
