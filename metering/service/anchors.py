"""Stores how each boot's clock maps to metering's monotonic time; see `monotonic_time`."""

from __future__ import annotations

from sqlalchemy import insert

from atoll.world import Moment
from metering import model
from metering.service.monotonic_time import Anchor, first
from metering.service.transaction import Transaction

ANCHORS = model.anchors


def present(tx: Transaction) -> Anchor:
    """Return the mapping from the machine's clocks to monotonic time, as of this transaction."""
    own, newest = _find(tx, tx.moment.boot)
    latest = own or newest
    return first(tx.moment) if latest is None else latest.follow(tx.moment)


def advance(tx: Transaction) -> Anchor:
    """Like `present`, but also store the mapping from the machine's clocks to monotonic time."""
    anchor = present(tx)
    row = {
        "wall_ms": anchor.moment.wall_ms,
        "steady_ms": anchor.moment.steady_ms,
        "axis_ms": anchor.axis_ms,
    }
    boot = tx.moment.boot
    if not tx.update_by(ANCHORS, "boot", boot, **row):
        tx.connection.execute(insert(ANCHORS).values(boot=boot, **row))
    return anchor


def to_axis(tx: Transaction, now: Anchor, moment: Moment) -> int:
    """Convert a notification's timestamp to metering's monotonic time, capped at `now`."""
    own, _ = _find(tx, moment.boot)
    return min(now.axis_ms, (own or now).to_axis(moment))


def _find(tx: Transaction, boot: str) -> tuple[Anchor | None, Anchor | None]:
    """Return the stored clock mapping of a boot, and the newest mapping of any boot."""
    rows = sorted(tx.where(ANCHORS), key=lambda row: row["axis_ms"])
    by_boot = {
        row["boot"]: Anchor(Moment(row["wall_ms"], row["steady_ms"], row["boot"]), row["axis_ms"])
        for row in rows
    }
    return by_boot.get(boot), next(reversed(by_boot.values()), None)
