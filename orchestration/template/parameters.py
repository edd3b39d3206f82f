"""Template parameters: their types and constraints, and the conversion of their values."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from pydantic_core import from_json

from atoll.booleans import parse_boolean
from atoll.failures import InvalidError, TooLargeError
from atoll.json_input import check_json
from atoll.patterns import AllowedPattern
from orchestration.errors import (
    StackValidationFailed,
    UnknownUserParameter,
    UserParameterMissing,
    at,
)
from orchestration.template.limits import Budget, check, measure
from orchestration.template.secrecy import HIDDEN
from orchestration.template.substitution import split
from orchestration.template.values import (
    DecimalNumber,
    as_text,
    conceal,
    derived,
    has_secret,
    has_unknown,
)

STRING, NUMBER, LIST, JSON, BOOLEAN = (
    "String",
    "Number",
    "CommaDelimitedList",
    "Json",
    "Boolean",
)
_MATCH_STEPS_MAX: Final = 10_000
"""The most steps that one pattern match is charged."""


@dataclass(frozen=True, kw_only=True)
class Constraint:
    """A constraint on a parameter's value. Fields with their defaults do not constrain it.

    Attributes:
        choices: the allowed values.
        length: the minimum and maximum number of characters or entries.
        range: the minimum and maximum of a number.
        step: a number minus `offset` must be a multiple of this.
        custom: the name of a `custom_constraint`.
        about: the error message that replaces the default one.
    """

    choices: Sequence[Any] = ()
    pattern: AllowedPattern | None = None
    length: tuple[float | None, float | None] = (None, None)
    range: tuple[float | None, float | None] = (None, None)
    step: int = 0
    offset: int = 0
    custom: str = ""
    about: str = ""

    def violation(self, value: Any) -> str:
        """Return the error message for a value that violates the constraint, or an empty string."""
        try:
            message = self._violation(value)
        except InvalidError as error:  # the value is too long for the pattern
            return str(error)
        except (TypeError, ValueError, OverflowError):  # such as the length of a number
            return "a constraint does not apply to this value"
        return (self.about or message) if message else ""

    def _violation(self, value: Any) -> str:
        if self.choices:
            known = [as_text(entry) for entry in self.choices]
            allowed = set(known)
            for entry in value if isinstance(value, list) else [value]:
                if as_text(entry) not in allowed:
                    return f'"{as_text(entry)}" is not an allowed value [{", ".join(known)}]'
        if self.pattern and not _matches(self.pattern, value):
            return f'"{as_text(value)}" does not match pattern "{self.pattern.text}"'
        if self.length != (None, None) and not _is_within(len(value), self.length):
            return f"length ({len(value)}) is out of range (min: {_format_limits(self.length)})"
        if self.range != (None, None) and not _is_within(float(value), self.range):
            return f"{as_text(value)} is out of range (min: {_format_limits(self.range)})"
        if self.step and (float(value) - self.offset) % self.step:
            return (
                f"{as_text(value)} is not a multiple of {self.step} with an offset of {self.offset}"
            )
        return ""


@dataclass(frozen=True, kw_only=True)
class Parameter:
    """The declaration of a template parameter.

    Attributes:
        type: STRING, NUMBER, LIST, JSON or BOOLEAN.
        about: its description.
        is_hidden: whether its value is masked in responses.
        is_fixed: whether it is immutable in updates.
        aws_type: an AWS-specific or SSM type as the template spells it; otherwise empty.
    """

    name: str
    type: str = STRING
    default: Any = None
    has_default: bool = False
    about: str = ""
    label: str = ""
    is_hidden: bool = False
    is_fixed: bool = False
    constraints: Sequence[Constraint] = ()
    tags: Sequence[str] = ()
    aws_type: str = ""

    @property
    def is_from_ssm(self) -> bool:
        """Whether the value names an SSM parameter, whose value `Ref` yields."""
        return self.aws_type.startswith("AWS::SSM::Parameter::Value<")

    @property
    def is_list(self) -> bool:
        """Whether `Ref` yields a list."""
        return self.type == LIST or "List" in self.aws_type

    @property
    def resource_type(self) -> str:
        """The AWS-specific type of the value or its entries, such as `AWS::EC2::VPC::Id`."""
        inner = self.aws_type.rpartition("<")[2].rstrip(">")
        return inner if inner.startswith("AWS::") else ""

    def read(self, raw: Any) -> Any:
        """Convert a value to the parameter's type, and check the constraints.

        Raises:
            StackValidationFailed: the value has the wrong type, or violates a constraint.
        """
        is_secret = self.is_hidden or has_secret(raw)
        value = self._typed(conceal(raw) if self.is_hidden else raw)
        for constraint in self.constraints:
            if violation := constraint.violation(value):
                generic = constraint.about or "the value is not allowed"
                raise StackValidationFailed(
                    f"Parameter '{self.name}' is invalid: {generic if is_secret else violation}"
                )
        return value

    def shown(self, value: Any) -> Any:
        """Return a value for display, masked if it is secret."""
        return HIDDEN if self.is_hidden or has_secret(value) else value

    def _typed(self, raw: Any) -> Any:
        try:
            return _READERS[self.type](raw)
        except (ValueError, TypeError) as error:
            what = "" if self.is_hidden or has_secret(raw) else f" {as_text(raw)[:100]!r}"
            raise StackValidationFailed(
                f"Parameter '{self.name}' is invalid: the value{what} is not a valid {self.type}"
            ) from error


def values_of(
    parameters: Mapping[str, Parameter],
    raw: Mapping[str, Any],
    fallback: Mapping[str, Any],
    budget: Budget,
) -> dict[str, Any]:
    """Return the value of every parameter.

    Args:
        fallback: the environment's `parameter_defaults`, which override the template's defaults.

    Raises:
        StackValidationFailed: a value is missing, unknown or not allowed.
    """
    unknown = sorted(raw.keys() - parameters.keys())
    if unknown:
        raise UnknownUserParameter(f"The Parameter ({unknown[0]}) was not defined in template.")
    values = {}
    for name, parameter in parameters.items():
        if raw.get(name) is not None:
            values[name] = _read(parameter, raw[name], budget)
        elif name in fallback:
            values[name] = _read(parameter, fallback[name], budget)
        elif parameter.has_default:
            with at("parameters", name, "default"):
                values[name] = (
                    None
                    if parameter.default is None
                    else _read(parameter, parameter.default, budget)
                )
        else:
            raise UserParameterMissing(f"The Parameter ({name}) was not provided.")
    return values


def _matches(pattern: AllowedPattern, value: Any) -> bool:
    """Match a value or, as AWS does, each entry of a list."""
    if not isinstance(value, list):
        return pattern.fullmatch(as_text(value))
    # Earlier releases, which had only RE2, matched the list's JSON, and their stacks must load.
    return all(pattern.fullmatch(as_text(entry)) for entry in value) or (
        not pattern.backtracks and pattern.fullmatch(as_text(value))
    )


def _read(parameter: Parameter, raw: Any, budget: Budget) -> Any:
    if has_unknown(raw):  # a nested stack is checked before its parent's resources exist
        return raw
    values, characters = measure(raw)
    if parameter.type != STRING:  # a string may be parsed into many values
        values += characters // 8
    budget.spend(values)
    entry_count = 1 if parameter.type == STRING else 2 + str(raw).count(",")
    for constraint in parameter.constraints:
        budget.spend(values + characters // 512)
        budget.spend(min(4 * characters, _MATCH_STEPS_MAX) if constraint.pattern else 0)
        if constraint.pattern and constraint.pattern.backtracks:
            budget.spend(20 * len(constraint.pattern.text) * entry_count)
    return parameter.read(raw)


def read_boolean(raw: Any) -> bool:
    """Convert a value to a boolean.

    Raises:
        ValueError: it is not a boolean.
    """
    if (value := parse_boolean(str(raw).strip())) is None:
        raise ValueError("neither true nor false")
    return value


def read_number(raw: Any) -> Any:
    """Convert a value to an integer if possible, or else to a decimal number.

    Raises:
        ValueError: it is not a finite number.
    """
    if isinstance(raw, bool):
        raise ValueError("a boolean is not a number")
    if isinstance(raw, int | DecimalNumber):
        return raw
    text = str(raw).strip()
    try:
        return derived(int(text), raw)
    except ValueError:
        number = DecimalNumber(text)
        if number != number or number in (float("inf"), float("-inf")):
            raise ValueError("not a finite number") from None
        return derived(number, raw)


def read_list(raw: Any) -> list[Any]:
    """Return a list as it is, or split a comma-separated string.

    Raises:
        ValueError: the value is neither a list nor a string.
    """
    if isinstance(raw, list):
        return raw
    if not isinstance(raw, str):
        raise ValueError("not a list")
    return derived([part.strip() for part in split(raw, ",")], raw) if raw.strip() else []


def read_json(raw: Any) -> Any:
    """Return a mapping or list as it is, or parse one from a JSON string.

    Raises:
        ValueError: the value is not a mapping or list.
    """
    value = raw or {}
    if isinstance(raw, str) and raw.strip():
        try:
            check_json(raw, "The value")
        except (InvalidError, TooLargeError) as error:
            raise StackValidationFailed(str(error)) from error
        value = derived(check(from_json(raw)), raw)
    if not isinstance(value, dict | list):
        raise ValueError("neither a mapping nor a list")
    return value


def _read_text(raw: Any) -> str:
    if isinstance(raw, dict | list):
        raise ValueError("not a string")
    return as_text(raw)


_READERS: Final = {
    STRING: _read_text,
    NUMBER: read_number,
    LIST: read_list,
    JSON: read_json,
    BOOLEAN: read_boolean,
}


def _is_within(size: float, limits: tuple[float | None, float | None]) -> bool:
    low, high = limits
    return (low is None or size >= low) and (high is None or size <= high)


def _format_limits(limits: tuple[float | None, float | None]) -> str:
    return f"{limits[0]}, max: {limits[1]}"
