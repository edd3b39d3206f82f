"""Property schemas of resource types, and the validation of property values against them."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

import trio

from orchestration.errors import StackValidationFailed, at
from orchestration.template.parameters import read_boolean, read_json, read_list, read_number
from orchestration.template.secrecy import masked, redacting
from orchestration.template.values import UNKNOWN, as_text, derived

TEXT, INTEGER, NUMBER, BOOLEAN = "string", "integer", "number", "boolean"
WHOLE, TRUTH = INTEGER, BOOLEAN
"""The released names, which plug-ins may still use."""
LIST, MAP, ANY = "list", "map", "any"
UNCERTAIN: Final = "\0uncertain"
"""The former value of a property that a failed update may or may not have changed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Property:
    """The schema of one property.

    Attributes:
        type: TEXT, INTEGER, NUMBER, BOOLEAN, LIST, MAP or ANY.
        about: its description.
        default: None means that there is no default.
        null: what an explicit null stands for, if not for the default.
        is_updatable: whether it can change in place; otherwise a change replaces the resource.
        is_immutable: whether a change is rejected, unless another property replaces the resource.
        choices: the allowed values; empty allows all.
        unsupported: values that are valid in Heat or AWS, but rejected for new resources here.
        names: the collection in which its value is a name or id, such as "image"; see `references`.
        entries: the schema of a list's entries.
        members: the schema of a map's keys; if empty, any key is allowed.
    """

    type: str = TEXT
    about: str = ""
    default: Any = None
    null: Any = None
    is_required: bool = False
    is_updatable: bool = False
    is_immutable: bool = False
    choices: tuple[Any, ...] = ()
    unsupported: tuple[Any, ...] = ()
    names: str = ""
    entries: Property | None = None
    members: Mapping[str, Property] = field(default_factory=dict)


Properties = Mapping[str, Property]


def read_properties(properties: Properties, given: Mapping[str, Any]) -> dict[str, Any]:
    """Validate and convert property values, and apply defaults. Unset properties are omitted.

    Raises:
        StackValidationFailed: a property is missing, unknown or invalid.
    """
    unknown = [name for name in given if name not in properties]
    if unknown:
        raise StackValidationFailed(f"Unknown Property {masked(unknown[0])}")
    converted = {}
    for name, schema in properties.items():
        value = given.get(name)
        if value is None and name in given:
            value = schema.null
        if value is None and schema.is_required:
            raise StackValidationFailed(f"Property {name} not assigned")
        if value is None:
            value = schema.default
        if value is not None:
            with at(name), redacting(value):
                converted[name] = _read(schema, value)
    return converted


def _read(property_: Property, value: Any) -> Any:
    if value is UNKNOWN:
        return value
    try:
        converted = _READERS[property_.type](value)
    except (ValueError, TypeError) as error:
        raise StackValidationFailed(
            f"Value '{as_text(value)[:100]}' is not {_WORDS[property_.type]}"
        ) from error
    if property_.choices and converted not in property_.choices:
        known = ", ".join(map(as_text, property_.choices))
        raise StackValidationFailed(f'"{as_text(converted)}" is not an allowed value [{known}]')
    if property_.type == LIST and property_.entries:
        entries = []
        for index, entry in enumerate(converted):
            with at(index):
                entries.append(_read(property_.entries, entry))
        return entries
    if property_.type == MAP and property_.members:
        return read_properties(property_.members, converted)
    return converted


def _read_text(value: Any) -> str:
    if isinstance(value, dict | list):
        raise TypeError("not a string")
    return as_text(value)


def _read_integer(value: Any) -> int:
    number = read_number(value)
    if number != int(number):
        raise ValueError("not an integer")
    return derived(int(number), number)


def _read_map(value: Any) -> dict[str, Any]:
    parsed = read_json(value)
    if not isinstance(parsed, dict):
        raise TypeError("not a mapping")
    return parsed


_READERS: Final[Mapping[str, Callable[[Any], Any]]] = {
    TEXT: _read_text,
    INTEGER: _read_integer,
    NUMBER: read_number,
    BOOLEAN: read_boolean,
    LIST: read_list,
    MAP: _read_map,
    ANY: lambda value: value,
}
_WORDS: Final = {
    TEXT: "a string",
    INTEGER: "an integer",
    NUMBER: "a number",
    BOOLEAN: "true or false",
    LIST: "a list",
    MAP: "a mapping",
    ANY: "a value",
}

Find = Callable[[str, str], Awaitable[str]]
"""Resolves a name or id to an id; the arguments are the collection and the name or id."""


async def with_ids(properties: Properties, values: Mapping[str, Any], find: Find) -> dict[str, Any]:
    """Return property values with the names of images, networks and so on resolved to ids.

    Raises:
        StackValidationFailed: a name is unknown or ambiguous.
    """
    resolved = {}
    for name, value in values.items():
        with at(name), redacting(value):
            resolved[name] = await _with_ids(properties[name], value, find)
    return resolved


async def _with_ids(property_: Property, value: Any, find: Find) -> Any:
    if value is UNKNOWN or value is None:
        return value
    if property_.names and value != "":
        return await find(property_.names, value)
    if property_.type == LIST and property_.entries:
        entries = []
        for index, entry in enumerate(value):
            if index % 100 == 99:  # entries that name nothing would never yield
                await trio.lowlevel.checkpoint()
            with at(index):
                entries.append(await _with_ids(property_.entries, entry, find))
        return entries
    if property_.type == MAP and property_.members:
        return await with_ids(property_.members, value, find)
    return value


def schema_of(properties: Properties) -> dict[str, Any]:
    """Return a schema in the format of Heat's resource type API."""
    return {name: _schema(one) for name, one in properties.items()}


def _schema(property_: Property) -> dict[str, Any]:
    inner = {"*": _schema(property_.entries)} if property_.entries else schema_of(property_.members)
    return {
        "type": property_.type,
        "required": property_.is_required,
        "update_allowed": property_.is_updatable,
        "immutable": property_.is_immutable,
        **({"description": property_.about} if property_.about else {}),
        **({} if property_.default is None else {"default": property_.default}),
        **(
            {"constraints": [{"allowed_values": list(property_.choices)}]}
            if property_.choices
            else {}
        ),
        **({"schema": inner} if inner else {}),
    }
