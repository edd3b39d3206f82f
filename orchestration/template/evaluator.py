"""Computes what expressions in a template say: values with calls of functions among them."""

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
    """What expressions ask of the stack that they stand in.

    Every method raises StackValidationFailed if there is no such thing.
    """

    def parameter(self, name: str) -> Any:
        """Return the value of a parameter."""

    def reference(self, name: str) -> Any:
        """Return what stands for a resource, mostly its id; UNKNOWN if it is not there yet."""

    def attribute(self, name: str, attribute: str) -> Any:
        """Return an attribute of a resource, or all if none is named; UNKNOWN likewise."""

    def has_resource(self, name: str) -> bool:
        """Return whether the template has such a resource."""

    def condition(self, name: str) -> bool:
        """Return whether a condition holds."""

    def mapping(self, name: str) -> Mapping[str, Any]:
        """Return a mapping of the template."""

    def file(self, name: str) -> str:
        """Return a file that was sent with the template."""

    def imported(self, name: str) -> Any:
        """Return the output that another stack exports under a name."""


@dataclass(frozen=True, slots=True)
class Evaluator:
    """Computes expressions.

    Attributes:
        functions: by name.
        budget: limits the work.
        results: of all function calls so far; an error message must not quote their secrets.
    """

    functions: Mapping[str, Function]
    scope: Scope
    budget: Budget
    results: list[Any] = field(default_factory=list)

    def __call__(self, expression: Any) -> Any:
        """Return what an expression says.

        Raises:
            StackValidationFailed: it makes no sense; the error names the place.
        """
        with self.budget:
            return self._evaluate(expression)

    def produced(self, value: Any) -> Any:
        """Return the result of a function, once its size is counted."""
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
            found = {name: self._at(name, self, one) for name, one in expression.items()}
            return {name: one for name, one in found.items() if one is not ABSENT}
        if isinstance(expression, list):
            every = [self._at(place, self, one) for place, one in enumerate(expression)]
            return [one for one in every if one is not ABSENT]
        return expression

    def _at(self, place: str | int, work: Callable[..., Any], *arguments: Any) -> Any:
        try:
            return work(*arguments)
        except StackValidationFailed as failure:
            failure.place = (place, *failure.place)
            raise


Function: TypeAlias = Callable[[Evaluator, Any], Any]
"""Takes its arguments as they are written, so that it can choose which to compute."""


def eager(work: Callable[[Any], Any], *, selects: bool = False) -> Function:
    """Return a function that needs all its arguments, and is not known before they are.

    Args:
        work: computes the result.
        selects: whether the result only rearranges parts of the arguments, which keep their own
            marks. Otherwise all of it is secret if any argument is.
    """

    def function(evaluator: Evaluator, arguments: Any) -> Any:
        values = evaluator(arguments)
        if has_unknown(values):
            return UNKNOWN
        return work(values) if selects else derived(work(values), values)

    return function


def pick(value: Any, path: list[Any]) -> Any:
    """Return what lies in a value below names and numbers; None if nothing does."""
    for step in path:
        if isinstance(value, dict):
            value = value.get(as_text(step))
        elif isinstance(value, list) and INDEX.fullmatch(as_text(step)):
            place = int(step)
            value = value[place] if -len(value) <= place < len(value) else None
        else:
            return value if value is UNKNOWN else None
    return value


def expect(is_so: bool, sentence: str) -> None:
    """Refuse arguments of a function that are not as they must be."""
    if not is_so:
        raise StackValidationFailed(sentence)
