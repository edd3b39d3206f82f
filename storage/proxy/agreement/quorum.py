"""Decides when a majority has been reached. Pure: it neither waits nor sends."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import Enum

from storage.model.mutation import Status


class Verdict(Enum):
    """What is known about a write so far."""

    WAIT = "wait"
    ENOUGH = "enough"
    HOPELESS = "hopeless"


def majority(voters: int) -> int:
    """Return how many voters are a majority of this number."""
    return voters // 2 + 1


def in_majority(answers: Mapping[int, object], needed: int) -> int | None:
    """Return a device whose answer at least `needed` devices gave, or None."""
    values = list(answers.values())
    return next((number for number, one in answers.items() if values.count(one) >= needed), None)


def blocking(voters: int) -> int:
    """Return how many failed voters make a majority impossible."""
    return voters - majority(voters) + 1


class Tally:
    """Counts the votes of one set of voters.

    Args:
        voters: their device ids.
        needed: how many must accept; by default a majority.
    """

    def __init__(self, voters: Iterable[int], needed: int | None = None) -> None:
        self._open = set(voters)
        self._needed = majority(len(self._open)) if needed is None else needed
        self._accepted = 0

    def count(self, voter: int, accepted: bool) -> None:
        """Count a voter's answer, or its failure to answer; devices without a vote are ignored."""
        if voter in self._open:
            self._open.remove(voter)
            self._accepted += accepted

    @property
    def verdict(self) -> Verdict:
        """What the votes so far mean."""
        if self._accepted >= self._needed:
            return Verdict.ENOUGH
        if self._accepted + len(self._open) < self._needed:
            return Verdict.HOPELESS
        return Verdict.WAIT


def together(tallies: Iterable[Tally]) -> Verdict:
    """Return the verdict on a write that needs all of several majorities."""
    all_together = Verdict.ENOUGH
    for tally in tallies:
        verdict = tally.verdict
        if verdict is Verdict.HOPELESS:
            return verdict
        if verdict is Verdict.WAIT:
            all_together = verdict
    return all_together


# Which refusal explains a failed write best, strongest first. A caller's mistake comes first: any
# majority would refuse it again. Lack of room comes next, then damage.
_PRECEDENCE = (
    Status.GONE,
    Status.REVOKED,
    Status.NOT_EMPTY,
    Status.MISSING,
    Status.LOCKED,
    Status.VERSIONED,
    Status.CONFLICT,
    Status.PROMISED,
    Status.BANNED,
    Status.OUTDATED,
    Status.REPLACED,
    Status.STALE,
    Status.AHEAD,
    Status.FULL,
    Status.DAMAGED,
)


def strongest(statuses: Iterable[int]) -> Status | None:
    """Return the refusal that explains a failed write, or None if no device refused."""
    found = set(statuses)
    return next((status for status in _PRECEDENCE if status in found), None)
