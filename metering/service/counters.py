"""Counts what projects use, from what is known of each thing.

Each thing has a tally: all that is known of it, and until when it is counted. Whatever is learned,
only the difference between the two is written to the ledger. So it makes no difference in which
order news come, how often, or whether somebody counted in between.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final

from sqlalchemy import ColumnElement, delete, insert, select, update

from atoll.json_types import Json
from atoll.log import get_logger
from atoll.usage import Usage
from metering import model
from metering.service import anchors, ledger, metrics, policies, resources
from metering.service.identifiers import counted_ids
from metering.service.ledger import HOUR_MS, Entry, Total
from metering.service.monotonic_time import Anchor
from metering.service.transaction import Transaction, chunks, is_counted, metric_id_of
from metering.usage.readings import Signer
from metering.usage.timeline import Change, Span, Timeline, owed

TALLIES = model.tallies
DAY_MS: Final = 24 * HOUR_MS
DROPPED_MAX: Final = 500
"""Things that are forgotten in one transaction."""

log = get_logger()


@dataclass(frozen=True, slots=True)
class Counter:
    """Counts in one transaction.

    Attributes:
        tx: the transaction.
        signer: seals what is counted.
        now: the present.
        units: metric → its unit, of all that the cloud counts.
    """

    tx: Transaction
    signer: Signer
    now: Anchor
    units: Mapping[str, str]

    def learn(self, usage: Usage, change: Change) -> None:
        """Take note of a change of one thing, and count the thing until now."""
        (resource_id,) = counted_ids(self.tx, [usage])
        row = self.tx.row(select(TALLIES).where(TALLIES.c.resource_id == resource_id))
        old = timeline_of(row) if row else Timeline()
        known = replace(old.learn(change), until_ms=max(old.until_ms, self.now.axis_ms))
        if row and known.changes == old.changes and not usage.events:
            return  # it was told before
        events = dict(row["events"]) if row else {}
        counted = list(pieces(self.now, resource_id, owed(old, known)))
        counted += self._events(resource_id, usage, events)
        if row or usage.amounts or usage.events:
            self._show(resource_id, usage, known)
        self._write(counted)
        values = {
            "kind": usage.kind,
            "changes": [_packed(one) for one in known.settled().changes],
            "counted_ms": known.until_ms,
            "seen_ms": max(change.at_ms, row["seen_ms"] if row else 0),
            "events": events,
            "is_over": not known.changes[-1].amounts,
        }
        if row:
            is_it = TALLIES.c.resource_id == resource_id
            self.tx.connection.execute(update(TALLIES).where(is_it).values(values))
        else:
            self.tx.connection.execute(insert(TALLIES).values(resource_id=resource_id, **values))

    def count(self, until_ms: int, after: str, limit: int) -> str:
        """Count some of the things that are there until a time.

        Args:
            until_ms: on the axis of time.
            after: id of the last thing that was counted; empty to begin.
            limit: how many.

        Returns:
            The id of the last thing, or nothing if there are no more.
        """
        due = (
            TALLIES.c.resource_id > after,
            TALLIES.c.is_over.is_(False),
            TALLIES.c.counted_ms < until_ms,
        )
        some = select(TALLIES).where(*due).order_by(TALLIES.c.resource_id).limit(limit)
        rows = self.tx.rows(some)
        if not rows:
            return ""
        self._write(list(_owed_until(self.now, rows, until_ms)))
        last = str(rows[-1]["resource_id"])
        done = update(TALLIES).where(*due, TALLIES.c.resource_id <= last)
        self.tx.connection.execute(done.values(counted_ms=until_ms))
        return last if len(rows) == limit else ""

    def _write(self, entries: Sequence[Entry]) -> None:
        kept = policies.granularities(policies.get(self.tx, policies.USAGE))
        ledger.write(self.tx, self.signer, entries, kept)

    def _events(self, resource_id: str, usage: Usage, known: dict[str, int]) -> Iterator[Entry]:
        """Yield how many events there were since the last look, and note their totals."""
        more = {
            metric: total - known.get(metric, 0) if total >= known.get(metric, 0) else total
            for metric, total in usage.events.items()
        }
        known.update(usage.events)
        if any(more.values()):
            at_ms = self.now.moment.wall_ms
            yield Entry(resource_id, usage.project_id, at_ms, 0, more)

    def _show(self, resource_id: str, usage: Usage, known: Timeline) -> None:
        """Have a resource in the API for what is counted, with its metrics."""
        tx, table = self.tx, model.resources
        row = tx.row(select(table).where(table.c.id == resource_id))
        if row and not is_counted(row):  # somebody took the id of what is the cloud's
            log.warning("a resource made way for what the cloud counts", resource=resource_id)
            tx.connection.execute(delete(table).where(table.c.id == resource_id))
            row = None
        first, latest = known.changes[0], known.changes[-1]
        started_ms, ended_ms = (self.now.wall_ms(one.since_ms) for one in (first, latest))
        facts: Json = {
            "type": usage.kind,
            "project_id": latest.project_id,
            "user_id": usage.user_id or None,
            "ended_at": None if latest.amounts else ended_ms * 1000,
            "attributes": dict(usage.about),
        }
        if row is None:
            new: Json = {
                "id": resource_id,
                "original_resource_id": usage.id,
                "started_at": started_ms * 1000,
                "revision_start": tx.now_us,
                "created_by_user_id": "",
                "created_by_project_id": "",
                **facts,
            }
            tx.connection.execute(insert(table).values(new))
        elif any(row[name] != value for name, value in facts.items()):
            named = metrics.names_of(tx, [resource_id])[resource_id]
            resources.revise(tx, row, {**row, **facts}, named)
        self._show_metrics(resource_id, {*usage.amounts, *usage.events})

    def _show_metrics(self, resource_id: str, names: Iterable[str]) -> None:
        table = model.metrics
        ids = {metric_id_of(resource_id, name): name for name in names}
        there = set(self.tx.connection.scalars(select(table.c.id).where(table.c.id.in_(ids))))
        new = [
            {
                "id": metric_id,
                "name": name,
                "unit": self.units.get(name),
                "resource_id": resource_id,
                "archive_policy_name": policies.USAGE,
                "created_by_user_id": "",
                "created_by_project_id": "",
            }
            for metric_id, name in ids.items()
            if metric_id not in there
        ]
        if new:
            self.tx.connection.execute(insert(table), new)


def pieces(now: Anchor, resource_id: str, spans: Iterable[Span]) -> Iterator[Entry]:
    """Yield spans as they are written: by the wall clock, cut at hours, and long ones at days."""
    for span in spans:
        begin_ms, end_ms = now.wall_ms(span.begin_ms), now.wall_ms(span.end_ms)
        step_ms = HOUR_MS if end_ms - begin_ms <= DAY_MS else DAY_MS
        sign = -1 if span.is_withdrawn else 1
        while begin_ms < end_ms:
            next_ms = min(end_ms, (begin_ms // step_ms + 1) * step_ms)
            duration_ms = sign * (next_ms - begin_ms)
            yield Entry(resource_id, span.project_id, begin_ms, duration_ms, span.amounts)
            begin_ms = next_ms


def is_due(tx: Transaction) -> bool:
    """Return whether something is there that was not counted until the last full hour."""
    until_ms = anchors.present(tx).seen_ms(tx.moment.wall_ms // HOUR_MS * HOUR_MS)
    due = TALLIES.c.is_over.is_(False) & (TALLIES.c.counted_ms < until_ms)
    return tx.row(select(TALLIES.c.resource_id).where(due).limit(1)) is not None


def pending(tx: Transaction, *conditions: ColumnElement[bool]) -> list[Entry]:
    """Return what things have used since they were counted last; nothing is written.

    Args:
        tx: the transaction.
        conditions: on the table of tallies; without any, all things are meant.
    """
    now = anchors.present(tx)
    rows = tx.rows(select(TALLIES).where(TALLIES.c.is_over.is_(False), *conditions))
    return list(_owed_until(now, rows, now.axis_ms))


def used(tx: Transaction, month: str, project_id: str | None = None) -> dict[Total, int]:
    """Return what one project used in a month until now, or all."""
    found = ledger.totals(tx.connection, month, project_id)
    conditions = []
    if project_id is not None:
        mine = select(model.resources.c.id).where(model.resources.c.project_id == project_id)
        conditions.append(TALLIES.c.resource_id.in_(mine))
    for total, amount in ledger.sum_up(pending(tx, *conditions)).items():
        if total.month == month and project_id in (None, total.project_id):
            found[total] = found.get(total, 0) + amount
    return found


def drop_over(tx: Transaction, before_ms: int) -> int:
    """Forget things that are gone since some time; return how many."""
    is_old = TALLIES.c.is_over.is_(True) & (TALLIES.c.counted_ms < before_ms)
    old = select(TALLIES.c.resource_id).where(is_old).limit(DROPPED_MAX)
    gone = list(tx.connection.scalars(old))
    for ids in chunks(gone):
        tx.connection.execute(delete(TALLIES).where(TALLIES.c.resource_id.in_(ids)))
        tx.connection.execute(delete(model.resources).where(model.resources.c.id.in_(ids)))
    return len(gone)


def timeline_of(row: Json) -> Timeline:
    """Return what is known of a thing, until it was counted last."""
    return Timeline(tuple(Change(*one) for one in row["changes"]), row["counted_ms"])


def _owed_until(now: Anchor, rows: Iterable[Json], until_ms: int) -> Iterator[Entry]:
    for row in rows:
        old = timeline_of(row)
        known = replace(old, until_ms=max(old.until_ms, until_ms))
        yield from pieces(now, row["resource_id"], owed(old, known))


def _packed(change: Change) -> list[Any]:
    return [change.at_ms, change.since_ms, change.project_id, dict(change.amounts)]
