"""Parameters of templates: what they may be, and the values that they get."""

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
"""What the slowest match of a pattern counts as."""


@dataclass(frozen=True, kw_only=True)
class Constraint:
    """One condition that a value must meet.

    Attributes:
        choices: the only values, if there are any.
        pattern: that texts match, if there is one.
        length: the fewest and the most characters or entries.
        range: the smallest and the greatest number.
        step: numbers are this far apart, from `offset` on; 0 is no condition.
        offset: see `step`.
        about: what to tell who breaks it.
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
        """Return what is wrong with a value; empty if nothing is."""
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
    """A parameter as a template declares it.

    Attributes:
        name: its name.
        type: one of the five above.
        default: None if it has none.
        has_default: whether it has one.
        about: what it is for.
        label: its name for people.
        is_hidden: whether its value is shown to nobody.
        is_fixed: whether it cannot change in an update.
        constraints: all of which its value must meet.
        tags: of Heat's, for people.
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
        """Return a given value as what it is to be.

        Raises:
            StackValidationFailed: it is not, or a constraint forbids it.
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
        """Return a value as it may be shown."""
        return HIDDEN if self.is_hidden or has_secret(value) else value

    def _typed(self, given: Any) -> Any:
        try:
            return _READERS[self.type](given)
        except (ValueError, TypeError) as error:
            what = "" if self.is_hidden or has_secret(given) else f" {as_text(given)[:100]!r}"
            raise StackValidationFailed(
                f"Parameter '{self.name}' is invalid: the value{what} is no {self.type}"
            ) from error


def values_of(
    parameters: Mapping[str, Parameter],
    given: Mapping[str, Any],
    fallback: Mapping[str, Any],
    budget: Budget,
) -> dict[str, Any]:
    """Return the value of every parameter.

    Args:
        parameters: those of a template.
        given: values for this template.
        fallback: defaults that replace the template's own, for parameters of these names.
        budget: limits the work of checking constraints.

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
    if parameter.type != STRING:  # a text may become many values
        values += characters // 8
    budget.spend(values)
    for constraint in parameter.constraints:
        budget.spend(values + characters // 512)
        budget.spend(min(4 * characters, _MATCH_STEPS_MAX) if constraint.pattern else 0)
    return parameter.read(given)


def read_truth(given: Any) -> bool:
    """Return the truth that a value says.

    Raises:
        ValueError: it says none.
    """
    if (value := parse_boolean(str(given).strip())) is None:
        raise ValueError("neither true nor false")
    return value


def read_number(given: Any) -> Any:
    """Return the number that a value says, whole if it is.

    Raises:
        ValueError: it says none.
    """
    if isinstance(given, bool):
        raise ValueError("a truth is no number")
    if isinstance(given, int | Written):
        return given
    text = str(given).strip()
    try:
        return derived(int(text), given)
    except ValueError:
        number = Written(text)
        if number != number or number in (float("inf"), float("-inf")):
            raise ValueError("no number that JSON has") from None
        return derived(number, given)


def read_list(given: Any) -> list[Any]:
    """Return a list, or the parts of a text between commas.

    Raises:
        ValueError: it is neither.
    """
    if isinstance(given, list):
        return given
    if not isinstance(given, str):
        raise ValueError("no list")
    return derived([part.strip() for part in split(given, ",")], given) if given.strip() else []


def read_json(given: Any) -> Any:
    """Return a mapping or list, or what a text says in JSON.

    Raises:
        ValueError: it is neither.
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
        raise ValueError("no text")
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
