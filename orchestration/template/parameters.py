"""Template parameters: their types and constraints, and the conversion of their values."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from pydantic_core import from_json

from atoll.booleans import parse_boolean
from atoll.failures import InvalidError, TooLargeError
from atoll.json_input import check_json
from atoll.patterns import Pattern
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
    Written,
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
    pattern: Pattern | None = None
    length: tuple[float | None, float | None] = (None, None)
    range: tuple[float | None, float | None] = (None, None)
    step: int = 0
    offset: int = 0
    custom: str = ""
    about: str = ""

    def complaint(self, value: Any) -> str:
        """Return the error message for a value that violates the constraint, or an empty string."""
        try:
            found = self._complaint(value)
        except InvalidError as error:  # the value is too long for the pattern
            return str(error)
        except (TypeError, ValueError, OverflowError):  # such as the length of a number
            return "a constraint does not apply to this value"
        return (self.about or found) if found else ""

    def _complaint(self, value: Any) -> str:
        if self.choices:
            known = [as_text(one) for one in self.choices]
            allowed = set(known)
            for one in value if isinstance(value, list) else [value]:
                if as_text(one) not in allowed:
                    return f'"{as_text(one)}" is not an allowed value [{", ".join(known)}]'
        if self.pattern and not self.pattern.fullmatch(as_text(value)):
            return f'"{as_text(value)}" does not match pattern "{self.pattern.text}"'
        if self.length != (None, None) and not _is_within(len(value), self.length):
            return f"length ({len(value)}) is out of range (min: {_shown(self.length)})"
        if self.range != (None, None) and not _is_within(float(value), self.range):
            return f"{as_text(value)} is out of range (min: {_shown(self.range)})"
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

    def read(self, given: Any) -> Any:
        """Convert a value to the parameter's type, and check the constraints.

        Raises:
            StackValidationFailed: the value has the wrong type, or violates a constraint.
        """
        is_secret = self.is_hidden or has_secret(given)
        value = self._typed(conceal(given) if self.is_hidden else given)
        for constraint in self.constraints:
            if complaint := constraint.complaint(value):
                shown = constraint.about or "the value is not allowed"
                raise StackValidationFailed(
                    f"Parameter '{self.name}' is invalid: {shown if is_secret else complaint}"
                )
        return value

    def shown(self, value: Any) -> Any:
        """Return a value for display, masked if it is secret."""
        return HIDDEN if self.is_hidden or has_secret(value) else value

    def _typed(self, given: Any) -> Any:
        try:
            return _READERS[self.type](given)
        except (ValueError, TypeError) as error:
            what = "" if self.is_hidden or has_secret(given) else f" {as_text(given)[:100]!r}"
            raise StackValidationFailed(
                f"Parameter '{self.name}' is invalid: the value{what} is not a valid {self.type}"
            ) from error


def values_of(
    parameters: Mapping[str, Parameter],
    given: Mapping[str, Any],
    fallback: Mapping[str, Any],
    budget: Budget,
) -> dict[str, Any]:
    """Return the value of every parameter.

    Args:
        fallback: the environment's `parameter_defaults`, which override the template's defaults.

    Raises:
        StackValidationFailed: a value is missing, unknown or not allowed.
    """
    unknown = sorted(given.keys() - parameters.keys())
    if unknown:
        raise UnknownUserParameter(f"The Parameter ({unknown[0]}) was not defined in template.")
    found = {}
    for name, parameter in parameters.items():
        if given.get(name) is not None:
            found[name] = _read(parameter, given[name], budget)
        elif name in fallback:
            found[name] = _read(parameter, fallback[name], budget)
        elif parameter.has_default:
            with at("parameters", name, "default"):
                found[name] = (
                    None
                    if parameter.default is None
                    else _read(parameter, parameter.default, budget)
                )
        else:
            raise UserParameterMissing(f"The Parameter ({name}) was not provided.")
    return found


def _read(parameter: Parameter, given: Any, budget: Budget) -> Any:
    if has_unknown(given):  # a nested stack is checked before its parent's resources exist
        return given
    values, characters = measure(given)
    if parameter.type != STRING:  # a string may be parsed into many values
        values += characters // 8
    budget.spend(values)
    for constraint in parameter.constraints:
        budget.spend(values + characters // 512)
        budget.spend(min(4 * characters, _MATCH_STEPS_MAX) if constraint.pattern else 0)
    return parameter.read(given)


def read_truth(given: Any) -> bool:
    """Convert a value to a boolean.

    Raises:
        ValueError: it is not a boolean.
    """
    if (value := parse_boolean(str(given).strip())) is None:
        raise ValueError("neither true nor false")
    return value


def read_number(given: Any) -> Any:
    """Convert a value to an integer if possible, or else to a decimal number.

    Raises:
        ValueError: it is not a finite number.
    """
    if isinstance(given, bool):
        raise ValueError("a boolean is not a number")
    if isinstance(given, int | Written):
        return given
    text = str(given).strip()
    try:
        return derived(int(text), given)
    except ValueError:
        number = Written(text)
        if number != number or number in (float("inf"), float("-inf")):
            raise ValueError("not a finite number") from None
        return derived(number, given)


def read_list(given: Any) -> list[Any]:
    """Return a list as it is, or split a comma-separated string.

    Raises:
        ValueError: the value is neither a list nor a string.
    """
    if isinstance(given, list):
        return given
    if not isinstance(given, str):
        raise ValueError("not a list")
    return derived([part.strip() for part in split(given, ",")], given) if given.strip() else []


def read_json(given: Any) -> Any:
    """Return a mapping or list as it is, or parse one from a JSON string.

    Raises:
        ValueError: the value is not a mapping or list.
    """
    value = given or {}
    if isinstance(given, str) and given.strip():
        try:
            check_json(given, "The value")
        except (InvalidError, TooLargeError) as error:
            raise StackValidationFailed(str(error)) from error
        value = derived(check(from_json(given)), given)
    if not isinstance(value, dict | list):
        raise ValueError("neither a mapping nor a list")
    return value


def _read_text(given: Any) -> str:
    if isinstance(given, dict | list):
        raise ValueError("not a string")
    return as_text(given)


_READERS: Final = {
    STRING: _read_text,
    NUMBER: read_number,
    LIST: read_list,
    JSON: read_json,
    BOOLEAN: read_truth,
}


def _is_within(size: float, limits: tuple[float | None, float | None]) -> bool:
    low, high = limits
    return (low is None or size >= low) and (high is None or size <= high)


def _shown(limits: tuple[float | None, float | None]) -> str:
    return f"{limits[0]}, max: {limits[1]}"
