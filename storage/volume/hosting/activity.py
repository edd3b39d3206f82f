"""The activity of each volume on this node, for Prometheus and for `atoll volume top`."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import trio

from atoll.log import get_logger
from atoll.metrics.snapshots import Snapshot, write_snapshot
from atoll.ticking import rest
from native.volume_counters import LATENCY_BOUNDS_S, Counters, Totals
from storage.volume.metrics import VOLUME_BYTES, VOLUME_DEBT, VOLUME_LATENCY, VOLUME_REQUESTS
from storage.volume.model import SCRATCH_POOL
from storage.volume.nbd.exports import Exports
from storage.volume.top import Activity, Json, rates
from storage.volume.volumes import Volumes

INTERVAL_S: Final = 5.0
BUSIEST_MAX: Final = 20
_BUCKETS: Final = [bisect_left(VOLUME_LATENCY.bounds, bound) for bound in LATENCY_BOUNDS_S]

log = get_logger()


async def read_activity(volumes: Volumes, exports: Exports) -> list[Activity]:
    """Return the totals of the volumes that are open here, or have clients here."""
    families = {one.register.key: one.register.family for one in volumes.owner.open.values()}
    families |= exports.families()
    activities = []
    for key, family in sorted(families.items()):
        await trio.lowlevel.checkpoint()
        totals = (exports.counters.get(key) or Counters()).read()
        by_name = {operation.name.lower(): value for operation, value in totals.items()}
        pool, _, name = key.partition("/")
        activities.append(Activity(pool, name, by_name, volumes.cleaner.debt_bytes(family)))
    return activities


async def publish_activity(
    volumes: Volumes,
    exports: Exports,
    folder: Path,
    process: str,
    busiest: list[Json] | None = None,
) -> None:
    """Keep the metrics of each volume current, and the rates in `busiest`, until cancelled."""
    published, sampled_s = None, trio.current_time() - INTERVAL_S
    before: list[Activity] = []
    while True:
        # Scratch volumes have random names, so each backup would leave new series.
        current = [one for one in await read_activity(volumes, exports) if one.pool != SCRATCH_POOL]
        if busiest is not None:
            busiest[:] = (
                []
                if current == before
                else _busiest(before, current, trio.current_time() - sampled_s)
            )
        before, sampled_s = current, trio.current_time()
        if current != published:
            try:
                await volumes.world.threads.run(write_snapshot, folder, process, _snapshot(current))
                published = current
            except OSError as error:
                log.warning("cannot publish metrics; will retry", reason=str(error))
        await rest(INTERVAL_S)


def _busiest(before: Sequence[Activity], after: Sequence[Activity], elapsed_s: float) -> list[Json]:
    views = rates(before, after, elapsed_s)[:BUSIEST_MAX]
    return [one for one in views if one["read"]["requests_per_s"] or one["write"]["requests_per_s"]]


def _snapshot(activities: Sequence[Activity]) -> Snapshot:
    series = {
        (activity.pool, activity.name, operation): totals
        for activity in activities
        for operation, totals in activity.totals.items()
    }
    return {
        VOLUME_REQUESTS: {labels: totals.requests for labels, totals in series.items()},
        VOLUME_BYTES: {labels: totals.size_bytes for labels, totals in series.items()},
        VOLUME_LATENCY: {labels: _histogram(t) for labels, t in series.items() if t.requests},
        VOLUME_DEBT: {(one.pool, one.name): one.debt_bytes for one in activities},
    }


def _histogram(totals: Totals) -> list[float]:
    counts = [0.0] * (len(VOLUME_LATENCY.bounds) + 1)
    for bucket, count in zip([*_BUCKETS, -1], totals.histogram, strict=True):
        counts[bucket] += count
    return [*counts, totals.latency_s]
