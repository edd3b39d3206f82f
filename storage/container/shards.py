"""What a device does for the sharder: finds boundaries, and reads, copies and purges rows."""

from __future__ import annotations

import heapq
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import NamedTuple

from storage.container.server import owe_report, reclaim_row, recount
from storage.device.transaction import Decision, Transaction
from storage.model.container import read_container
from storage.model.index import Snapshot
from storage.model.mutation import ACCEPTED, CopyRows, Outcome, PurgeRows, Status
from storage.model.row import Row, read_row, remove_row, scan_rows, write_row
from storage.model.shards import is_plain, is_retired, refuses_rows
from storage.model.timestamp import ZERO
from storage.model.tuples import tuple_of
from storage.model.version_rows import read_version_row_name, versions_id

PAGE_ROWS_MAX = 1024
PURGED_ROWS_MAX = 1000
SURVEYED_ROWS_MAX = 2048


class SourcePage(NamedTuple):
    """A page of rows, with the state of their container in the same snapshot.

    Attributes:
        latest: the timestamp of the container's record; zero if the device has none.
        rows: including deleted ones.
        stop: where the next page starts; empty if there is none.
    """

    latest: bytes
    rows: list[tuple[bytes, Row]]
    stop: bytes


def read_source_page(
    snapshot: Snapshot, name_hash: bytes, owner_id: bytes, start: bytes
) -> SourcePage:
    """Return the rows of a container, or those of its versions, from a name on."""
    record = read_container(snapshot, name_hash)
    rows = list(islice(scan_rows(snapshot, owner_id, start), PAGE_ROWS_MAX + 1))
    stop = rows.pop()[0] if len(rows) > PAGE_ROWS_MAX else b""
    return SourcePage(ZERO if record is None else record.latest, rows, stop)


class Survey(NamedTuple):
    """The state of a walk over the rows of a container's objects and versions together.

    Attributes:
        position: where the walk continues; None after the last row.
        last_name: the object of the last live row.
        live_rows: how many were passed since the last boundary.
        all_rows: how many were passed in total, including deleted ones.
        boundary: if the walk stopped between two objects, the shortest string that separates them.
    """

    position: bytes | None = b""
    last_name: bytes = b""
    live_rows: int = 0
    all_rows: int = 0
    boundary: bytes = b""


def continue_survey(snapshot: Snapshot, container_id: bytes, state: Survey, rows: int) -> Survey:
    """Walk on to the next boundary, but over `SURVEYED_ROWS_MAX` rows at most.

    Args:
        rows: the minimum number of live rows between two boundaries.
    """
    position, last_name, live_rows, all_rows, _ = state
    for row_name, name, is_deleted in _all_rows(snapshot, container_id, position or b""):
        if all_rows - state.all_rows >= SURVEYED_ROWS_MAX:
            return Survey(row_name, last_name, live_rows, all_rows)
        if not is_deleted:
            if live_rows >= rows and name > last_name:
                return Survey(row_name, name, 0, all_rows, _separator(last_name, name))
            last_name, live_rows = name, live_rows + 1
        all_rows += 1
    return Survey(None, last_name, live_rows, all_rows)


def _all_rows(
    snapshot: Snapshot, container_id: bytes, start: bytes
) -> Iterator[tuple[bytes, bytes, bool]]:
    """Yield the name of each row, the name of its object, and whether the row is deleted."""
    objects = ((name, name, row.deleted) for name, row in scan_rows(snapshot, container_id, start))
    versions = (
        (name, read_version_row_name(name)[0].encode(), row.deleted)
        for name, row in scan_rows(snapshot, versions_id(container_id), start)
    )
    return heapq.merge(objects, versions)


def _separator(lower: bytes, upper: bytes) -> bytes:
    """Return the shortest prefix of `upper` that sorts after `lower`."""
    return next(upper[:size] for size in range(1, len(upper) + 1) if upper[:size] > lower)


def copy(txn: Transaction, ask: CopyRows) -> Decision:
    """Store rows in a target shard, except those for which it has newer ones."""
    owner = read_container(txn.batch, ask.owner_hash)
    if owner is None or ask.owner_id not in (owner.id, versions_id(owner.id)):
        return Decision(Outcome(Status.GONE))
    if not is_plain(owner) and refuses_rows(owner, ask.judged):
        return Decision(Outcome(Status.OUTDATED))
    changes: list[tuple[bytes, Row | None, Row]] = []
    is_vacant = _is_vacant(txn.batch, ask.owner_id, [name for name, _ in ask.rows])
    for name, fields in ask.rows:
        row = tuple_of(Row, fields)
        stored = None if is_vacant else read_row(txn.batch, ask.owner_id, name)
        if stored is None or stored.timestamp < row.timestamp:
            changes.append((name, stored, row))

    def effect() -> None:
        counters = txn.counters(ask.owner_id)
        for name, stored, row in changes:
            counters = counters.replace(name, stored, row)
            write_row(txn.batch, ask.owner_id, name, row)
            txn.saw(row.timestamp)
            if row.deleted:
                reclaim_row(txn, owner, ask.owner_id, name.decode(), row.timestamp)
        recount(txn, owner, ask.owner_hash, ask.owner_id, counters)
        owe_report(txn, owner, ask.account_hash, ask.owner_hash, changes[-1][2].timestamp)

    return Decision(ACCEPTED, effect if changes else None)


def _is_vacant(snapshot: Snapshot, owner_id: bytes, names: Sequence[bytes]) -> bool:
    """Return whether there is no row in the range of these names: one proof instead of one each."""
    following = next(scan_rows(snapshot, owner_id, min(names, default=b"")), None)
    return following is None or following[0] > max(names, default=b"")


def purge(txn: Transaction, ask: PurgeRows) -> Decision:
    """Remove some rows of a retired root or shard; the answer is MISSING once none are left."""
    owner = read_container(txn.batch, ask.name_hash)
    if owner is None or not is_retired(owner):
        return Decision(Outcome(Status.CONFLICT))
    for owner_id in (owner.id, versions_id(owner.id)):
        rows = list(islice(scan_rows(txn.batch, owner_id, b""), PURGED_ROWS_MAX))
        if rows:
            break
    else:
        return Decision(Outcome(Status.MISSING))

    def effect() -> None:
        counters = txn.counters(owner_id)
        for name, row in rows:
            counters = counters.replace(name, row, None)
            remove_row(txn.batch, owner_id, name)
        recount(txn, owner, ask.name_hash, owner_id, counters)

    return Decision(ACCEPTED, effect)
