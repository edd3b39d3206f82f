"""Property schemas of resource types, and the validation of property values against them."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

import trio

from orchestration.errors import StackValidationFailed, at
from orchestration.template.parameters import read_json, read_list, read_number, read_truth
from orchestration.template.secrecy import masked, redacting
from orchestration.template.values import UNKNOWN, as_text, derived

TEXT, WHOLE, NUMBER, TRUTH = "string", "integer", "number", "boolean"
#ALIAS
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
    found = {}
    for name, one in properties.items():
        value = given.get(name)
        if value is None and one.is_required:
            raise StackValidationFailed(f"Property {name} not assigned")
        if value is None:
            value = one.default
        if value is not None:
            with at(name), redacting(value):
                found[name] = _read(one, value)
    return found


def _read(property_: Property, value: Any) -> Any:
    if value is UNKNOWN:
        return value
    try:
        found = _READERS[property_.type](value)
    except (ValueError, TypeError) as error:
        raise StackValidationFailed(
            f"Value '{as_text(value)[:100]}' is not {_WORDS[property_.type]}"
        ) from error
    if property_.choices and found not in property_.choices:
        known = ", ".join(map(as_text, property_.choices))
        raise StackValidationFailed(f'"{as_text(found)}" is not an allowed value [{known}]')
    if property_.type == LIST and property_.entries:
        entries = []
        for place, one in enumerate(found):
            with at(place):
                entries.append(_read(property_.entries, one))
        return entries
    if property_.type == MAP and property_.members:
        return read_properties(property_.members, found)
    return found


def _read_text(value: Any) -> str:
    if isinstance(value, dict | list):
        raise TypeError("not a string")
    return as_text(value)


def _read_whole(value: Any) -> int:
    number = read_number(value)
    if number != int(number):
        raise ValueError("not an integer")
    return derived(int(number), number)


def _read_map(value: Any) -> dict[str, Any]:
    found = read_json(value)
    if not isinstance(found, dict):
        raise TypeError("not a mapping")
    return found


_READERS: Final[Mapping[str, Callable[[Any], Any]]] = {
    TEXT: _read_text,
    WHOLE: _read_whole,
    NUMBER: read_number,
    TRUTH: read_truth,
    LIST: read_list,
    MAP: _read_map,
    ANY: lambda value: value,
}
_WORDS: Final = {
    TEXT: "a string",
    WHOLE: "an integer",
    NUMBER: "a number",
    TRUTH: "true or false",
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
    found = {}
    for name, value in values.items():
        with at(name), redacting(value):
            found[name] = await _with_ids(properties[name], value, find)
    return found


async def _with_ids(property_: Property, value: Any, find: Find) -> Any:
    if value is UNKNOWN or value is None:
        return value
    if property_.names and value != "":
        return await find(property_.names, value)
    if property_.type == LIST and property_.entries:
        entries = []
        for place, one in enumerate(value):
            if place % 100 == 99:  # entries that name nothing would never yield
                await trio.lowlevel.checkpoint()
            with at(place):
                entries.append(await _with_ids(property_.entries, one, find))
        return entries
    if property_.type == MAP and property_.members:
        return await with_ids(property_.members, value, find)
    return value


def schema_of(properties: Properties) -> dict[str, Any]:
    """Return a schema in the format of Heat's resource type API."""
    return {name: _schema(one) for name, one in properties.items()}


def _schema(one: Property) -> dict[str, Any]:
    inner = {"*": _schema(one.entries)} if one.entries else schema_of(one.members)
    return {
        "type": one.type,
        "required": one.is_required,
        "update_allowed": one.is_updatable,
        "immutable": one.is_immutable,
        **({"description": one.about} if one.about else {}),
        **({} if one.default is None else {"default": one.default}),
        **({"constraints": [{"allowed_values": list(one.choices)}]} if one.choices else {}),
        **({"schema": inner} if inner else {}),
    }
