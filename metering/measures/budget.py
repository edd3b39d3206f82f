"""Limits what one request, or one evaluation of an alarm, may read and compute."""

from __future__ import annotations

from typing import Final

from atoll.failures import InvalidError

POINTS_MAX: Final = 250_000
STEPS_MAX: Final = 2_000_000
_ADVICE: Final = "Use a shorter period, a coarser granularity or fewer metrics."


class Budget:
    """The remaining allowance. Call each method before the work; it may raise `InvalidError`.

    Attributes:
        points_left: how many more stored points may be read.
    """

    def __init__(self) -> None:
        self.points_left = self._returned_left = POINTS_MAX
        self._steps_left = STEPS_MAX

    def read(self, points: int) -> None:
        """Charge stored points that are read to the budget."""
        self.points_left -= points
        if self.points_left < 0:
            raise InvalidError(f"The query reads more than {POINTS_MAX} points. {_ADVICE}")

    def compute(self, steps: int) -> None:
        """Charge arithmetic steps to the budget: one for each input value of an operation."""
        self._steps_left -= steps
        if self._steps_left < 0:
            raise InvalidError(f"The query takes more than {STEPS_MAX} steps. {_ADVICE}")

    def produce(self, points: int) -> None:
        """Charge points of the response to the budget."""
        self._returned_left -= points
        if self._returned_left < 0:
            raise InvalidError(f"The query returns more than {POINTS_MAX} points. {_ADVICE}")
