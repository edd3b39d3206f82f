"""Metrics: series of measures, alone or by name in a resource."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final
from uuid import UUID

from sqlalchemy import ColumnElement, delete, insert, or_, select, update

from atoll.failures import ConflictError, InvalidError
from atoll.listing import Page
from atoll.sql.paging import Rows, read_page
from metering import model
from metering.errors import CountedError, MissingError, NotYoursError
from metering.service import policies, rollups
from metering.service.rollups import Measure
from metering.service.work import Ref, Work, chunks, is_counted

KIND: Final = "Metric"
METRICS = model.metrics


def seen(work: Work) -> ColumnElement[bool]:
    """Return the condition of the metrics that the caller sees."""
    visible = select(model.resources.c.id).where(work.sees(model.resources))
    return or_(work.sees(METRICS), METRICS.c.resource_id.in_(visible))


def get(work: Work, metric_id: str) -> Ref:
    """Return a metric.

    Raises:
        MissingError: there is none, or none that the caller sees.
    """
    try:
        is_it = METRICS.c.id == str(UUID(metric_id))
    except ValueError as error:
        raise MissingError(KIND, metric_id) from error
    found = work.row(select(METRICS).where(is_it, seen(work)))
    if found is None:
        raise MissingError(KIND, metric_id)
    return found


def get_named(work: Work, resource: Ref, name: str) -> Ref:
    """Return a metric of a resource that the caller sees.

    Raises:
        MissingError: the resource has none of that name.
    """
    mine = METRICS.c.resource_id == resource["id"]
    found = work.row(select(METRICS).where(mine, METRICS.c.name == name))
    if found is None:
        raise MissingError(KIND, name)
    return found


def get_many(work: Work, metric_ids: Sequence[str]) -> list[Ref]:
    """Return metrics, in the order of their ids.

    Raises:
        MissingError: one is missing.
    """
    found: dict[str, Ref] = {}
    for ids in chunks(list(metric_ids)):
        for row in work.rows(select(METRICS).where(METRICS.c.id.in_(ids), seen(work))):
            found[row["id"]] = row
    for metric_id in metric_ids:
        if metric_id not in found:
            raise MissingError(KIND, metric_id)
    return [found[metric_id] for metric_id in metric_ids]


def find(work: Work, page: Page) -> Rows:
    """Return a page of the metrics that the caller sees."""
    return read_page(work.connection, select(METRICS).where(seen(work)), METRICS, page)


def names_of(work: Work, resource_ids: Iterable[str]) -> dict[str, dict[str, str]]:
    """Return the metrics of resources: resource → name → id."""
    found: dict[str, dict[str, str]] = {id_: {} for id_ in resource_ids}
    for ids in chunks(list(found)):
        wanted = select(METRICS.c.resource_id, METRICS.c.name, METRICS.c.id)
        for row in work.connection.execute(wanted.where(METRICS.c.resource_id.in_(ids))):
            found[row.resource_id][row.name] = row.id
    return found


def create(work: Work, told: Mapping[str, Any], resource_id: str | None = None) -> Ref:
    """Make a metric.

    Args:
        work: the transaction.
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
        if work.row(select(METRICS.c.id).where(mine)):
            raise ConflictError(f"Named metric {name} already exists")
    work.check_quota("metrics", METRICS)
    row = {
        "id": work.new_id(),
        "name": name,
        "unit": told.get("unit"),
        "resource_id": resource_id,
        "archive_policy_name": policies.policy_of(
            work, name or "", told.get("archive_policy_name")
        ),
        **work.created(),
    }
    work.connection.execute(insert(METRICS).values(row))
    return row


def adopt(work: Work, resource_id: str, name: str, metric_id: str) -> None:
    """Make a metric that stands alone one of a resource.

    Raises:
        MissingError: there is none that the caller may change.
        ConflictError: it belongs to a resource already.
    """
    metric = get(work, metric_id)
    check_change(work, metric)
    if metric["resource_id"] not in (None, resource_id):
        raise ConflictError(f"{KIND} {metric_id} belongs to another resource.")
    values = {"resource_id": resource_id, "name": name}
    work.connection.execute(update(METRICS).where(METRICS.c.id == metric["id"]).values(values))


def remove(work: Work, metric: Ref) -> None:
    """Delete a metric with its measures.

    Raises:
        CountedError: it is the cloud's own.
    """
    check_change(work, metric)
    work.connection.execute(delete(METRICS).where(METRICS.c.id == metric["id"]))


def check_change(work: Work, metric: Ref) -> None:
    """See that the caller may change a metric that they see.

    Raises:
        CountedError: it is the cloud's own.
        NotYoursError: only its resource is the caller's.
    """
    if is_counted(metric):
        raise CountedError(KIND, metric["name"])
    if not work.may_change(metric):
        raise NotYoursError(KIND, metric["id"])


def add_measures(work: Work, added: Sequence[tuple[Ref, Sequence[Measure]]]) -> None:
    """Add measures to metrics.

    Raises:
        CountedError: one of the metrics is the cloud's own.
    """
    for metric, _ in added:
        check_change(work, metric)
    by_name = {policy["name"]: policy for policy in policies.list_all(work)}
    kept = {metric["id"]: by_name[metric["archive_policy_name"]] for metric, _ in added}
    lengths = {id_: policies.granularities(policy) for id_, policy in kept.items()}
    measures = (measure for _, measures in added for measure in measures)
    rollups.add(work.connection, measures, lengths)
    now_s = work.moment.wall_ms // 1000
    for name in {policy["name"] for policy in kept.values()}:
        ids = [id_ for id_, policy in kept.items() if policy["name"] == name]
        for some in chunks(ids):
            rollups.trim(work.connection, name, dict(by_name[name]["definition"]), now_s, *some)


def show(work: Work, rows: Iterable[Ref]) -> list[Ref]:
    """Return metrics as Gnocchi shows them, with their policies."""
    by_name = {policy["name"]: policies.show(policy) for policy in policies.list_all(work)}
    return [
        {
            **{name: row[name] for name in ("id", "name", "unit", "resource_id")},
            **creator(row),
            "archive_policy": by_name[row["archive_policy_name"]],
        }
        for row in rows
    ]


def creator(row: Mapping[str, Any]) -> Ref:
    """Return who made something, as Gnocchi shows it."""
    user, project = row["created_by_user_id"], row["created_by_project_id"]
    return {
        "creator": f"{user}:{project}" if user else "",
        "created_by_user_id": user,
        "created_by_project_id": project,
    }
