"""Publishes metrics as Prometheus text, through prometheus-client's multiprocess files.

Source: https://prometheus.github.io/client_python/multiprocess/. The files are named after the role
instance instead of the process id. So a restarted instance continues its old counts, and dead
processes leave no files behind.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

from atoll.metrics.hot import Counter, Labels, Metrics
from atoll.metrics.snapshots import SUFFIX, SnapshotCollector
from atoll.metrics.table import Metric
from atoll.world.ownership import open_shared

FILE_SIZE_BYTES = 256 * 1024
CONTENT_TYPE = "text/plain; version=1.0.0; charset=utf-8"
_FILE_KINDS = ("counter", "gauge_sum", "histogram")
PROCESS_BYTES = len(_FILE_KINDS) * FILE_SIZE_BYTES


def clear(folder: Path) -> None:
    """Create the folder, and remove files of a former run from it.

    Raises:
        OSError: the disk failed.
    """
    folder.mkdir(parents=True, exist_ok=True, mode=0o700)
    # `metrics.folder` may name a folder that has other files.
    for pattern in (*(f"{kind}_*.db" for kind in _FILE_KINDS), f"*{SUFFIX}"):
        for file in list(folder.glob(pattern)):
            file.unlink()


def exposition(folder: Path) -> bytes:
    """Return the metrics of all processes in Prometheus' text format; takes milliseconds.

    Args:
        folder: where the processes publish.
    """
    from prometheus_client import CollectorRegistry, generate_latest
    from prometheus_client.multiprocess import MultiProcessCollector

    registry = CollectorRegistry()
    MultiProcessCollector(registry, path=str(folder))  # type: ignore[no-untyped-call]
    registry.register(SnapshotCollector(folder))
    return generate_latest(registry)


def read(folder: Path, metric: Metric) -> dict[Labels, float]:
    """Return a metric's sums over all processes, by the values of its labels.

    Args:
        folder: folder: where the processes publish.
        metric: a gauge or a counter.
    """
    from prometheus_client import CollectorRegistry
    from prometheus_client.multiprocess import MultiProcessCollector

    collector: Any = MultiProcessCollector(CollectorRegistry(), path=str(folder))  # type: ignore[no-untyped-call]
    return {
        tuple(sample.labels[name] for name in metric.labels): sample.value
        for family in collector.collect()
        for sample in family.samples
        if sample.name == metric.name
    }


def _create(path: Path) -> None:
    """Create or replace a file atomically: a scrape fails on one that is empty or disappears."""
    temporary = path.with_suffix(".new")
    try:
        with open(temporary, "wb", opener=open_shared) as file:
            os.posix_fallocate(file.fileno(), 0, FILE_SIZE_BYTES)
        temporary.replace(path)
    except OSError:
        temporary.unlink(missing_ok=True)
        raise


class Publisher:
    """Copies a process's counts into its files.

    Counters start from the values in existing files, so they never decrease while the cloud runs.
    """

    def __init__(self, metrics: Metrics, folder: Path, process: str) -> None:
        """Create the files and allocate all of their disk space.

        The files are mapped into memory: if the disk became full later, writing to a page without a
        disk block would kill the process.

        Args:
            metrics: the metrics to publish.
            folder: the folder, created by `clear`.
            process: name of the role instance.

        Raises:
            OSError: the disk is full.
        """
        for kind in _FILE_KINDS:
            path = folder / f"{kind}_{process}.db"
            if kind == "gauge_sum" or not path.exists():  # gauges start anew
                try:
                    _create(path)
                except OSError:  # a dead process's gauges use the space, and would look current
                    path.unlink(missing_ok=True)
                    _create(path)
        from prometheus_client.values import MultiProcessValue

        self._metrics = metrics
        self._folder = folder
        self._make: Any = MultiProcessValue(lambda: process)  # type: ignore[no-untyped-call]
        self._values: dict[tuple[str, str, Labels, str], tuple[Any, float]] = {}

    def publish(self) -> None:
        """Copy the present counts into the files."""
        for instrument in self._metrics.numbers():
            for labels, value in instrument.items():
                self._publish_number(instrument, labels, value)
        for histogram in self._metrics.histograms():
            for labels, series in histogram.series.items():
                self._publish_histogram(histogram.metric, labels, series)

    def close(self) -> None:
        """Unmap the files."""
        self._make.close_all_files()
        self._values.clear()

    def _publish_number(self, instrument: Counter, labels: Labels, value: float) -> None:
        metric = instrument.metric
        self._set(metric, metric.name, metric.labels, labels, value)

    def _publish_histogram(self, metric: Metric, labels: Labels, series: list[float]) -> None:
        bounds = (*(repr(bound) for bound in metric.bounds), "+Inf")
        for bound, count in zip(bounds, series[:-1], strict=True):
            self._set(
                metric, f"{metric.name}_bucket", (*metric.labels, "le"), (*labels, bound), count
            )
        self._set(metric, f"{metric.name}_sum", metric.labels, labels, series[-1])

    def _set(
        self, metric: Metric, name: str, label_names: Labels, labels: Labels, value: float
    ) -> None:
        key = (name, metric.name, labels, metric.kind)
        known = self._values.get(key)
        if known is None:
            family = metric.name.removesuffix("_total")
            mode = "sum" if metric.kind == "gauge" else ""
            # The library reads this when it first uses a file, and one process can have several
            # publishers, each with its own folder.
            os.environ["PROMETHEUS_MULTIPROC_DIR"] = str(self._folder)
            cell = self._make(
                metric.kind, family, name, label_names, labels, metric.help, multiprocess_mode=mode
            )
            base = 0.0 if metric.kind == "gauge" else cell.get()
            known = self._values[key] = (cell, base)
        cell, base = known
        cell.set(base + value)
