"""The ledger: readings in sealed batches, and what they sum up to.

`write` is the only way in. A reading, its part of the project's total and its part of the metric's
rollups are one transaction, so none can be there without the others.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

from sqlalchemy import Connection, delete, func, insert, select, update

from atoll.json_types import Json
from metering import model
from metering.service import rollups
from metering.service.rollups import Measure
from metering.service.transaction import Transaction, chunks, metric_id_of
from metering.usage.readings import READINGS_MAX, Batch, Reading, Signer

READINGS, BATCHES, TOTALS = model.readings, model.batches, model.totals
HOUR_MS: Final = 3_600_000
DROPPED_MAX: Final = 500
"""Batches that are dropped in one transaction."""


class Entry(NamedTuple):
    """What is to be written: a reading without its number."""

    resource_id: str
    project_id: str
    at_ms: int
    duration_ms: int
    amounts: Mapping[str, int]


class Total(NamedTuple):
    """What a total is of."""

    project_id: str
    month: str
    metric: str


def write(
    tx: Transaction, signer: Signer, entries: Sequence[Entry], granularities: Sequence[int]
) -> None:
    """Keep what was counted.

    Args:
        tx: the transaction.
        signer: seals the batches.
        entries: none of them spans two months.
        granularities: lengths of the periods for which rollups are kept, in seconds.
    """
    previous = last_batch(tx.connection)
    for some in chunks(list(entries), READINGS_MAX):
        first = previous.last + 1 if previous else 1
        readings = [Reading(first + index, *entry) for index, entry in enumerate(some)]
        previous = signer.seal(previous, readings, tx.moment.wall_ms)
        tx.connection.execute(insert(READINGS), [_columns(one) for one in readings])
        tx.connection.execute(insert(BATCHES).values(_columns(previous)))
    if entries:
        _add_totals(tx.connection, sum_up(entries))
        measures = list(measures_of(entries))
        kept = dict.fromkeys({one.metric_id for one in measures}, granularities)
        rollups.add(tx.connection, measures, kept)


def sum_up(entries: Iterable[Entry | Reading]) -> dict[Total, int]:
    """Return what readings amount to: units times milliseconds, or events."""
    sums: dict[Total, int] = defaultdict(int)
    for entry in entries:
        month = month_of(entry.at_ms)
        for metric, amount in entry.amounts.items():
            sums[Total(entry.project_id, month, metric)] += amount * (entry.duration_ms or 1)
    return dict(sums)


def measures_of(entries: Iterable[Entry | Reading]) -> Iterator[Measure]:
    """Yield readings as measures of their metrics, which weigh the hours that they lasted."""
    for entry in entries:
        weight = entry.duration_ms / HOUR_MS if entry.duration_ms else 1.0
        for metric, amount in entry.amounts.items():
            metric_id = metric_id_of(entry.resource_id, metric)
            yield Measure(metric_id, entry.at_ms, float(amount), weight)


def month_of(at_ms: int) -> str:
    """Return the month of a time, in UTC: "2026-12"."""
    return f"{datetime.fromtimestamp(at_ms / 1000, UTC):%Y-%m}"


def last_batch(connection: Connection) -> Batch | None:
    """Return the newest batch, if there is one."""
    row = connection.execute(select(BATCHES).order_by(BATCHES.c.number.desc()).limit(1)).first()
    return None if row is None else Batch(*row)


def read_batches(connection: Connection, after: int, limit: int) -> list[Batch]:
    """Return the batches that follow a number, in order."""
    newer = select(BATCHES).where(BATCHES.c.number > after).order_by(BATCHES.c.number)
    return [Batch(*row) for row in connection.execute(newer.limit(limit))]


def read_readings(connection: Connection, first: int, last: int) -> list[Reading]:
    """Return the readings with the numbers of a range, as far as they are there."""
    wanted = select(READINGS).where(READINGS.c.number.between(first, last))
    return [Reading(*row) for row in connection.execute(wanted.order_by(READINGS.c.number))]


def totals(connection: Connection, month: str, project_id: str | None = None) -> dict[Total, int]:
    """Return what was used in a month, by one project or by all."""
    wanted = select(TOTALS).where(TOTALS.c.month == month)
    if project_id is not None:
        wanted = wanted.where(TOTALS.c.project_id == project_id)
    ordered = wanted.order_by(TOTALS.c.project_id, TOTALS.c.metric)
    return {Total(*row[:3]): int(row.amount) for row in connection.execute(ordered)}


def drop_old(connection: Connection, before_ms: int) -> int:
    """Drop some of the batches that were sealed before a time, with their readings.

    The newest of them stays without its readings, so that the chain has a beginning.

    Returns:
        How many batches were dropped; 0 if there are no more.
    """
    is_old = (BATCHES.c.sealed_ms < before_ms) & (func.length(BATCHES.c.digests) > 0)
    some = select(BATCHES).where(is_old).order_by(BATCHES.c.number).limit(DROPPED_MAX)
    found = [Batch(*row) for row in connection.execute(some)]
    if found:
        last = found[-1]
        is_last = BATCHES.c.number == last.number
        connection.execute(update(BATCHES).where(is_last).values(digests=b""))
        connection.execute(delete(BATCHES).where(BATCHES.c.number < last.number))
        connection.execute(delete(READINGS).where(READINGS.c.number <= last.last))
    return len(found)


def _add_totals(connection: Connection, sums: Mapping[Total, int]) -> None:
    for some in chunks(sorted(sums)):
        projects, months = {one.project_id for one in some}, {one.month for one in some}
        near = select(TOTALS).where(TOTALS.c.project_id.in_(projects), TOTALS.c.month.in_(months))
        old = {Total(*row[:3]): int(row.amount) for row in connection.execute(near)}
        for total in some:
            row: Json = {**total._asdict(), "amount": str(old.get(total, 0) + sums[total])}
            if total in old:
                is_it = [TOTALS.c[name] == value for name, value in total._asdict().items()]
                connection.execute(update(TOTALS).where(*is_it).values(row))
            else:
                connection.execute(insert(TOTALS).values(row))


def _columns(record: Reading | Batch) -> dict[str, Any]:
    return {name: getattr(record, name) for name in type(record).__slots__}
