"""Four nodes with 3 copies, offered ten times their peak rate of Swift uploads.

The peak is the better of two closed loops that shed nothing. The overload follows a
schedule, with up to 3,000 connections to each node; when all wait for answers, fewer requests are
sent than scheduled. Large uploads use `Expect: 100-continue`.

Each refused large upload costs a connection. The nodes share two cores with the load generator.
The peak is measured first, so the ratio falls if the machine or its disk slows down during the run.

The quiet tenant is another account that writes and reads 4 KiB through all nodes in turn, one
request at a time. It competes with the overload for the same two cores, which a quarter of the
peak rate already keeps busy. The peak is measured again for it.
"""

from __future__ import annotations

import itertools
import json
import math
import statistics
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from typing import NamedTuple

from benchmarks.cloud import Cloud
from benchmarks.load import HOST, KIB, MIB
from benchmarks.open_loop import SHED, OpenLoop, Outcome
from benchmarks.quiet_tenant import QuietTenant
from benchmarks.report import Row, row
from benchmarks.store import scratch_folder

FACTOR = 10
RATIO_MIN = 0.7
CONNECTIONS_MAX = 3000
QUIET_RATIO_MAX = 3
QUIET_WARM_UP_S = 12
SIZES = {"4 KiB": 4 * KIB, "1 MiB": MIB}
_numbers = itertools.count()


class Overload(NamedTuple):
    """The peak rate, and what happened at `FACTOR` times that rate."""

    peak_per_s: float
    outcome: Outcome

    @property
    def errors(self) -> int:
        """How many requests were neither served nor shed."""
        statuses = self.outcome.statuses
        return statuses.total() - statuses[201] - statuses[SHED]


def run(quick: bool) -> list[Row]:
    """Measure everything; `quick` halves the time."""
    rows: list[Row] = []
    for name, size_bytes in SIZES.items():
        with scratch_folder() as folder, Cloud(folder / "data", ("--nodes", "4")) as cloud:
            result = overload(cloud, size_bytes, 5 if quick else 10)
            rows += _rows(name, result)
            if size_bytes < MIB:
                rows += quiet_rows(cloud, size_bytes, 10 if quick else 20)
    return rows


def overload(cloud: Cloud, size_bytes: int, duration_s: float) -> Overload:
    """Find the peak rate of a running cloud of several nodes, and then overload it."""
    load = _uploads(cloud, size_bytes)
    peak_per_s = _peak_per_s(load, size_bytes, duration_s)
    return Overload(peak_per_s, load(CONNECTIONS_MAX).run(FACTOR * peak_per_s, 5, duration_s))


def _peak_per_s(load: Callable[[int], OpenLoop], size_bytes: int, duration_s: float) -> float:
    counts = (8, 32) if size_bytes >= MIB else (32, 128)
    return max(load(count).run(math.inf, 2, duration_s / 2).served_per_s for count in counts)


def quiet_rows(cloud: Cloud, size_bytes: int, duration_s: float) -> list[Row]:
    """Time another account's requests alone, and then beside the overload."""
    tenant = QuietTenant.create(cloud, _ports(cloud))
    alone = tenant.latencies_s(3, duration_s)
    load = _uploads(cloud, size_bytes)
    peak_per_s = _peak_per_s(load, size_bytes, duration_s)
    with ProcessPoolExecutor(1) as pool:  # a thread would wait for the load generator's GIL
        beside = pool.submit(tenant.latencies_s, QUIET_WARM_UP_S, duration_s)
        flood = load(CONNECTIONS_MAX).run(FACTOR * peak_per_s, QUIET_WARM_UP_S, duration_s)
    rows = []
    for method, latencies_s in beside.result().items():
        (median, tail), (usual, usual_tail) = map(_percentiles_ms, (latencies_s, alone[method]))
        name = f"median {method} latency of a second account during the overload, ms"
        target, ok = f"ratio <= {QUIET_RATIO_MAX}", tail <= QUIET_RATIO_MAX * usual_tail
        rows.append(row(name, median, usual))
        rows.append(row("99th percentile, ms", tail, usual_tail, target=target, ok=ok))
    name = "requests/s served to the overloading account meanwhile, against the peak"
    return [*rows, _rate_row(name, flood, peak_per_s)]


def _rate_row(name: str, outcome: Outcome, peak_per_s: float) -> Row:
    target, ok = f"ratio >= {RATIO_MIN:g}", outcome.served_per_s >= RATIO_MIN * peak_per_s
    return row(name, outcome.served_per_s, peak_per_s, target=target, ok=ok)


def _percentiles_ms(latencies_s: list[float]) -> tuple[float, float]:
    cuts = statistics.quantiles(latencies_s, n=100, method="inclusive")
    return 1000 * cuts[49], 1000 * cuts[98]


def _ports(cloud: Cloud) -> list[int]:
    nodes = json.loads((cloud.data / "nodes.json").read_text())["nodes"]
    return [int(node["listen"].rpartition(":")[2]) for node in nodes]


def _uploads(cloud: Cloud, size_bytes: int) -> Callable[[int], OpenLoop]:
    """Return a function from the connections for each node to a load generator."""
    prefix = cloud.create("overload")
    headers = {"Host": HOST, "Content-Length": str(size_bytes), **cloud.worker.headers}
    if size_bytes >= MIB:
        headers["Expect"] = "100-continue"
    lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())

    def head() -> bytes:
        return f"PUT {prefix}{next(_numbers)} HTTP/1.1\r\n{lines}\r\n".encode()

    return partial(OpenLoop, _ports(cloud), head, bytes(size_bytes))


def _rows(name: str, result: Overload) -> list[Row]:
    peak_per_s, outcome = result
    title = f"PUT {name}, requests/s served under overload against the peak"
    return [
        _rate_row(title, outcome, peak_per_s),
        row("requests/s sent against the peak", outcome.sent / outcome.duration_s, peak_per_s),
        row("requests/s shed", outcome.statuses[SHED] / outcome.duration_s),
        row("median latency of served requests, s", statistics.median(outcome.latencies_s or [0])),
        row("other errors", result.errors, target="0", ok=not result.errors),
    ]
