"""Metrics whose label values come and go, such as the names of volumes.

A series in the multiprocess files is permanent, and their number is small. So a process writes
these series to a file of their own instead, and replaces all of it each time.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import astuple
from itertools import accumulate
from pathlib import Path
from typing import Any

from atoll.metrics.hot import Labels
from atoll.metrics.table import Metric
from atoll.world.ownership import open_shared

SUFFIX = ".snapshot"
Snapshot = Mapping[Metric, Mapping[Labels, float | Sequence[float]]]
"""The value of a histogram is the count in each bucket, followed by the sum."""


def write_snapshot(folder: Path, process: str, snapshot: Snapshot) -> None:
    """Replace the series of a process. Blocks; raises OSError."""
    content = [(astuple(metric), list(series.items())) for metric, series in snapshot.items()]
    partial = folder / f"{process}.partial"
    with open(partial, "wb", opener=open_shared) as file:
        file.write(json.dumps(content).encode())
    partial.replace(folder / f"{process}{SUFFIX}")


class SnapshotCollector:
    """A collector for prometheus-client, of the snapshots in a folder."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def collect(self) -> Iterator[Any]:
        """Yield a family for each metric."""
        for path in self._folder.glob(f"*{SUFFIX}"):
            with suppress(FileNotFoundError):
                for fields, series in json.loads(path.read_bytes()):
                    yield _family(Metric(*fields), series)


def _family(metric: Metric, series: Sequence[tuple[Labels, Any]]) -> Any:
    from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily

    if metric.kind == "histogram":
        histogram = HistogramMetricFamily(metric.name, metric.help, labels=metric.labels)
        bounds = (*map(repr, metric.bounds), "+Inf")
        for labels, (*counts, total) in series:
            histogram.add_metric(labels, list(zip(bounds, accumulate(counts), strict=True)), total)
        return histogram
    kind = CounterMetricFamily if metric.kind == "counter" else GaugeMetricFamily
    family = kind(metric.name, metric.help, labels=metric.labels)
    for labels, value in series:
        family.add_metric(labels, value)
    return family
