"""Stores samples of guests' load as measures. They are neither signed nor billed.

As in Ceilometer, each disk and network interface is a resource with an `instance_id`. Unlike there,
a cumulative meter never decreases: it continues when a guest restarts or migrates.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from sqlalchemy import bindparam, delete, insert, select, update

from atoll.usage import Load
from metering import model
from metering.model import ResourceRow, SampledRow
from metering.protocol import DEVICE_TYPES, LOAD_METERS
from metering.service import policies, rollups, types
from metering.service.identifiers import alias_of
from metering.service.rollups import Measure
from metering.service.transaction import Transaction, chunks, is_cloud_owned, metric_id_of

POLICY: Final = policies.GUESTS
RETENTION: Final[Mapping[int, int]] = {60: 6 * 60, 300: 2 * 288, 3600: 31 * 24, 86_400: 400}
"""The policy's initial definition: granularity in seconds → points."""
METHODS: Final = ("mean", "min", "max", "sum", "count", "last", "rate:mean")
COARSE_S: Final = 300
SHORT_POINTS: Final = 360
DROPPED_MAX: Final = 100
SAMPLED, RESOURCES = model.sampled, model.resources


class _Subject(NamedTuple):
    """A server or a device, with its sampled values."""

    id: str
    type: str
    name: str
    server: ResourceRow
    values: Mapping[str, int]


def prepare(tx: Transaction, interval_s: int) -> None:
    """Create the archive policy and the types of devices; idempotent.

    An interval of less than a minute becomes a further granularity.
    """
    table = model.policies
    stored = tx.row(select(table).where(table.c.name == POLICY))
    kept = dict(stored["definition"]) if stored else RETENTION
    if interval_s < min(RETENTION):
        kept = {interval_s: SHORT_POINTS, **kept}
    definition = [list(pair) for pair in sorted(kept.items())]
    if stored is None:
        tx.insert(table, name=POLICY, definition=definition, aggregation_methods=list(METHODS))
    else:
        tx.update(table, table.c.name == POLICY, definition=definition)
    for kind in DEVICE_TYPES:
        types.prepare(tx, kind, ("instance_id", "name"))


def record(tx: Transaction, loads: Sequence[Load], at_ms: int, interval_s: int = 60) -> None:
    """Add the samples of some servers to their metrics.

    Periods longer than `COARSE_S` get only the last sample of each such step, and the first one
    after a gap. That nearly halves the cost, and counters still have their exact value at the end.
    """
    is_step_end = (at_ms // 1000 + interval_s) % COARSE_S == 0
    # One guest with two devices of the same name must not fail the whole batch.
    subjects = {subject.id: subject for subject in _subjects(tx, loads)}.values()
    of_servers = SAMPLED.c.server_id.in_([load.server_id for load in loads])
    stored = {row["resource_id"]: row for row in tx.where(SAMPLED, of_servers)}
    measures: list[Measure] = []
    coarse: list[Measure] = []
    updates = []
    for subject in subjects:
        row = stored.get(subject.id) or _register(tx, subject)
        if row["at_ms"] == at_ms:
            continue  # another control process has stored this poll
        counters = dict(row["counters"])
        is_coarse = is_step_end or at_ms - row["at_ms"] >= COARSE_S * 1000
        for name, meter in LOAD_METERS[subject.type].items():
            if (value := subject.values.get(name)) is not None:
                if meter.is_cumulative:
                    last, total = counters.get(name, (0, 0))
                    counters[name] = value, total + (value - last if value >= last else value)
                    value = counters[name][1]
                measures.append(Measure(metric_id_of(subject.id, name), at_ms, float(value)))
                if is_coarse:
                    coarse.append(measures[-1])
        updates.append({"row_id": subject.id, "counters": counters, "at_ms": at_ms})
    if updates:
        tx.execute(update(SAMPLED).where(SAMPLED.c.resource_id == bindparam("row_id")), updates)
    for granularity_s in policies.granularities(policies.get(tx, POLICY)):
        due = coarse if granularity_s > COARSE_S else measures
        kept = dict.fromkeys((measure.metric_id for measure in due), (granularity_s,))
        rollups.add(tx.connection, rollups.gather(due, kept))


def create_metrics(tx: Transaction, resource_id: str, kind: str) -> None:
    """Create the sampled metrics that a resource lacks."""
    meters, table = LOAD_METERS.get(kind, {}), model.metrics
    if not meters:
        return
    existing = tx.column(select(table.c.name).where(table.c.resource_id == resource_id))
    common = {"resource_id": resource_id, "archive_policy_name": POLICY}
    rows = [
        {"id": metric_id_of(resource_id, name), "name": name, "unit": meter.unit, **common}
        for name, meter in meters.items()
        if name not in existing
    ]
    if rows:
        tx.execute(insert(table), rows)


def end_devices(tx: Transaction, server_id: str, ended_at: int | None) -> None:
    """Give a server's devices the `ended_at` of the server."""
    devices = select(SAMPLED.c.resource_id).where(SAMPLED.c.server_id == server_id)
    tx.update(RESOURCES, RESOURCES.c.id.in_(devices), ended_at=ended_at)


def drop_orphans(tx: Transaction) -> int:
    """Delete some devices whose server has expired; return their number."""
    is_orphan = SAMPLED.c.server_id.not_in(select(RESOURCES.c.id))
    orphans = tx.column(select(SAMPLED.c.resource_id).where(is_orphan).limit(DROPPED_MAX))
    for ids in chunks(orphans):
        tx.execute(delete(RESOURCES).where(RESOURCES.c.id.in_(ids)))
    return len(orphans)


def _subjects(tx: Transaction, loads: Sequence[Load]) -> Iterator[_Subject]:
    servers = tx.by_id(RESOURCES, (load.server_id for load in loads))
    for load in loads:
        server = servers.get(load.server_id)
        if server is None or server["type"] != "instance" or not is_cloud_owned(server):
            continue  # its first usage notification is still in transit
        yield _Subject(server["id"], "instance", "", server, load.values)
        for device in load.devices:
            device_id = alias_of(device.kind, f"{server['id']}-{device.name}")
            yield _Subject(device_id, device.kind, device.name, server, device.values)


def _register(tx: Transaction, subject: _Subject) -> SampledRow:
    """Prepare a server or a device for its first sample."""
    server = subject.server
    if subject.type in DEVICE_TYPES:
        device: ResourceRow = {
            **server,
            "id": subject.id,
            "type": subject.type,
            "original_resource_id": f"{server['id']}-{subject.name}",
            "started_at": min(tx.now_us, server["ended_at"] or tx.now_us),
            "revision_start": tx.now_us,
            "attributes": {"instance_id": server["id"], "name": subject.name},
        }
        tx.insert(RESOURCES, **device)
    create_metrics(tx, subject.id, subject.type)
    row = SampledRow(resource_id=subject.id, server_id=server["id"], at_ms=0, counters={})
    tx.insert(SAMPLED, **row)
    return row
