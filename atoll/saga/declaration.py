"""The steps of a saga and its progress, as pure decisions."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Any, TypeAlias

Facts: TypeAlias = Mapping[str, Any]
"""The data that steps share, as JSON: the initial facts, and those that each step added."""


@dataclass(frozen=True, slots=True)
class Step:
    """One step.

    Attributes:
        name: for the log.
        do: performs the step, given the service's state and the facts; returns further facts.
        undo: undoes the step. If a step has no undo, the saga cannot turn back from this step on.
    """

    name: str
    do: Callable[[Any, Facts], Awaitable[Facts | None]]
    undo: Callable[[Any, Facts], Awaitable[None]] | None = None


@dataclass(frozen=True, slots=True)
class Saga:
    """A change of several steps.

    Attributes:
        name: unique among all services.
        steps: in their order.
    """

    name: str
    steps: tuple[Step, ...]


class Course(Enum):
    """The direction of a saga: forward, or back."""

    ON = "on"
    BACK = "back"
    DONE = "done"
    UNDONE = "undone"


@dataclass(frozen=True, slots=True)
class Progress:
    """The progress of a saga.

    Attributes:
        course: the direction.
        position: how many steps are done; on the way back, how many are still to be undone.
    """

    course: Course = Course.ON
    position: int = 0

    @property
    def is_over(self) -> bool:
        """Whether nothing is left to do."""
        return self.course in (Course.DONE, Course.UNDONE)

    def next_step(self, saga: Saga) -> Step:
        """Return the step to do next or, on the way back, to undo."""
        return saga.steps[self.position - (self.course is Course.BACK)]

    def columns(self) -> dict[str, object]:
        """Return the values under which a saga's row stores its progress."""
        return {"course": self.course.value, "position": self.position}

    @classmethod
    def from_row(cls, row: Mapping[Any, Any]) -> Progress:
        """Return the progress stored in a saga's row."""
        return cls(Course(row["course"]), row["position"])

    def succeeded(self, saga: Saga) -> Progress:
        """Return the progress after a step, or after its undo."""
        if self.course is Course.ON:
            position = self.position + 1
            return Progress(Course.DONE if position == len(saga.steps) else Course.ON, position)
        position = self.position - 1
        return Progress(Course.BACK if position else Course.UNDONE, position)

    def failed(self, saga: Saga, *, is_clean: bool = False) -> Progress:
        """Return the progress after a failure: turned back, or unchanged, to retry the step.

        Args:
            saga: the saga.
            is_clean: whether the step changed nothing; otherwise it may be half done, and is
                undone, too.
        """
        begun = saga.steps[: self.position + (not is_clean)]
        if self.course is Course.ON and all(step.undo for step in begun):
            return Progress(Course.BACK if begun else Course.UNDONE, len(begun))
        return self
