"""Counting metrics in plain integers and dictionaries, without locks or files, in one thread."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Mapping, Sequence
from typing import Final

from atoll.invariant import invariant
from atoll.metrics.table import Metric

Labels = tuple[str, ...]
LABEL_SETS_MAX: Final = 256
OTHER: Final = "other"


class Counter(dict[Labels, float]):
    """Counts what happened: ``requests["GET", "200"] += 1``; without labels, ``sent[()] += n``.

    Once there are `LABEL_SETS_MAX` sets of labels, new sets are counted together as "other".
    """

    __slots__ = ("metric",)

    def __init__(self, metric: Metric) -> None:
        super().__init__()
        self.metric = metric

    def __missing__(self, labels: Labels) -> float:
        return 0

    def __setitem__(self, labels: Labels, value: float) -> None:
        if len(self) >= LABEL_SETS_MAX and labels not in self:
            others = (OTHER,) * len(labels)
            super().__setitem__(others, self[others] + value)
            return
        super().__setitem__(labels, value)


class Gauge(Counter):
    """Holds a current value: ``connections[()] = n``."""

    __slots__ = ()

    def set_all(self, values: Mapping[Labels, float]) -> None:
        """Replace all values. Other label sets become 0: a published series is permanent."""
        for labels in list(self.keys()):
            self[labels] = 0.0
        for labels, value in values.items():
            self[labels] = value


class Histogram:
    """Counts durations in buckets: ``seconds.observe(0.012, "GET")``."""

    __slots__ = ("_bounds", "metric", "series")

    def __init__(self, metric: Metric) -> None:
        self.metric = metric
        self._bounds = metric.bounds
        self.series: dict[Labels, list[float]] = {}

    def observe(self, value: float, *labels: str) -> None:
        """Count one value.

        Args:
            value: in the metric's unit.
            labels: values of the metric's labels.
        """
        series = self.series.get(labels) or self._add_series(labels)
        series[bisect_left(self._bounds, value)] += 1
        series[-1] += value

    def merge(self, counts: Sequence[int], total: float, *labels: str) -> None:
        """Count many values, given the count for each bucket and the values' sum."""
        series = self.series.get(labels) or self._add_series(labels)
        for bucket, count in enumerate(counts):
            series[bucket] += count
        series[-1] += total

    def _add_series(self, labels: Labels) -> list[float]:
        if len(self.series) >= LABEL_SETS_MAX:
            labels = (OTHER,) * len(labels)
        return self.series.setdefault(labels, [0.0] * (len(self._bounds) + 2))


class Metrics:
    """The metrics that one process counts."""

    def __init__(self) -> None:
        self._counters: dict[str, Counter] = {}
        self._gauges: dict[str, Gauge] = {}
        self._histograms: dict[str, Histogram] = {}

    def numbers(self) -> list[Counter | Gauge]:
        """Return the counters and gauges in use."""
        return [*self._counters.values(), *self._gauges.values()]

    def histograms(self) -> list[Histogram]:
        """Return the histograms in use."""
        return list(self._histograms.values())

    def counter(self, metric: Metric) -> Counter:
        """Return the counter of a metric; the same one each time."""
        invariant(metric.kind == "counter", "a metric is used as what it is", name=metric.name)
        return self._counters.setdefault(metric.name, Counter(metric))

    def gauge(self, metric: Metric) -> Gauge:
        """Return the gauge of a metric; the same one each time."""
        invariant(metric.kind == "gauge", "a metric is used as what it is", name=metric.name)
        return self._gauges.setdefault(metric.name, Gauge(metric))

    def histogram(self, metric: Metric) -> Histogram:
        """Return the histogram of a metric; the same one each time."""
        invariant(metric.kind == "histogram", "a metric is used as what it is", name=metric.name)
        return self._histograms.setdefault(metric.name, Histogram(metric))
