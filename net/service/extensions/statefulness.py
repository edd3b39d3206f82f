"""The default of `stateful` for new security groups, per project or for the whole cloud."""

from __future__ import annotations

from collections.abc import Sequence

from atoll.json_types import Json
from net import model
from net.errors import AlreadyExists, StatefulnessNotFound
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
    """Set the default for a project, or for the cloud if no project is given."""
    scope = {"project_id": body.get("of_project") or ""}
    if tx.count(DEFAULTS.table, **scope):
        raise AlreadyExists(f"default statefulness for {scope['project_id'] or 'all projects'}")
    return DEFAULTS.create(tx, body | scope)


def show(_tx: Transaction, rows: Sequence[StatefulnessRow]) -> list[Json]:
    """Return defaults as Neutron shows them."""
    return [pick(row, "id", "stateful") | {"project_id": row["project_id"] or None} for row in rows]


def is_stateful(tx: Transaction, project_id: str) -> bool:
    """Return the default for a project: its own, else the cloud's, else true."""
    rows = (row for one in (project_id, "") for row in tx.where(DEFAULTS.table, project_id=one))
    return next((row["stateful"] for row in rows), True)
