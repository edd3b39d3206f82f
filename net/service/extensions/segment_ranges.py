"""Network segment ranges: the VNIs and VLAN tags from which segmentation ids are allocated.

A project allocates from its own ranges first, then from the shared ones. While a network type and
physical network have no shared range, every id that no project has reserved is available.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from sqlalchemy import select

from atoll.json_types import Json
from net import model
from net.errors import InvalidInput, NoSegmentLeft, RangeInUse, RangeNotFound, RangesOverlap
from net.model.rows import SegmentRangeRow
from net.service.resource import ResourceType, pick
from net.service.transaction import Transaction

RANGES = ResourceType("network segment range", model.segment_ranges, not_found=RangeNotFound)
ID_MAX = {"vlan": 4094, "vxlan": 2**24 - 1}
SIZE_MAX = 65_536
"""The maximum size of a range, since its API view lists every available id."""

_MEDIUM = ("network_type", "physical_network")


def create(tx: Transaction, body: Json) -> SegmentRangeRow:
    """Create a segment range, shared or reserved for one project."""
    if (body["network_type"] == "vlan") != bool(body.get("physical_network")):
        raise InvalidInput("physical_network is required for a VLAN range, and only allowed there")
    owner = "" if body.get("shared", True) else body["project_id"]
    return _checked(tx, RANGES.create(tx, {**body, "project_id": owner}))


def change(tx: Transaction, row: SegmentRangeRow, changes: Json) -> SegmentRangeRow:
    """Update a segment range; it must still contain the ids in use."""
    changed = _checked(tx, RANGES.change(tx, row, changes))
    if any(number not in _ids(changed) for number in _used(tx, row)):
        raise RangeInUse(row["id"])
    return changed


def remove(tx: Transaction, row: SegmentRangeRow) -> None:
    """Delete a segment range that no network uses."""
    if _used(tx, row):
        raise RangeInUse(row["id"])
    RANGES.remove(tx, row)


def show(tx: Transaction, rows: Sequence[SegmentRangeRow]) -> list[Json]:
    """Return ranges as Neutron shows them."""
    views = RANGES.show(tx, rows)
    for row, view in zip(rows, views, strict=True):
        used = _used(tx, row)
        view |= {"default": False, "shared": not view["project_id"]}
        view["used"] = {str(number): project for number, project in used.items()}
        view["available"] = [number for number in _ids(row) if number not in used]
    return views


def free_id(tx: Transaction, medium: Json, project_id: str) -> int:
    """Return a free segmentation id for a project's network."""
    rows = tx.rows(select(RANGES.table).filter_by(**medium), SegmentRangeRow)
    own, shared = (
        [_ids(row) for row in rows if row["project_id"] == one] for one in (project_id, "")
    )
    reserved = [_ids(row) for row in rows if row["project_id"] not in (project_id, "")]
    for ids in (*own, *(shared or [range(1, ID_MAX[medium["network_type"]] + 1)])):
        for number in _rotated(tx, ids):
            is_reserved = any(number in one for one in reserved)
            if not is_reserved and not tx.count(model.segments, **medium, segmentation_id=number):
                return number
    raise NoSegmentLeft


def _rotated(tx: Transaction, ids: range) -> Iterator[int]:
    """Yield ids from a random start, since a lagging host may still use the one freed last."""
    start = int.from_bytes(tx.random.randbytes(3)) % len(ids)
    yield from ids[start:]
    yield from ids[:start]


def _ids(row: SegmentRangeRow) -> range:
    return range(row["minimum"], row["maximum"] + 1)


def _used(tx: Transaction, row: SegmentRangeRow) -> dict[int, str]:
    """Return segmentation id → project id, for the ids of a range that are in use."""
    number = model.segments.c.segmentation_id
    statement = select(number).filter_by(**pick(row, *_MEDIUM)).join(model.networks)
    within = statement.where(number.between(row["minimum"], row["maximum"]))
    rows = tx.rows(within.add_columns(model.networks.c.project_id))
    return {one["segmentation_id"]: one["project_id"] for one in rows}


def _checked(tx: Transaction, row: SegmentRangeRow) -> SegmentRangeRow:
    low, high, top = row["minimum"], row["maximum"], ID_MAX[row["network_type"]]
    if not 1 <= low <= high <= min(top, low + SIZE_MAX - 1):
        raise InvalidInput(f"a range has 1 to {min(top, SIZE_MAX)} ids between 1 and {top}")
    for other in tx.rows(select(RANGES.table).filter_by(**pick(row, *_MEDIUM)), SegmentRangeRow):
        is_alike = other["id"] != row["id"] and bool(other["project_id"]) == bool(row["project_id"])
        if is_alike and other["minimum"] <= high and low <= other["maximum"]:
            raise RangesOverlap(other["id"])
    return row
