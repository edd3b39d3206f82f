"""Resource types: which attributes resources have beside those that all of them have."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import Any, Final
from uuid import UUID

from sqlalchemy import ColumnElement, delete, insert, select, update

from atoll.failures import ConflictError, InvalidError
from atoll.json_types import Json
from metering import model
from metering.errors import CountedError, MissingError, NotYoursError, TakenError
from metering.measures.times import read_time_s, show_time
from metering.service.transaction import Transaction, is_counted

KIND: Final = "Resource type"
GENERIC: Final = "generic"
TEXT_LENGTH_MAX: Final = 255
ATTRIBUTES_MAX: Final = 64
KINDS: Final[Mapping[str, Mapping[str, Any]]] = {
    "string": {"min_length": 0, "max_length": TEXT_LENGTH_MAX},
    "number": {"min": None, "max": None},
    "uuid": {},
    "bool": {},
    "datetime": {},
}
"""Type of an attribute → its options, with their defaults."""
_TAKEN: Final = frozenset((*model.resources.c.keys(), "metrics", "creator", "revision_end"))


def prepare(tx: Transaction, kind: str, attributes: Sequence[str]) -> None:
    """Have the type of what the cloud counts itself; its attributes are texts."""
    texts = {name: {"type": "string", "required": False, **KINDS["string"]} for name in attributes}
    is_it = model.types.c.name == kind
    found = tx.row(select(model.types).where(is_it))
    if found is None:
        new = {"name": kind, "attributes": texts, "is_shared": True}
        tx.connection.execute(insert(model.types).values(new))
    elif not found["is_shared"]:  # a tenant took the name before the cloud counted such things
        merged = {**found["attributes"], **texts}
        taken = {"attributes": merged, "is_shared": True, **dict.fromkeys(tx.created(), "")}
        tx.connection.execute(update(model.types).where(is_it).values(taken))
    elif not texts.keys() <= found["attributes"].keys():
        merged = {**found["attributes"], **texts}
        tx.connection.execute(update(model.types).where(is_it).values(attributes=merged))


def get(tx: Transaction, name: str) -> Json:
    """Return a type that the caller sees.

    Raises:
        MissingError: there is none.
    """
    found = tx.row(select(model.types).where(model.types.c.name == name, _seen(tx)))
    if found is None:
        raise MissingError(KIND, name)
    return found


def find(tx: Transaction) -> list[Json]:
    """Return the types that the caller sees."""
    return tx.rows(select(model.types).where(_seen(tx)).order_by(model.types.c.name))


def all_by_name(tx: Transaction) -> dict[str, Json]:
    """Return all types, to show resources with."""
    return {row["name"]: row for row in tx.rows(select(model.types))}


def create(tx: Transaction, name: str, attributes: Mapping[str, Mapping[str, Any]]) -> Json:
    """Make a type.

    Raises:
        InvalidError: an attribute cannot be.
        TakenError: there is one of that name.
    """
    row = {
        "name": name,
        "attributes": _definitions(attributes),
        "is_shared": tx.caller.is_admin,
        **tx.created(),
    }
    if tx.row(select(model.types.c.name).where(model.types.c.name == name)):
        raise TakenError(KIND, name)
    tx.check_quota("resource_types", model.types)
    tx.connection.execute(insert(model.types).values(row))
    return row


def change(
    tx: Transaction, name: str, added: Mapping[str, Mapping[str, Any]], dropped: Sequence[str]
) -> Json:
    """Add attributes to a type, or drop some.

    Raises:
        MissingError: there is no such type or attribute.
        InvalidError: a new attribute cannot be, or has no value for the resources that are there.
    """
    found = _own(tx, name)
    attributes = dict(found["attributes"])
    for one in dropped:
        if attributes.pop(one, None) is None:
            raise MissingError("Attribute", one)
    for one, definition in _definitions(added).items():
        if definition["required"] and "fill" not in definition:
            raise InvalidError(f"The new attribute {one} is required, so it needs options.fill.")
        attributes[one] = definition
    is_it = model.types.c.name == name
    tx.connection.execute(update(model.types).where(is_it).values(attributes=attributes))
    return {**found, "attributes": attributes}


def remove(tx: Transaction, name: str) -> None:
    """Delete a type.

    Raises:
        MissingError: there is none.
        ConflictError: there are resources of it.
    """
    _own(tx, name)
    if tx.row(select(model.resources.c.id).where(model.resources.c.type == name).limit(1)):
        raise ConflictError(f"{KIND} {name} is still in use")
    tx.connection.execute(delete(model.types).where(model.types.c.name == name))


def forget(tx: Transaction, project_id: str) -> None:
    """Delete the types that a project made and no resource has."""
    used = select(model.resources.c.type)
    mine = model.types.c.created_by_project_id == project_id
    tx.connection.execute(delete(model.types).where(mine, model.types.c.name.not_in(used)))


def show(found: Json) -> Json:
    """Return a type as Gnocchi shows it."""
    attributes = {
        name: {option: value for option, value in definition.items() if option != "fill"}
        for name, definition in found["attributes"].items()
    }
    return {"name": found["name"], "attributes": attributes, "state": "active"}


def fill(found: Json, told: Mapping[str, Any], old: Mapping[str, Any] | None = None) -> Json:
    """Return the attributes of a resource of a type.

    Args:
        found: the type.
        told: what a request says of them.
        old: what they were, if the resource is there already.

    Raises:
        InvalidError: an attribute is unknown, missing, or has a value that it cannot have.
    """
    definitions = found["attributes"]
    for name in told:
        if name not in definitions:
            raise InvalidError(f"Invalid input: {found['name']} has no attribute {name[:64]!r}")
    values = {} if old is None else dict(old)
    for name, definition in definitions.items():
        if name in told:
            values[name] = _value(name, definition, told[name])
        elif name not in values and definition["required"] and "fill" not in definition:
            raise InvalidError(f"Invalid input: required key not provided: {name}")
    return values


def shown(found: Json, attributes: Mapping[str, Any]) -> Json:
    """Return the attributes of a resource, with those that the type got later."""
    return {
        name: attributes.get(name, definition.get("fill"))
        for name, definition in found["attributes"].items()
    }


def _seen(tx: Transaction) -> ColumnElement[bool]:
    return tx.sees(model.types) | model.types.c.is_shared


def _own(tx: Transaction, name: str) -> Json:
    """Return a type that the caller may change.

    Raises:
        MissingError: there is none.
        CountedError: it is the cloud's own.
        NotYoursError: another project made it.
    """
    found = get(tx, name)
    if is_counted(found):
        raise CountedError(KIND, name)
    if not tx.may_change(found):
        raise NotYoursError(KIND, name)
    return found


def _definitions(attributes: Mapping[str, Mapping[str, Any]]) -> Json:
    if len(attributes) > ATTRIBUTES_MAX:
        raise InvalidError(f"A resource type has at most {ATTRIBUTES_MAX} attributes.")
    return {name: _definition(name, told) for name, told in attributes.items()}


def _definition(name: str, told: Mapping[str, Any]) -> Json:
    """Return an attribute's definition with all of its options."""
    if not name.isidentifier() or len(name) > 64 or name in _TAKEN:
        raise InvalidError(f"Invalid name of an attribute: {name[:64]!r}")
    options = KINDS.get(str(told.get("type")))
    if options is None:
        raise InvalidError(f"The type of attribute {name} must be one of {', '.join(KINDS)}.")
    known = {"type", "required", "options", *options}
    if unknown := told.keys() - known:
        raise InvalidError(f"Attribute {name} has an unknown option: {min(unknown)[:64]!r}")
    bounds = {option: told.get(option, default) for option, default in options.items()}
    for option, value in bounds.items():
        is_length = option.endswith("length")
        if value is not None and type(value) not in ((int,) if is_length else (int, float)):
            raise InvalidError(f"The {option} of attribute {name} must be a number.")
        if is_length and not 0 <= value <= TEXT_LENGTH_MAX:
            raise InvalidError(f"The {option} of attribute {name} is 0 to {TEXT_LENGTH_MAX}.")
    required = told.get("required", True)
    if not isinstance(required, bool):
        raise InvalidError(f"Whether attribute {name} is required must be true or false.")
    definition = {"type": told["type"], "required": required, **bounds}
    extra = told.get("options") or {}
    if isinstance(extra, Mapping) and extra.get("fill") is not None:
        definition["fill"] = _value(name, definition, extra["fill"])
    return definition


def _value(name: str, definition: Mapping[str, Any], value: Any) -> Any:
    """Return the value of an attribute.

    Raises:
        InvalidError: it cannot have that.
    """
    if value is None:
        if definition["required"]:
            raise InvalidError(f"Invalid input: {name} cannot be null")
        return None
    match definition["type"]:
        case "string" if isinstance(value, str):
            if definition["min_length"] <= len(value) <= definition["max_length"]:
                return value
        case "number" if isinstance(value, int | float) and not isinstance(value, bool):
            low, high = definition["min"], definition["max"]
            is_low = low is not None and value < low
            if math.isfinite(value) and not is_low and (high is None or value <= high):
                return value
        case "bool" if isinstance(value, bool):
            return value
        case "datetime" if isinstance(value, str) and value[:1].isdigit():
            return show_time(read_time_s(value, 0.0))
        case "uuid":
            try:
                return str(UUID(str(value)))
            except ValueError:
                pass
    raise InvalidError(f"Invalid input: {name} cannot be {str(value)[:64]!r}")
