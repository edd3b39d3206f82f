"""Metrics: series of measures, alone or by name in a resource."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final
from uuid import UUID

from sqlalchemy import ColumnElement, delete, insert, or_, select, update

from atoll.failures import ConflictError, InvalidError
from atoll.json_types import Json
from atoll.listing import Page
from atoll.sql.paging import Rows, read_page
from metering import model
from metering.errors import CountedError, MissingError, NotYoursError
from metering.service import policies, rollups
from metering.service.rollups import Measure
from metering.service.transaction import Transaction, chunks, is_counted

KIND: Final = "Metric"
METRICS = model.metrics


def seen(tx: Transaction) -> ColumnElement[bool]:
    """Return the condition of the metrics that the caller sees."""
    visible = select(model.resources.c.id).where(tx.sees(model.resources))
    return or_(tx.sees(METRICS), METRICS.c.resource_id.in_(visible))


def get(tx: Transaction, metric_id: str) -> Json:
    """Return a metric.

    Raises:
        MissingError: there is none, or none that the caller sees.
    """
    try:
        is_it = METRICS.c.id == str(UUID(metric_id))
    except ValueError as error:
        raise MissingError(KIND, metric_id) from error
    found = tx.row(select(METRICS).where(is_it, seen(tx)))
    if found is None:
        raise MissingError(KIND, metric_id)
    return found


def get_named(tx: Transaction, resource: Json, name: str) -> Json:
    """Return a metric of a resource that the caller sees.

    Raises:
        MissingError: the resource has none of that name.
    """
    mine = METRICS.c.resource_id == resource["id"]
    found = tx.row(select(METRICS).where(mine, METRICS.c.name == name))
    if found is None:
        raise MissingError(KIND, name)
    return found


def get_many(tx: Transaction, metric_ids: Sequence[str]) -> list[Json]:
    """Return metrics, in the order of their ids.

    Raises:
        MissingError: one is missing.
    """
    found: dict[str, Json] = {}
    for ids in chunks(list(metric_ids)):
        for row in tx.rows(select(METRICS).where(METRICS.c.id.in_(ids), seen(tx))):
            found[row["id"]] = row
    for metric_id in metric_ids:
        if metric_id not in found:
            raise MissingError(KIND, metric_id)
    return [found[metric_id] for metric_id in metric_ids]


def find(tx: Transaction, page: Page) -> Rows:
    """Return a page of the metrics that the caller sees."""
    return read_page(tx.connection, select(METRICS).where(seen(tx)), METRICS, page)


def names_of(tx: Transaction, resource_ids: Iterable[str]) -> dict[str, dict[str, str]]:
    """Return the metrics of resources: resource → name → id."""
    found: dict[str, dict[str, str]] = {id_: {} for id_ in resource_ids}
    for ids in chunks(list(found)):
        wanted = select(METRICS.c.resource_id, METRICS.c.name, METRICS.c.id)
        for row in tx.connection.execute(wanted.where(METRICS.c.resource_id.in_(ids))):
            found[row.resource_id][row.name] = row.id
    return found


def create(tx: Transaction, told: Mapping[str, Any], resource_id: str | None = None) -> Json:
    """Make a metric.

    Args:
        tx: the transaction.
        told: its `name`, `unit` and `archive_policy_name`, as far as they are asked for.
        resource_id: whose it is to be.

    Raises:
        InvalidError: it needs a name, or there is no such policy.
        ConflictError: the resource has one of that name.
    """
    name = told.get("name")
    if name is not None and "/" in name:
        raise InvalidError("'/' is not supported in metric name")
    if resource_id is not None:
        mine = (METRICS.c.resource_id == resource_id) & (METRICS.c.name == name)
        if tx.row(select(METRICS.c.id).where(mine)):
            raise ConflictError(f"Named metric {name} already exists")
    tx.check_quota("metrics", METRICS)
    row = {
        "id": tx.new_id(),
        "name": name,
        "unit": told.get("unit"),
        "resource_id": resource_id,
        "archive_policy_name": policies.policy_of(tx, name or "", told.get("archive_policy_name")),
        **tx.created(),
    }
    tx.connection.execute(insert(METRICS).values(row))
    return row


def adopt(tx: Transaction, resource_id: str, name: str, metric_id: str) -> None:
    """Make a metric that stands alone one of a resource.

    Raises:
        MissingError: there is none that the caller may change.
        ConflictError: it belongs to a resource already.
    """
    metric = get(tx, metric_id)
    check_change(tx, metric)
    if metric["resource_id"] not in (None, resource_id):
        raise ConflictError(f"{KIND} {metric_id} belongs to another resource.")
    values = {"resource_id": resource_id, "name": name}
    tx.connection.execute(update(METRICS).where(METRICS.c.id == metric["id"]).values(values))


def remove(tx: Transaction, metric: Json) -> None:
    """Delete a metric with its measures.

    Raises:
        CountedError: it is the cloud's own.
    """
    check_change(tx, metric)
    tx.connection.execute(delete(METRICS).where(METRICS.c.id == metric["id"]))


def check_change(tx: Transaction, metric: Json) -> None:
    """See that the caller may change a metric that they see.

    Raises:
        CountedError: it is the cloud's own.
        NotYoursError: only its resource is the caller's.
    """
    if is_counted(metric):
        raise CountedError(KIND, metric["name"])
    if not tx.may_change(metric):
        raise NotYoursError(KIND, metric["id"])


def add_measures(tx: Transaction, added: Sequence[tuple[Json, Sequence[Measure]]]) -> None:
    """Add measures to metrics.

    Raises:
        CountedError: one of the metrics is the cloud's own.
    """
    for metric, _ in added:
        check_change(tx, metric)
    by_name = {policy["name"]: policy for policy in policies.list_all(tx)}
    kept = {metric["id"]: by_name[metric["archive_policy_name"]] for metric, _ in added}
    lengths = {id_: policies.granularities(policy) for id_, policy in kept.items()}
    measures = (measure for _, measures in added for measure in measures)
    rollups.add(tx.connection, measures, lengths)
    now_s = tx.moment.wall_ms // 1000
    for name in {policy["name"] for policy in kept.values()}:
        ids = [id_ for id_, policy in kept.items() if policy["name"] == name]
        for some in chunks(ids):
            rollups.trim(tx.connection, name, dict(by_name[name]["definition"]), now_s, *some)


def show(tx: Transaction, rows: Iterable[Json]) -> list[Json]:
    """Return metrics as Gnocchi shows them, with their policies."""
    by_name = {policy["name"]: policies.show(policy) for policy in policies.list_all(tx)}
    return [
        {
            **{name: row[name] for name in ("id", "name", "unit", "resource_id")},
            **creator(row),
            "archive_policy": by_name[row["archive_policy_name"]],
        }
        for row in rows
    ]


def creator(row: Mapping[str, Any]) -> Json:
    """Return who made something, as Gnocchi shows it."""
    user, project = row["created_by_user_id"], row["created_by_project_id"]
    return {
        "creator": f"{user}:{project}" if user else "",
        "created_by_user_id": user,
        "created_by_project_id": project,
    }
