"""What a look at a service tells that nobody had told: it makes good what notifications missed."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TypeAlias

from sqlalchemy import select, update

from atoll.json_types import Json
from atoll.usage import Usage
from metering.model import resources
from metering.service import anchors
from metering.service.counters import TALLIES, timeline_of
from metering.service.identifiers import counted_ids
from metering.service.monotonic_time import Anchor
from metering.service.transaction import Transaction, chunks
from metering.usage.timeline import Change, Timeline

News: TypeAlias = tuple[Usage, Change]
"""What was seen of a thing, and how that changes what is known of it."""


def find_news(tx: Transaction, kind: str, seen: Sequence[Usage]) -> list[News]:
    """Return what was seen and not told.

    Args:
        tx: the transaction.
        kind: type of the things that were looked at.
        seen: all that there are, and maybe some that are gone; of one thing in the order of time.
    """
    now = anchors.present(tx)
    by_id: dict[str, list[Usage]] = {}
    for usage, resource_id in zip(seen, counted_ids(tx, list(seen)), strict=True):
        by_id.setdefault(resource_id, []).append(usage)
    told: dict[str, Json] = {}
    for ids in chunks(list(by_id)):
        for row in tx.rows(select(TALLIES).where(TALLIES.c.resource_id.in_(ids))):
            told[row["resource_id"]] = row
    news: list[News] = []
    for resource_id, usages in by_id.items():
        known_row = told.get(resource_id)
        known = timeline_of(known_row) if known_row else Timeline()
        events = known_row["events"] if known_row else {}
        if not _explains(known, usages):
            news += zip(usages, _changes(usages, now, known), strict=True)
        elif dict(usages[-1].events) != events:
            news.append((usages[-1], known.changes[-1]))
    there = (
        select(TALLIES, resources.c.original_resource_id)
        .outerjoin(resources, resources.c.id == TALLIES.c.resource_id)
        .where(TALLIES.c.kind == kind, TALLIES.c.is_over.is_(False))
    )
    for row in tx.rows(there):
        if row["resource_id"] not in by_id:
            owner = timeline_of(row).changes[-1].project_id
            own_id = row["original_resource_id"] or row["resource_id"]
            gone = Usage(kind=kind, id=own_id, project_id=owner, amounts={})
            news.append((gone, Change(now.axis_ms, row["seen_ms"], owner, {})))
    return news


def note_look(tx: Transaction, kind: str) -> None:
    """Note that all things of a type that are counted were in their service just now."""
    now = anchors.advance(tx)
    here = (TALLIES.c.kind == kind) & TALLIES.c.is_over.is_(False)
    tx.connection.execute(update(TALLIES).where(here).values(seen_ms=now.axis_ms))


def _explains(known: Timeline, usages: Sequence[Usage]) -> bool:
    """Return whether what is known of a thing leads to what was seen of it."""
    wanted = [_change(usage, 0, 0) for usage in usages]
    is_told = all(any(one.is_like(change) for change in known.changes) for one in wanted)
    return is_told and known.changes[-1].is_like(wanted[-1])


def _changes(usages: Sequence[Usage], now: Anchor, known: Timeline) -> list[Change]:
    """Return what was seen of a thing as changes.

    A service may know since when it is so. Where it does not, a change counts from now on, which is
    in the project's favour.
    """
    has_begun = any(change.amounts for change in known.changes)
    since = [min(now.axis_ms, now.seen_ms(one.since_ms)) if one.since_ms else 0 for one in usages]
    at = [*since[1:], now.axis_ms]
    return [
        _change(usage, at_ms, at_ms if has_begun and usage.amounts else since_ms or at_ms)
        for usage, at_ms, since_ms in zip(usages, at, since, strict=True)
    ]


def _change(usage: Usage, at_ms: int, since_ms: int) -> Change:
    return Change(at_ms, since_ms, usage.project_id, dict(usage.amounts))
