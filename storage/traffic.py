"""A worker's counts of requests, for the dashboard's graphs and for `atoll top`."""

from __future__ import annotations

from collections.abc import Sequence

from storage.metrics import OTHER_OPERATION
from storage.model.activity import (
    BUCKET_RATES,
    FIELDS,
    HISTOGRAM,
    OPERATION_RATES,
    SENT,
    Activity,
    count_request,
)


class Traffic:
    """Counts the responses of a worker, whose name is unique in the cluster.

    Args:
        started_s: by the wall clock.
        now_s: by the monotonic clock.
    """

    def __init__(self, worker: str, started_s: float, now_s: float = 0.0) -> None:
        self._worker = worker
        self._started_s = started_s
        self._totals = [0] * FIELDS
        self._operations = Activity(now_s)
        self._buckets = Activity(now_s)

    def count(
        self,
        status: int,
        sent: int,
        received: int,
        duration_s: float,
        operation: str = "",
        bucket: str = "",
    ) -> None:
        """Count a response, with the sizes of both bodies in bytes."""
        count_request(self._totals, status, sent, received, duration_s)
        count_request(self._operations.row(operation), status, sent, received, duration_s)
        if bucket:
            count_request(self._buckets.row(bucket), status, sent, received, duration_s)

    def merge(self, histogram: Sequence[int], sent: int, operation: str, bucket: str) -> None:
        """Count many successful reads, given the histogram of their durations."""
        for row in (self._totals, self._operations.row(operation), self._buckets.row(bucket)):
            row[SENT] += sent
            for position, count in enumerate(histogram, HISTOGRAM):
                row[position] += count

    def report(self) -> dict[str, object]:
        """Return the totals for the worker's status."""
        return {"worker": self._worker, "started_s": self._started_s, "totals": list(self._totals)}

    def rates(self, now_s: float) -> dict[str, object]:
        """Return the recent rates for the worker's status."""
        return {
            OPERATION_RATES: self._operations.rates(now_s),
            BUCKET_RATES: self._buckets.rates(now_s),
        }


def describe_swift(method: str, path: str) -> tuple[str, str]:
    """Return the operation and the container, if any, of a request that is not S3's."""
    if not path.startswith(("/v1/", "/v1.0/")):
        return OTHER_OPERATION, ""
    container, _, name = path[1:].partition("/")[2].partition("/")[2].partition("/")
    level = "Object" if name else "Container" if container else "Account"
    return f"Swift{method.title()}{level}", container
