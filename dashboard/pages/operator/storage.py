"""The store's traffic, the I/O of volumes, and the buckets of all projects."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from dashboard.formatting import latency, rate, speed
from dashboard.graphs import plot
from dashboard.page_context import PageContext, View
from dashboard.routing import page

RANGES: Final = {"hour": "1 hour ago", "day": "1 day ago"}
_GRAPHS: Final[Mapping[str, tuple[str, float, Callable[[float], str]]]] = {
    "received_bytes_per_s": ("Uploads", 1e4, speed),
    "sent_bytes_per_s": ("Downloads", 1e4, speed),
    "latency_p50_s": ("Median latency", 0.001, latency),
    "latency_p99_s": ("99th percentile", 0.001, latency),
    "server_errors_per_s": ("Server errors", 0.1, rate),
    "client_errors_per_s": ("Client errors", 0.1, rate),
    "requests_per_s": ("Requests", 1, rate),
}
"""Field of a period → the graph's title, the least top of its scale, and its unit."""


async def show_performance(context: PageContext) -> View:
    """Show graphs of the store's throughput, latency and errors, and the busiest volumes."""
    name = context.query.get("range") or "hour"
    performance = await context.get("admin", "performance", name)
    graphs = [
        plot(title, [period[field] or 0 for period in performance["periods"]], top, describe)
        for field, (title, top, describe) in _GRAPHS.items()
    ]
    volumes = sorted(
        performance["volumes"],
        key=lambda one: -one["read"]["requests_per_s"] - one["write"]["requests_per_s"],
    )
    return View(
        "operator/performance.html",
        graphs=graphs,
        missing=performance["missing_nodes"],
        range=name,
        ranges=RANGES,
        volumes=volumes,
    )


async def list_all_buckets(context: PageContext) -> View:
    """Show the largest buckets of all projects."""
    return View("operator/buckets.html", usage=await context.get("admin", "buckets"))


ROUTES = (
    *page("/operator/performance", show_performance),
    *page("/operator/buckets", list_all_buckets),
)
