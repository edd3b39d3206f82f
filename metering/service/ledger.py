"""The ledger: usage readings in signed batches, and the monthly totals derived from them.

Only `write` adds to it. It stores a reading and updates the project's total and the metric's
rollups in one transaction, so that they always agree.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cache
from typing import Any, Final, NamedTuple, TypeVar

from sqlalchemy import Connection, Table, delete, func, insert, select, update

from metering import model
from metering.service import prices, rollups
from metering.service.rollups import Measure
from metering.service.transaction import Transaction, chunks, metric_id_of
from metering.usage.prices import PriceList, divide
from metering.usage.prices import month_of as month_of
from metering.usage.readings import READINGS_MAX, Batch, Reading, Signer

READINGS, BATCHES, TOTALS = model.readings, model.batches, model.totals
SUBTOTALS = model.subtotals
HOUR_MS: Final = 3_600_000
DROPPED_MAX: Final = 500
"""Batches that are deleted in one transaction."""


class Entry(NamedTuple):
    """A reading that has not been given its number yet."""

    resource_id: str
    project_id: str
    at_ms: int
    duration_ms: int
    amounts: Mapping[str, int]


class Total(NamedTuple):
    """The key of a monthly total."""

    project_id: str
    month: str
    metric: str


class Subtotal(NamedTuple):
    """The key of the part of a monthly total that has the price which took effect at `since_ms`."""

    project_id: str
    month: str
    metric: str
    since_ms: int


Key = TypeVar("Key", Total, Subtotal)


def write(
    tx: Transaction, signer: Signer, entries: Sequence[Entry], granularities: Sequence[int]
) -> None:
    """Append entries to the ledger, and update the totals and rollups.

    Args:
        entries: none may span two months.
        granularities: the period lengths of the rollups, in seconds.
    """
    previous = last_batch(tx.connection)
    for chunk in chunks(list(entries), READINGS_MAX):
        first = previous.last + 1 if previous else 1
        readings = [Reading(first + index, *entry) for index, entry in enumerate(chunk)]
        previous = signer.seal(previous, readings, tx.moment.wall_ms)
        tx.connection.execute(insert(READINGS), [_columns(one) for one in readings])
        tx.connection.execute(insert(BATCHES), _columns(previous))
    if entries:
        _add_sums(tx.connection, TOTALS, sum_up(entries))
        _add_sums(tx.connection, SUBTOTALS, sum_up_by_price(entries, prices.stored(tx.connection)))
        measures = list(measures_of(entries))
        kept = dict.fromkeys({one.metric_id for one in measures}, granularities)
        rollups.add(tx.connection, rollups.gather(measures, kept))


def sum_up(entries: Iterable[Entry | Reading]) -> dict[Total, int]:
    """Sum readings by project, month and metric: units times milliseconds, or events."""
    sums: dict[Total, int] = defaultdict(int)
    for entry in entries:
        month = month_of(entry.at_ms)
        for metric, amount in entry.amounts.items():
            sums[Total(entry.project_id, month, metric)] += amount * (entry.duration_ms or 1)
    return dict(sums)


def sum_up_by_price(
    entries: Iterable[Entry | Reading], price_list: PriceList
) -> dict[Subtotal, int]:
    """Like `sum_up`, but only the usage after a price change within its month, by that change."""
    sums: dict[Subtotal, int] = defaultdict(int)
    changes_in = cache(price_list.changes)
    for entry in entries:
        month = month_of(entry.at_ms)
        for metric, changes_ms in changes_in(month).items():
            if amount := entry.amounts.get(metric):
                for since_ms, part in divide(entry.at_ms, entry.duration_ms, changes_ms):
                    sums[Subtotal(entry.project_id, month, metric, since_ms)] += amount * part
    return dict(sums)


def measures_of(entries: Iterable[Entry | Reading]) -> Iterator[Measure]:
    """Yield readings as measures that are weighted by their duration in hours."""
    for entry in entries:
        weight = entry.duration_ms / HOUR_MS if entry.duration_ms else 1.0
        for metric, amount in entry.amounts.items():
            metric_id = metric_id_of(entry.resource_id, metric)
            yield Measure(metric_id, entry.at_ms, float(amount), weight)


def last_batch(connection: Connection) -> Batch | None:
    """Return the newest batch, if there is one."""
    row = connection.execute(select(BATCHES).order_by(BATCHES.c.number.desc()).limit(1)).first()
    return None if row is None else Batch(*row)


def read_batches(connection: Connection, after: int, limit: int) -> list[Batch]:
    """Return the batches that follow a number, in order."""
    newer = select(BATCHES).where(BATCHES.c.number > after).order_by(BATCHES.c.number)
    return [Batch(*row) for row in connection.execute(newer.limit(limit))]


def read_readings(connection: Connection, first: int, last: int) -> list[Reading]:
    """Return the stored readings whose numbers are in an inclusive range."""
    query = select(READINGS).where(READINGS.c.number.between(first, last))
    return [Reading(*row) for row in connection.execute(query.order_by(READINGS.c.number))]


def totals(connection: Connection, month: str, project_id: str | None = None) -> dict[Total, int]:
    """Return the stored totals of a month, for one project or for all."""
    query = select(TOTALS).where(TOTALS.c.month == month)
    if project_id is not None:
        query = query.where(TOTALS.c.project_id == project_id)
    ordered = query.order_by(TOTALS.c.project_id, TOTALS.c.metric)
    return {Total(*row[:3]): int(row.amount) for row in connection.execute(ordered)}


def subtotals(
    connection: Connection, month: str, project_id: str | None = None
) -> dict[Subtotal, int]:
    """Return the stored subtotals of a month, for one project or for all."""
    query = select(SUBTOTALS).where(SUBTOTALS.c.month == month)
    if project_id is not None:
        query = query.where(SUBTOTALS.c.project_id == project_id)
    return {
        Subtotal(row.project_id, month, row.metric, row.since_ms): int(row.amount)
        for row in connection.execute(query)
    }


def drop_old(connection: Connection, before_ms: int) -> int:
    """Delete some batches that were sealed before a time, with their readings.

    The newest of them stays without its readings, as the start of the hash chain.

    Returns:
        The number of batches; 0 if none is left to delete.
    """
    is_old = (BATCHES.c.sealed_ms < before_ms) & (func.length(BATCHES.c.digests) > 0)
    query = select(BATCHES).where(is_old).order_by(BATCHES.c.number).limit(DROPPED_MAX)
    batches = [Batch(*row) for row in connection.execute(query)]
    if batches:
        last = batches[-1]
        is_last = BATCHES.c.number == last.number
        connection.execute(update(BATCHES).where(is_last).values(digests=b""))
        connection.execute(delete(BATCHES).where(BATCHES.c.number < last.number))
        connection.execute(delete(READINGS).where(READINGS.c.number <= last.last))
    return len(batches)


def _add_sums(connection: Connection, table: Table, sums: Mapping[Key, int]) -> None:
    for chunk in chunks(sorted(sums)):
        projects, months = {one.project_id for one in chunk}, {one.month for one in chunk}
        near = select(table.c.amount, *(table.c[name] for name in chunk[0]._fields)).where(
            table.c.project_id.in_(projects), table.c.month.in_(months)
        )
        old = {tuple(key): int(amount) for amount, *key in connection.execute(near)}
        for key in chunk:
            row = {**key._asdict(), "amount": str(old.get(key, 0) + sums[key])}
            if key in old:
                is_row = [table.c[name] == value for name, value in key._asdict().items()]
                connection.execute(update(table).where(*is_row), {"amount": row["amount"]})
            else:
                connection.execute(insert(table), row)


def _columns(record: Reading | Batch) -> dict[str, Any]:
    return {name: getattr(record, name) for name in type(record).__slots__}
