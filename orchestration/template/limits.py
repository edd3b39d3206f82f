"""Limits on the size of values, and on the cost of evaluating a template.

Cost is counted, not timed, so a template that was accepted once is also accepted on a busy host.
docs/reference/orchestration.md lists the limits.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator
from contextlib import contextmanager
from math import isfinite
from typing import Any, Final, TypeVar

from orchestration.errors import RequestLimitExceeded, StackValidationFailed
from orchestration.template.values import DecimalNumber

DEPTH_MAX: Final = 100
VALUES_MAX: Final = 100_000
CHARACTERS_MAX: Final = 8 * 2**20
"""Size of one value, including everything nested in it."""
STEPS_MAX: Final = 250_000
PRODUCED_CHARACTERS_MAX: Final = 32 * 2**20
"""Total size of all function results of one template."""
CHARACTERS_PER_STEP: Final = 2048
"""Searching this much text takes about as long as evaluating one value."""

T = TypeVar("T")


def check_size(*, values: int = 0, characters: int = 0, depth: int = 0) -> None:
    """Refuse a value of this size; call it before the value is built.

    Raises:
        RequestLimitExceeded: the value is too large.
    """
    if depth > DEPTH_MAX:
        raise RequestLimitExceeded(f"Values are nested more than {DEPTH_MAX} deep.")
    if values > VALUES_MAX:
        raise RequestLimitExceeded(f"A value has more than {VALUES_MAX} entries.")
    if characters > CHARACTERS_MAX:
        raise RequestLimitExceeded(f"A value has more than {CHARACTERS_MAX} characters.")


def measure(value: Any) -> tuple[int, int]:
    """Return the entries and characters of a value, counting a shared part each time it occurs.

    Raises:
        StackValidationFailed: the value is too large, or contains an infinite number.
    """
    level, values, characters, depth = [value], 1, 0, 0
    while level:
        below: list[Any] = []
        for part in level:
            if isinstance(part, str):
                characters += len(part)
            elif isinstance(part, dict | list):
                values += len(part)
                check_size(values=values)
                if isinstance(part, dict):
                    characters += sum(map(len, part))
                below += part.values() if isinstance(part, dict) else part
            elif isinstance(part, int):
                characters += part.bit_length() // 3
            elif isinstance(part, float):
                if not isfinite(part):
                    raise StackValidationFailed("A number is too large for JSON.")
                characters += len(part.text) if isinstance(part, DecimalNumber) else 0
        check_size(characters=characters, depth=depth)
        level, depth = below, depth + 1
    return values, characters


def check(value: T) -> T:
    """Return a value if it is within the limits; see `measure`."""
    measure(value)
    return value


class Budget:
    """The cost of evaluating one template. Every method raises RequestLimitExceeded past a limit.

    Attributes:
        steps: values visited or produced.
        characters: text produced.
    """

    def __init__(self) -> None:
        """Start with nothing spent."""
        self.steps = self.characters = self._depth = 0
        self._costs: dict[Hashable, tuple[int, int]] = {}

    def spend(self, steps: int, characters: int = 0) -> None:
        """Charge steps and characters; where the cost is known beforehand, call this first."""
        self.steps += steps
        self.characters += characters
        if self.steps > STEPS_MAX:
            raise RequestLimitExceeded(
                f"Evaluating the template takes more than {STEPS_MAX} steps."
            )
        if self.characters > PRODUCED_CHARACTERS_MAX:
            raise RequestLimitExceeded(
                f"The template's functions produce more than {PRODUCED_CHARACTERS_MAX} characters."
            )

    def __enter__(self) -> None:
        """Take one step into a nested expression."""
        self.spend(1)
        check_size(depth=self._depth)
        self._depth += 1

    def __exit__(self, *_error: object) -> None:
        """Leave the nested expression."""
        self._depth -= 1

    @contextmanager
    def part(self, key: Hashable) -> Iterator[None]:
        """Charge the block's cost under a key, replacing the cost last charged under that key.

        The engine evaluates a part again as resources complete, and those costs must not add up.
        """
        steps, characters = self._costs.pop(key, (0, 0))
        self.steps -= steps
        self.characters -= characters
        steps, characters = self.steps, self.characters
        try:
            yield
        finally:
            self._costs[key] = self.steps - steps, self.characters - characters
