"""Whether new security groups are stateful unless they say so: in one project, or in all."""

from __future__ import annotations

from collections.abc import Sequence

from atoll.json_types import Json
from net import model
from net.errors import AlreadyThere, StatefulnessNotFound
from net.model.rows import StatefulnessRow
from net.service.resource import ResourceType, pick
from net.service.transaction import Transaction

DEFAULTS = ResourceType(
    "default statefulness",
    model.statefulness,
    not_found=StatefulnessNotFound,
    also_visible=lambda _tx: model.statefulness.c.project_id == "",
)


def create(tx: Transaction, body: Json) -> StatefulnessRow:
    """Set the default of a project, or without one that of the cloud."""
    whose = {"project_id": body.get("of_project") or ""}
    if tx.count(DEFAULTS.table, **whose):
        raise AlreadyThere(f"default statefulness for {whose['project_id'] or 'all projects'}")
    return DEFAULTS.create(tx, body | whose)


def show(_tx: Transaction, rows: Sequence[StatefulnessRow]) -> list[Json]:
    """Return defaults as Neutron shows them."""
    return [pick(row, "id", "stateful") | {"project_id": row["project_id"] or None} for row in rows]


def is_stateful(tx: Transaction, project_id: str) -> bool:
    """Return the default that holds in a project."""
    rows = (row for one in (project_id, "") for row in tx.where(DEFAULTS.table, project_id=one))
    return next((row["stateful"] for row in rows), True)
