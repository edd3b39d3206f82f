"""Sums the recent rates in the nodes' reports for `atoll top`."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from atoll.console import format_size, table_lines
from atoll.status import MEASURES
from storage.model import activity
from storage.node.report import Report, roster_of

_MEASURES: Final = {
    "operation": activity.OPERATION_RATES,
    "bucket": activity.BUCKET_RATES,
    "node": activity.OPERATION_RATES,
    "device": activity.DEVICE_RATES,
}
_LATENCIES: Final = {"P50-MS": "latency_p50_s", "P99-MS": "latency_p99_s"}
_REQUEST_COLUMNS: Final = {
    "REQUESTS/S": "requests_per_s",
    "4XX/S": "client_errors_per_s",
    "5XX/S": "errors_per_s",
    "IN/S": "received_bytes_per_s",
    "OUT/S": "sent_bytes_per_s",
    **_LATENCIES,
}
_DEVICE_COLUMNS: Final = {"REQUESTS/S": "requests_per_s", "ERRORS/S": "errors_per_s", **_LATENCIES}

Json = dict[str, Any]
Reports = Mapping[str, Report | None]


def summarize(reports: Reports, grouping: str) -> list[Json]:
    """Return the rates by operation, bucket, node or device, the busiest first."""
    roster = roster_of(reports)
    rows: dict[str, list[float]] = defaultdict(lambda: [0.0] * activity.FIELDS)
    for address, report in reports.items():
        node = roster.name(address)
        for rates in _measures(report, _MEASURES[grouping]):
            if grouping == "node":
                rates = {node: [field for fields in rates.values() for field in fields]}
            for name, fields in rates.items():
                row = rows[f"{name} on {node}" if grouping == "device" else name]
                for position, rate in fields:
                    row[position] += rate
    views = [_view(name, rows[name], _columns(grouping)) for name in sorted(rows)]
    return sorted(views, key=lambda view: -view["requests_per_s"])


def unreported_nodes(reports: Reports) -> list[str]:
    """Return the nodes that are down, or too old to report rates."""
    roster = roster_of(reports)
    return sorted(
        roster.name(address)
        for address, report in reports.items()
        if not list(_measures(report, activity.OPERATION_RATES))
    )


def table(grouping: str, views: Sequence[Json]) -> list[str]:
    """Return the lines of a table."""
    columns = _columns(grouping)
    rows = ([view["name"], *(_cell(key, view[key]) for key in columns.values())] for view in views)
    return table_lines([grouping.upper(), *columns], rows, right=columns)


def _columns(grouping: str) -> Mapping[str, str]:
    return _DEVICE_COLUMNS if grouping == "device" else _REQUEST_COLUMNS


def _measures(report: Report | None, name: str) -> Iterator[activity.Rates]:
    for role in report["roles"] if report else ():
        if role["phase"] == "running" and name in role["status"].get(MEASURES, {}):
            yield role["status"][MEASURES][name]


def _view(name: str, row: Sequence[float], columns: Mapping[str, str]) -> Json:
    histogram = row[activity.HISTOGRAM :]
    values = {
        "requests_per_s": sum(histogram),
        "client_errors_per_s": row[activity.CLIENT_ERRORS],
        "errors_per_s": row[activity.SERVER_ERRORS],
        "received_bytes_per_s": row[activity.RECEIVED],
        "sent_bytes_per_s": row[activity.SENT],
        "latency_p50_s": activity.quantile_s(histogram, 0.5),
        "latency_p99_s": activity.quantile_s(histogram, 0.99),
    }
    return {"name": name} | {key: values[key] for key in columns.values()}


def _cell(key: str, value: float | None) -> str | None:
    if value is None:
        return None
    if "bytes" in key:
        return format_size(value)
    return f"{value * 1000:.2f}" if key in _LATENCIES.values() else f"{value:.1f}"
