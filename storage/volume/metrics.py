"""The metrics that each volume has; see `atoll.metrics.snapshots`."""

from __future__ import annotations

from atoll.metrics.table import Metric

_LABELS = ("pool", "volume", "operation")

VOLUME_REQUESTS = Metric(
    "atoll_volume_requests_total",
    "counter",
    "Successful requests of a volume's clients on this node: read, write, flush or trim. "
    "It restarts at zero after all of them have disconnected.",
    _LABELS,
)
VOLUME_BYTES = Metric(
    "atoll_volume_bytes_total", "counter", "Bytes that a volume's requests covered.", _LABELS
)
VOLUME_LATENCY = Metric(
    "atoll_volume_request_seconds",
    "histogram",
    "Time from receiving a volume's request to its completion.",
    _LABELS,
    tuple(4**power / 1e6 for power in range(3, 12)),  # a subset of the native counters' bounds
)
VOLUME_DEBT = Metric(
    "atoll_volume_cleaning_debt_bytes",
    "gauge",
    "Overwritten or trimmed data that is still stored, in one copy. Clones share one debt.",
    _LABELS[:2],
)

METRICS = (VOLUME_REQUESTS, VOLUME_BYTES, VOLUME_LATENCY, VOLUME_DEBT)
