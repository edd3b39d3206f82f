"""Parses the parameter declarations of HOT and CloudFormation templates."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from atoll.failures import InvalidError
from atoll.patterns import AllowedPattern
from orchestration.errors import (
    InvalidTemplateSection,
    RequestLimitExceeded,
    StackValidationFailed,
    at,
)
from orchestration.template.parameters import (
    BOOLEAN,
    JSON,
    LIST,
    NUMBER,
    STRING,
    Constraint,
    Parameter,
    read_boolean,
    read_number,
)
from orchestration.template.values import as_text

PARAMETERS_MAX: Final = 500
PATTERNS_MAX: Final = 200


def check_counts(parameters: Mapping[str, Any]) -> None:
    """Limit the declarations of parameters and their patterns, before any is compiled."""
    if len(parameters) > PARAMETERS_MAX:
        raise RequestLimitExceeded(f"A template has at most {PARAMETERS_MAX} parameters.")
    declarations = [one for one in parameters.values() if isinstance(one, dict)]
    lists = [one["constraints"] for one in declarations if isinstance(one.get("constraints"), list)]
    count = sum("AllowedPattern" in one for one in declarations) + sum(
        isinstance(one, dict) and "allowed_pattern" in one for some in lists for one in some
    )
    if count > PATTERNS_MAX:
        raise RequestLimitExceeded(f"A template has at most {PATTERNS_MAX} patterns.")


def renamed(
    members: Mapping[str, Any], names: Mapping[str, str], ignored: frozenset[str] = frozenset()
) -> dict[str, Any]:
    """Rename a mapping's keys to their internal names, dropping the `ignored` ones.

    Raises:
        InvalidTemplateSection: a key is unknown.
    """
    unknown = [name for name in members if name not in names and name not in ignored]
    if unknown:
        known = ", ".join(names)
        raise InvalidTemplateSection(
            f'"{unknown[0]}" is not a valid keyword; valid ones are {known}'
        )
    return {names[name]: value for name, value in members.items() if name in names}


HOT_TYPES: Final = {
    "string": STRING,
    "number": NUMBER,
    "comma_delimited_list": LIST,
    "json": JSON,
    "boolean": BOOLEAN,
}
_HOT_PARAMETER: Final = {
    name: name
    for name in (
        "type",
        "label",
        "description",
        "default",
        "hidden",
        "constraints",
        "immutable",
        "tags",
    )
}


def hot_parameter(name: str, members: Mapping[str, Any]) -> Parameter:
    """Parse a parameter of a HOT template."""
    fields = renamed(members, _HOT_PARAMETER)
    type_ = as_text(fields.get("type")).strip().lower()
    if type_ not in HOT_TYPES:
        known = ", ".join(HOT_TYPES)
        raise StackValidationFailed(f"Invalid type ({fields.get('type')}); valid types are {known}")
    written = fields.get("constraints") or []
    if not isinstance(written, list):
        raise StackValidationFailed("it must be a list", "constraints")
    constraints = []
    for index, entry in enumerate(written):
        with at("constraints", index):
            constraints.append(_hot_constraint(entry))
    return Parameter(
        name=name,
        type=HOT_TYPES[type_],
        default=fields.get("default"),
        has_default="default" in fields,
        about=as_text(fields.get("description")),
        label=as_text(fields.get("label")),
        is_hidden=_boolean(fields.get("hidden"), "hidden"),
        is_fixed=_boolean(fields.get("immutable"), "immutable"),
        constraints=constraints,
        tags=fields.get("tags") or (),
    )


def _hot_constraint(written: Any) -> Constraint:
    if not isinstance(written, dict):
        raise StackValidationFailed("it must be a mapping")
    members = dict(written)
    about = as_text(members.pop("description", ""))
    if len(members) != 1:
        raise StackValidationFailed("it must have one condition")
    ((kind, value),) = members.items()
    match kind:
        case "allowed_values" if isinstance(value, list) and value:
            return Constraint(choices=value, about=about)
        case "allowed_pattern" if isinstance(value, str):
            return Constraint(pattern=_pattern(value), about=about)
        case "length" if isinstance(value, dict):
            return Constraint(length=_limits(value, "min", "max"), about=about)
        case "range" if isinstance(value, dict):
            return Constraint(range=_limits(value, "min", "max"), about=about)
        case "modulo" if isinstance(value, dict):
            step, offset = _limits(value, "step", "offset")
            return Constraint(step=int(step or 0), offset=int(offset or 0), about=about)
        case "custom_constraint":  # see `orchestration.engine.constraints`
            return Constraint(custom=as_text(value), about=about)
        case _:
            raise StackValidationFailed("Invalid parameter constraint", kind)


_AWS_TYPES: Final = {name.lower(): name for name in (STRING, NUMBER, LIST, JSON, BOOLEAN)}
_AWS_PARAMETER: Final = {
    name: name
    for name in (
        "Type",
        "Label",
        "Description",
        "Default",
        "NoEcho",
        "AllowedValues",
        "AllowedPattern",
        "MinLength",
        "MaxLength",
        "MinValue",
        "MaxValue",
        "ConstraintDescription",
    )
}


def aws_parameter(name: str, members: Mapping[str, Any]) -> Parameter:
    """Parse a parameter of a CloudFormation template."""
    fields = renamed(members, _AWS_PARAMETER)
    written = as_text(fields.get("Type")).strip()
    type_ = LIST if written.startswith("List<") else _AWS_TYPES.get(written.lower())
    if written.startswith("AWS::"):
        type_ = STRING  # an id, such as AWS::EC2::Image::Id, or the name of an SSM parameter
    if type_ is None:
        raise StackValidationFailed(
            f"Invalid type ({written}); valid types are {', '.join(_AWS_TYPES.values())}"
        )
    pattern = fields.get("AllowedPattern")
    choices = fields.get("AllowedValues") or ()
    if not isinstance(choices, list | tuple):
        raise StackValidationFailed("it must be a list", "AllowedValues")
    constraint = Constraint(
        choices=choices,
        pattern=None if pattern is None else _pattern(as_text(pattern)),
        length=_limits(fields, "MinLength", "MaxLength"),
        range=_limits(fields, "MinValue", "MaxValue"),
        about=as_text(fields.get("ConstraintDescription")),
    )
    return Parameter(
        name=name,
        type=type_,
        default=fields.get("Default"),
        has_default="Default" in fields,
        about=as_text(fields.get("Description")),
        label=as_text(fields.get("Label")),
        is_hidden=_boolean(fields.get("NoEcho"), "NoEcho"),
        constraints=(constraint,),
        aws_type=written if "AWS::" in written else "",
    )


def _limits(members: Mapping[str, Any], low: str, high: str) -> tuple[float | None, float | None]:
    bounds: list[float | None] = []
    for name in (low, high):
        try:
            bounds.append(read_number(members[name]) if name in members else None)
        except ValueError as error:
            raise StackValidationFailed("it must be a number", name) from error
    return bounds[0], bounds[1]


def _boolean(value: Any, name: str) -> bool:
    try:
        return value is not None and read_boolean(value)
    except ValueError as error:
        raise StackValidationFailed("it must be true or false", name) from error


def _pattern(text: str) -> AllowedPattern:
    try:
        return AllowedPattern(text)
    except InvalidError as error:
        reason = f"{text[:100]!r} is not a supported pattern. {error}"
        raise StackValidationFailed(reason) from error
