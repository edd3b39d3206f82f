"""Graphs of a server's load, from the meters of its guest."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from itertools import pairwise
from typing import Final, NamedTuple

from atoll.times import format_time
from atoll.web import HttpError
from dashboard.formatting import memory, parse_time, speed
from dashboard.graphs import Graph, plot
from dashboard.page_context import PageContext, Resource, optional
from metering.settings import MeteringSettings

Series = Mapping[int, float]
"""Values by the start of their period, in seconds since 1970."""


class TimeRange(NamedTuple):
    """A time range that ends now."""

    start_label: str
    granularity_s: int
    points: int


RANGES: Final[Mapping[str, TimeRange]] = {
    "hour": TimeRange("1 hour ago", 60, 60),
    "day": TimeRange("1 day ago", 300, 288),
    "week": TimeRange("7 days ago", 3600, 168),
    "month": TimeRange("30 days ago", 3600, 720),
    "year": TimeRange("1 year ago", 86_400, 365),
}
LIVE_RANGE: Final = "hour"
"""The only range that is redrawn while the page is open; the others have too many points."""


async def find_graphs(context: PageContext, server: Resource, name: str) -> list[Graph]:
    """Return a server's graphs for one of `RANGES`; none if servers are not metered.

    Raises:
        HttpError: the range is unknown.
    """
    if name not in RANGES:
        raise HttpError(400, f"{name[:20]!r} is not a time range. Use {', '.join(RANGES)}.")
    settings = context.dashboard.config[MeteringSettings]
    if not context.has("metering") or "instance" not in settings.collect:
        return []
    if context.is_following and name != LIVE_RANGE:
        return []
    interval_s, (_, granularity_s, points) = settings.guest_interval_s, RANGES[name]
    step_s, now_s = max(granularity_s, interval_s), int(context.now_s)
    periods = range((now_s - granularity_s * points) // step_s * step_s, now_s + 1, step_s)
    created_s = parse_time(server["created"]).timestamp()
    end_s = (now_s // interval_s + 1) * interval_s

    async def rate(kind: str, *metrics: str) -> Series:
        counters = await _read(context, kind, server["id"], metrics, "max", periods)
        return rates(counters, step_s, created_s, end_s)

    async def mean(metric: str) -> Series:
        series = await _read(context, "instance", server["id"], [metric], "mean", periods)
        return series[0] if series else {}

    flavor = server["flavor"]
    cpu = {at_s: ns / 1e9 for at_s, ns in (await rate("instance", "cpu")).items()}
    title, used = "Memory", await mean("memory.usage")
    if not used and (used := await mean("memory.resident")):  # the guest has no balloon driver
        title = "Memory on the host"
    disks = await rate("instance_disk", "disk.device.read.bytes", "disk.device.write.bytes")
    traffic = await rate(
        "instance_network_interface", "network.incoming.bytes", "network.outgoing.bytes"
    )
    return [
        _graph("vCPUs", cpu, periods, flavor["vcpus"], lambda vcpus: f"{vcpus:.2f}"),
        _graph(title, used, periods, flavor["ram"], _format_memory),
        _graph("Disks", disks, periods, 1e5, speed),
        _graph("Network", traffic, periods, 1e4, speed),
    ]


def rates(counters: Sequence[Series], step_s: int, created_s: float, end_s: int) -> Series:
    """Return the summed increase per second of counters, from their last value in each period.

    Args:
        created_s: when the counters were 0.
        end_s: the end of the latest sample's interval, which cuts the current period short.
    """
    sums: defaultdict[int, float] = defaultdict(float)
    for counter in counters:
        values = sorted(counter.items())
        if values and 0 <= created_s - values[0][0] < step_s:
            values.insert(0, (values[0][0] - step_s, 0.0))
        for (_, before), (at_s, value) in pairwise(values):
            start_s = created_s if at_s <= created_s < at_s + step_s else at_s
            duration_s = min(at_s + step_s, end_s) - start_s
            sums[at_s] += (value - before) / max(duration_s, min(step_s, 60))
    return sums


async def _read(
    context: PageContext,
    kind: str,
    server_id: str,
    metrics: Sequence[str],
    method: str,
    periods: range,
) -> list[Series]:
    """Return a series for each metric of a server, or of each of its devices of a type."""
    body = {
        "operations": ["metric", *([metric, method] for metric in metrics)],
        "resource_type": kind,
        "search": {"=": {"id" if kind == "instance" else "instance_id": server_id}},
    }
    query = {
        "start": format_time(periods.start - periods.step),
        "granularity": str(periods.step),
        "needed_overlap": "0",
    }
    response = await optional(
        context.call("POST", "metering", "aggregates", query=query, body=body)
    )
    return [
        {
            int(parse_time(at).timestamp()): value
            for at, _, value in by_method[method]
            if value is not None
        }
        for by_metric in (response["measures"] if response else {}).values()
        for by_method in by_metric.values()
    ]


def _graph(
    title: str, series: Series, periods: range, top: float, describe: Callable[[float], str]
) -> Graph:
    """Return a graph whose scale reaches at least `top`. A guest that did not run counts as 0."""
    if periods[-1] not in series:
        periods = periods[:-1]  # its sample is not due yet
    values = [series.get(at_s, 0.0) for at_s in periods]
    if not any(at_s in series for at_s in periods):
        return Graph(title, "No measures yet", "")
    return plot(title, values, top, describe)


def _format_memory(mib: float) -> str:
    return memory(round(mib))
