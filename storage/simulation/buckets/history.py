"""Decides which values a register may have, although some writes have an unknown outcome.

A value is ruled out once a write that began after it was acknowledged. That is weaker than
linearizability, but needs no search, so it can be asked after every commit. Times are positions in
the order of all starts and ends of requests.
"""

from __future__ import annotations

from dataclasses import dataclass
from math import inf
from typing import Generic, TypeVar

T = TypeVar("T")


@dataclass(slots=True, eq=False)
class Write(Generic[T]):
    """One request that changes a register.

    Attributes:
        value: None for a deletion.
        acknowledged: infinite while the outcome is unknown, so it may take effect at any time.
        may_vanish: whether the store may delete the value by itself, as a lifecycle rule does.
    """

    value: T | None
    started: float
    acknowledged: float = inf
    may_vanish: bool = False

    def expire(self, at: float) -> None:
        """Record that this write of unknown outcome took effect before a time, or never will."""
        self.started, self.acknowledged = 0, at  # with this start, it rules out no other write


class History(Generic[T]):
    """The writes to a register that is empty at first. Remove those that the store refuses."""

    def __init__(self) -> None:
        self.writes: list[Write[T]] = [Write(None, 0, 0)]

    def start(self, value: T | None, now: float, *, may_vanish: bool = False) -> Write[T]:
        """Record a write, before it is sent."""
        self.writes.append(Write(value, now, may_vanish=may_vanish))
        return self.writes[-1]

    def possible(self, since: float = inf) -> list[T | None]:
        """Return the values that it may have had since a time, or now; one for each write."""
        writes = self.candidates(since)
        return [write.value for write in writes] + [None for write in writes if write.may_vanish]

    def certain(self) -> T | None:
        """Return the value that it must have now; None if it may be empty or have another."""
        first, *others = self.possible()
        return first if all(other == first for other in others) else None

    def observe(self, value: T | None, started: float, ended: float) -> None:
        """Record what a read returned, which rules out earlier values as a write does."""
        writes = [write for write in self.candidates(started) if write.value == value]
        if all(write.acknowledged == inf for write in writes):
            may_vanish = any(write.may_vanish for write in writes)
            self.writes.append(Write(value, started, ended, may_vanish))

    def release(self) -> None:
        """Allow the store to delete all values that were written so far."""
        for write in self.writes:
            write.may_vanish = True

    def candidates(self, since: float) -> list[Write[T]]:
        """Return the writes that no other had replaced at a time, and all later ones."""
        newest = max(write.started for write in self.writes if write.acknowledged < since)
        return [write for write in self.writes if write.acknowledged >= newest]
