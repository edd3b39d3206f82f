"""Four nodes with 3 copies, offered ten times their peak rate of Swift uploads.

The peak is the better of two closed loops that shed nothing. The overload follows a
schedule, with up to 3,000 connections to each node; when all wait for answers, fewer requests are
sent than scheduled. Large uploads use `Expect: 100-continue`.

Each refused large upload costs a connection. The nodes share two cores with the load generator.
The peak drifts as the store fills, so the reference is its mean before and after the overload.

The overload first runs alone, and then beside a quiet account, which writes and reads 4 KiB through
each node: at first every 5 s, and then one request after another.
"""

from __future__ import annotations

import itertools
import json
import math
import statistics
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from contextlib import closing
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
WARM_UP_S = 5
QUIET_INTERVALS_S = {"every 5 s": 5, "without pauses": 0}
SIZES = {"4 KiB": 4 * KIB, "1 MiB": MIB}
_numbers = itertools.count()


class Overload(NamedTuple):
    """The peak rate, and what happened at `FACTOR` times that rate."""

    peak_per_s: float
    outcome: Outcome


def run(quick: bool) -> list[Row]:
    """Measure everything; `quick` halves the time."""
    rows: list[Row] = []
    for name, size_bytes in SIZES.items():
        with scratch_folder() as folder, Cloud(folder / "data", ("--nodes", "4")) as cloud:
            rows += measure(cloud, name, size_bytes, 5 if quick else 10)
    return rows


def overload(cloud: Cloud, size_bytes: int, duration_s: float) -> Overload:
    """Find the peak rate of a running cloud of several nodes, and then overload it.

    A refusal can take 30 s, so each request may need its own connection. If the machine is so fast
    that they would run out, the size is doubled until the generator can keep its schedule.
    """
    load = _uploads(cloud, size_bytes)
    peak_per_s = _peak_per_s(load, size_bytes, duration_s)
    if FACTOR * peak_per_s * (WARM_UP_S + duration_s) > CONNECTIONS_MAX * len(_ports(cloud)):
        return overload(cloud, 2 * size_bytes, duration_s)
    outcome = load(CONNECTIONS_MAX).run(FACTOR * peak_per_s, WARM_UP_S, duration_s)
    return Overload(peak_per_s, outcome)


def _peak_per_s(load: Callable[[int], OpenLoop], size_bytes: int, duration_s: float) -> float:
    counts = (8, 32) if size_bytes >= MIB else (32, 128)
    return max(load(count).run(math.inf, 3, duration_s / 2).served_per_s for count in counts)


def measure(cloud: Cloud, name: str, size_bytes: int, duration_s: float) -> list[Row]:
    """Overload a cloud, first without the quiet account and then with it."""
    tenant, load = QuietTenant.create(cloud, _ports(cloud)), _uploads(cloud, size_bytes)
    # A thread would wait for the load generator's GIL.
    with ProcessPoolExecutor(1) as pool, closing(load(CONNECTIONS_MAX)) as flood:
        usual = pool.submit(tenant.latencies_s, 0, time.monotonic() + 3).result()
        before_per_s = _peak_per_s(load, size_bytes, duration_s)
        send_for = partial(flood.send_for, FACTOR * before_per_s)
        send_for(WARM_UP_S)
        alone = send_for(duration_s)
        phases = []
        for pace, interval_s in QUIET_INTERVALS_S.items():
            quiet = pool.submit(tenant.latencies_s, interval_s, time.monotonic() + duration_s)
            phases.append((pace, quiet, send_for(duration_s)))
        flood.drain()
    after_per_s = _peak_per_s(load, size_bytes, duration_s)
    peak_per_s = (before_per_s + after_per_s) / 2
    rows = _rows(f"PUT {name}, no second account", Overload(peak_per_s, alone))
    title = f"PUT {name}: peak rate after the overload, against before"
    rows.append(row(title, after_per_s, before_per_s))
    for pace, quiet, outcome in phases:
        total_per_s = outcome.served_per_s + len(quiet.result()["PUT"]) / duration_s
        phase = f"PUT {name}, a second account sends {pace}"
        rows += [_rate_row(phase, total_per_s, peak_per_s), _errors_row(phase, outcome)]
        for method, latencies_s in quiet.result().items():
            if not latencies_s:  # other requests took the whole phase
                continue
            # There are too few requests for a 99th percentile.
            for kind, pick in ("median", statistics.median), ("longest", max):
                title = f"{phase}: its {kind} {method} latency, ms"
                rows.append(row(title, 1000 * pick(latencies_s), 1000 * pick(usual[method])))
    return rows


def _rate_row(phase: str, served_per_s: float, peak_per_s: float) -> Row:
    target, ok = f"ratio >= {RATIO_MIN:g}", served_per_s >= RATIO_MIN * peak_per_s
    return row(f"{phase}: requests/s served", served_per_s, peak_per_s, target=target, ok=ok)


def _errors_row(phase: str, outcome: Outcome) -> Row:
    return row(f"{phase}: errors other than 503", outcome.errors, target="0", ok=not outcome.errors)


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


def _rows(phase: str, result: Overload) -> list[Row]:
    peak_per_s, outcome = result
    median_s = statistics.median(outcome.latencies_s or [0])
    return [
        _rate_row(phase, outcome.served_per_s, peak_per_s),
        row(f"{phase}: requests/s offered", outcome.sent / outcome.duration_s, peak_per_s),
        row(f"{phase}: requests/s refused with 503", outcome.statuses[SHED] / outcome.duration_s),
        row(f"{phase}: median latency of served requests, s", median_s),
        _errors_row(phase, outcome),
    ]
