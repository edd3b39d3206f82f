"""The paths of MinIO's APIs that the shared port has to know."""

from __future__ import annotations

from typing import Final

PREFIX: Final = b"/minio/"
LIVE_PATH: Final = b"/minio/health/live"
"""Answers 200 as long as a worker runs, whatever the state of the cluster."""
HEALTH_PATHS: Final = frozenset(
    b"/minio/health/" + name for name in (b"live", b"ready", b"cluster", b"cluster/read")
)
METRICS_PAGES: Final = {
    b"/minio/v2/metrics/cluster": "cluster",
    b"/minio/v2/metrics/node": "node",
    b"/minio/v2/metrics/bucket": "bucket",
    b"/minio/prometheus/metrics": "cluster",
}
