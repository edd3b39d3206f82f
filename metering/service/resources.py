"""Resources: things that metrics are about, with what they were before they were changed."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from sqlalchemy import ColumnElement, delete, insert, select, true, update

from atoll.failures import ForbiddenError, InvalidError
from atoll.json_types import Json
from atoll.listing import Page
from atoll.sql.paging import Rows, read_page
from metering import model
from metering.errors import CountedError, MissingError, NotYoursError, TakenError
from metering.measures.times import read_time_s, show_time_us
from metering.service import metrics, types
from metering.service.identifiers import ALIAS_PREFIX, alias_of
from metering.service.transaction import Transaction, creator_of, is_counted, resource_id_of

KIND: Final = "Resource"
RESOURCES = model.resources
REVISIONS_MAX: Final = 100
"""Earlier versions that are kept of a resource."""
_TIMES: Final = ("started_at", "ended_at")
_OWN: Final = ("project_id", "user_id", *_TIMES)
"""What a client may say of any resource."""


def get(tx: Transaction, type_: str, name: str) -> Json:
    """Return a resource that the caller sees, by its id or by what its creator calls it.

    Raises:
        MissingError: there is none of this type.
    """
    if type_ != types.GENERIC:
        types.get(tx, type_)
    named = resource_id_of(name, creator_of(tx.caller))
    is_cloud_owned = RESOURCES.c.created_by_user_id == ""
    ways = (
        RESOURCES.c.id == alias_of(tx.caller.project_id, named),
        RESOURCES.c.id == named,
        is_cloud_owned & (RESOURCES.c.id == resource_id_of(name)),
        is_cloud_owned
        & RESOURCES.c.id.startswith(ALIAS_PREFIX)
        & (RESOURCES.c.original_resource_id == name),
    )
    for is_it in ways:
        if found := tx.row(select(RESOURCES).where(is_it, of_type(type_), tx.sees(RESOURCES))):
            return found
    raise MissingError(KIND, named)


def of_type(type_: str) -> ColumnElement[bool]:
    """Return the condition of a type; all resources are generic."""
    return true() if type_ == types.GENERIC else RESOURCES.c.type == type_


def find(tx: Transaction, type_: str, page: Page, *conditions: ColumnElement[bool]) -> Rows:
    """Return a page of the resources that the caller sees.

    Raises:
        MissingError: there is no such type.
    """
    types.get(tx, type_)
    wanted = select(RESOURCES).where(of_type(type_), tx.sees(RESOURCES), *conditions)
    return read_page(tx.connection, wanted, RESOURCES, page)


def create(tx: Transaction, type_: str, told: Mapping[str, Any]) -> Json:
    """Make a resource, with its metrics.

    Args:
        tx: the transaction.
        type_: its type.
        told: its `id`, attributes, and `metrics`: name → id, or what a new one is to be.

    Raises:
        InvalidError: an attribute cannot be.
        ForbiddenError: it would be another project's.
        TakenError: there is one of that id.
    """
    kind = types.get(tx, type_)
    name = told.get("id")
    if not isinstance(name, str) or not name or len(name) > 255 or "/" in name:
        raise InvalidError("Invalid input: a resource has an id of 1 to 255 letters, without '/'.")
    resource_id = _new_id(tx, name)
    tx.check_quota("resources", RESOURCES)
    own, attributes = _split(tx, told)
    row = {
        "id": resource_id,
        "type": type_,
        "original_resource_id": name,
        "project_id": None,
        "user_id": None,
        "started_at": tx.now_us,
        "ended_at": None,
        **own,
        "revision_start": tx.now_us,
        **tx.created(),
        "attributes": types.fill(kind, attributes),
    }
    _check_times(row)
    tx.connection.execute(insert(RESOURCES).values(row))
    set_metrics(tx, row, told.get("metrics") or {})
    return row


def _new_id(tx: Transaction, name: str) -> str:
    """Return the id of a new resource: an alias, if another project holds the one it asks for.

    Raises:
        TakenError: the caller sees a resource of that id.
    """
    own = resource_id_of(name, creator_of(tx.caller))
    alias = alias_of(tx.caller.project_id, own)
    ids = select(RESOURCES.c.id)
    if tx.row(ids.where(RESOURCES.c.id.in_((own, alias)), tx.sees(RESOURCES))):
        raise TakenError(KIND, name)
    is_held = own.startswith(ALIAS_PREFIX) or tx.row(ids.where(RESOURCES.c.id == own))
    return alias if is_held else own


def change(tx: Transaction, resource: Json, told: Mapping[str, Any]) -> Json:
    """Change attributes of a resource; what it was is kept as an earlier revision.

    Raises:
        InvalidError: an attribute cannot be.
        CountedError: it is the cloud's own.
    """
    check_change(tx, resource)
    own, attributes = _split(tx, told)
    kind = types.get(tx, resource["type"])
    filled = types.fill(kind, attributes, resource["attributes"])
    new = {**resource, **own, "attributes": filled}
    _check_times(new)
    old_metrics = metrics.names_of(tx, [resource["id"]])[resource["id"]]
    if told.get("metrics") is not None:
        wanted = told["metrics"]
        _check_metrics(wanted)
        gone = [name for name in old_metrics if name not in wanted]
        for name in gone:
            metrics.remove(tx, metrics.get_named(tx, resource, name))
        set_metrics(tx, resource, {k: v for k, v in wanted.items() if v != old_metrics.get(k)})
    if new != resource:
        new = revise(tx, resource, new, old_metrics)
    return new


def revise(tx: Transaction, old: Json, new: Json, old_metrics: Mapping[str, str]) -> Json:
    """Keep what a resource was, and replace it by what it is now."""
    new = {**new, "revision_start": max(tx.now_us, old["revision_start"] + 1)}
    table = model.revisions
    content = {**old, "metrics": dict(old_metrics)}
    row = {"resource_id": old["id"], "revision_end": new["revision_start"], "content": content}
    tx.connection.execute(insert(table).values(row))
    mine = table.c.resource_id == old["id"]
    numbers = select(table.c.number).where(mine).order_by(table.c.number.desc())
    if oldest := tx.row(numbers.offset(REVISIONS_MAX).limit(1)):
        tx.connection.execute(delete(table).where(mine, table.c.number <= oldest["number"]))
    tx.connection.execute(update(RESOURCES).where(RESOURCES.c.id == old["id"]).values(new))
    return new


def remove(tx: Transaction, resource: Json) -> None:
    """Delete a resource with its metrics.

    Raises:
        CountedError: it is the cloud's own.
    """
    check_change(tx, resource)
    tx.connection.execute(delete(RESOURCES).where(RESOURCES.c.id == resource["id"]))


def check_change(tx: Transaction, resource: Json) -> None:
    """See that the caller may change a resource that they see.

    Raises:
        CountedError: it is the cloud's own.
        NotYoursError: another project made it.
    """
    if is_counted(resource):
        raise CountedError(KIND, resource["original_resource_id"])
    if not tx.may_change(resource):
        raise NotYoursError(KIND, resource["id"])


def set_metrics(tx: Transaction, resource: Json, wanted: Mapping[str, Any]) -> None:
    """Give a resource metrics: by name, the id of one that is there, or what it is to be.

    Raises:
        InvalidError: it is neither.
        ConflictError: it has one of that name.
    """
    _check_metrics(wanted)
    for name, told in wanted.items():
        if isinstance(told, str):
            metrics.adopt(tx, resource["id"], name, told)
        else:
            metrics.create(tx, {**told, "name": name}, resource["id"])


def history(tx: Transaction, resource: Json) -> list[Json]:
    """Return all that is kept of what a resource was, oldest first, and what it is."""
    table = model.revisions
    old = select(table).where(table.c.resource_id == resource["id"]).order_by(table.c.number)
    shown = [
        _show(row["content"], row["content"]["metrics"], row["revision_end"])
        | row["content"]["attributes"]
        for row in tx.rows(old)
    ]
    return [*shown, *show(tx, [resource])]


def show(tx: Transaction, rows: Iterable[Json], type_: str = "") -> list[Json]:
    """Return resources as Gnocchi shows them, with their metrics.

    Args:
        tx: the transaction.
        rows: the resources.
        type_: whose attributes are shown; by default those of each resource's own.
    """
    rows = list(rows)
    named = metrics.names_of(tx, [row["id"] for row in rows])
    kinds = types.all_by_name(tx)
    return [
        _show(row, named[row["id"]], None)
        | types.shown(kinds[type_ or row["type"]], row["attributes"])
        for row in rows
    ]


def _show(row: Json, named: Mapping[str, str], revision_end: int | None) -> Json:
    return {
        "id": row["id"],
        "type": row["type"],
        "original_resource_id": row["original_resource_id"],
        "project_id": row["project_id"],
        "user_id": row["user_id"],
        "started_at": show_time_us(row["started_at"]),
        "ended_at": show_time_us(row["ended_at"]),
        "revision_start": show_time_us(row["revision_start"]),
        "revision_end": show_time_us(revision_end),
        **metrics.creator(row),
        "metrics": dict(named),
    }


def _split(tx: Transaction, told: Mapping[str, Any]) -> tuple[Json, Json]:
    """Return what a request says of any resource, and the attributes of its type."""
    own: Json = {}
    for name in _OWN:
        if name not in told:
            continue
        value = told[name]
        if value is not None and not (isinstance(value, str) and len(value) <= 255):
            raise InvalidError(f"Invalid input: {name} must be a text of at most 255 letters.")
        if name in _TIMES and value is not None:
            value = round(read_time_s(value, tx.moment.wall_ms / 1000) * 1_000_000)
        own[name] = value
    if not tx.caller.is_admin and own.get("project_id") not in (None, tx.caller.project_id):
        raise ForbiddenError("Only administrators can assign a resource to another project.")
    rest = {name: value for name, value in told.items() if name not in (*_OWN, "id", "metrics")}
    return own, rest


def _check_times(row: Json) -> None:
    if row["started_at"] is None:
        raise InvalidError("Invalid input: started_at cannot be null.")
    if row["ended_at"] is not None and row["ended_at"] < row["started_at"]:
        raise InvalidError("Start timestamp cannot be after end timestamp")


def _check_metrics(wanted: Any) -> None:
    fields = {"archive_policy_name", "unit", "name"}
    is_good = isinstance(wanted, Mapping) and all(
        isinstance(told, str)
        or (
            isinstance(told, Mapping)
            and told.keys() <= fields
            and all(value is None or isinstance(value, str) for value in told.values())
        )
        for told in wanted.values()
    )
    if not is_good:
        raise InvalidError(
            "Invalid input: metrics are names with the id of a metric, or with the "
            "archive_policy_name and unit of a new one."
        )


def delete_many(tx: Transaction, found: Sequence[Json]) -> int:
    """Delete resources; return how many.

    Raises:
        CountedError: one is the cloud's own. Then all stay.
    """
    for resource in found:
        remove(tx, resource)
    return len(found)
