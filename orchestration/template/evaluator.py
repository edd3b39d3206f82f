"""Evaluates template expressions: JSON values that may contain calls of intrinsic functions."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, Protocol, TypeAlias

from orchestration.errors import StackValidationFailed
from orchestration.template.limits import Budget, measure
from orchestration.template.values import ABSENT, UNKNOWN, as_text, derived, has_unknown

INDEX: Final = re.compile(r"-?[0-9]{1,18}")


class Scope(Protocol):
    """The parameters, resources and files that expressions can refer to.

    Every method raises StackValidationFailed for an unknown name.
    """

    def parameter(self, name: str) -> Any:
        """Return the value of a parameter."""

    def reference(self, name: str) -> Any:
        """Return a resource's reference, usually its id; UNKNOWN until it exists."""

    def attribute(self, name: str, attribute: str) -> Any:
        """Return a resource's attribute, or all if none is named; UNKNOWN until it exists."""

    def has_resource(self, name: str) -> bool:
        """Return whether the template has such a resource."""

    def condition(self, name: str) -> bool:
        """Evaluate a named condition."""

    def mapping(self, name: str) -> Mapping[str, Any]:
        """Return an entry of the template's `Mappings` section."""

    def file(self, name: str) -> str:
        """Return a file that was sent with the template."""

    def imported(self, name: str) -> Any:
        """Return the output that another stack exports under a name."""


@dataclass(frozen=True, slots=True)
class Evaluator:
    """Evaluates expressions within a budget.

    Attributes:
        results: the results of all calls so far, whose secrets are redacted from error messages.
    """

    functions: Mapping[str, Function]
    scope: Scope
    budget: Budget
    results: list[Any] = field(default_factory=list)

    def __call__(self, expression: Any) -> Any:
        """Evaluate an expression.

        Raises:
            StackValidationFailed: the expression is invalid; the error has the path.
        """
        with self.budget:
            return self._evaluate(expression)

    def produced(self, value: Any) -> Any:
        """Charge a function's result to the budget, and return it."""
        self.budget.spend(*measure(value))
        self.results.append(value)
        return value

    def _call(self, name: str, arguments: Any) -> Any:
        return self.produced(self.functions[name](self, arguments))

    def _evaluate(self, expression: Any) -> Any:
        if isinstance(expression, dict):
            if len(expression) == 1:
                ((name, arguments),) = expression.items()
                if name in self.functions:
                    return self._at(name, self._call, name, arguments)
            members = {name: self._at(name, self, one) for name, one in expression.items()}
            return {name: one for name, one in members.items() if one is not ABSENT}
        if isinstance(expression, list):
            every = [self._at(place, self, one) for place, one in enumerate(expression)]
            return [one for one in every if one is not ABSENT]
        return expression

    def _at(self, key: str | int, compute: Callable[..., Any], *arguments: Any) -> Any:
        try:
            return compute(*arguments)
        except StackValidationFailed as failure:
            failure.path = (key, *failure.path)
            raise


Function: TypeAlias = Callable[[Evaluator, Any], Any]
"""An intrinsic function. It gets its arguments unevaluated, so that `if` can skip a branch."""


def eager(compute: Callable[[Any], Any], *, selects: bool = False) -> Function:
    """Wrap a function that takes evaluated arguments. The result is UNKNOWN if any argument is.

    Args:
        selects: whether the result only rearranges parts of the arguments, which keep their own
            marks. Otherwise the whole result is secret if any argument is.
    """

    def function(evaluator: Evaluator, arguments: Any) -> Any:
        values = evaluator(arguments)
        if has_unknown(values):
            return UNKNOWN
        return compute(values) if selects else derived(compute(values), values)

    return function


def pick(value: Any, path: list[Any]) -> Any:
    """Follow a path of keys and indexes into a value; return None if it leads nowhere."""
    for step in path:
        if isinstance(value, dict):
            value = value.get(as_text(step))
        elif isinstance(value, list) and INDEX.fullmatch(as_text(step)):
            index = int(step)
            value = value[index] if -len(value) <= index < len(value) else None
        else:
            return value if value is UNKNOWN else None
    return value


def expect(is_valid: bool, message: str) -> None:
    """Raise a validation error unless a condition on a function's arguments is true."""
    if not is_valid:
        raise StackValidationFailed(message)
