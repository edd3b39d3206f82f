"""A resource's usage over time, built from changes that arrive in any order or repeatedly.

A timeline is the set of known changes up to a time. The ledger is brought up to date by comparing
the timeline that it covers with the current one, and writing the difference. So a late change
corrects earlier readings, a duplicate has no effect, and the next poll recovers a lost one. Times
are in milliseconds on the axis of `metering.service.monotonic_time`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

CHANGES_MAX: Final = 64
"""Changes that are kept for each resource. Usage before them can no longer be corrected."""


@dataclass(frozen=True, slots=True)
class Change:
    """A change of a resource's owner or amounts.

    Attributes:
        at_ms: when the new state is known to have held.
        since_ms: when it began. Earlier than `at_ms` only if a poll found the change.
        amounts: the amount of each metric; empty once the resource is deleted.
    """

    at_ms: int
    since_ms: int
    project_id: str
    amounts: Mapping[str, int]

    def is_like(self, other: Change) -> bool:
        """Return whether another change has the same project and amounts."""
        return (self.project_id, self.amounts) == (other.project_id, other.amounts)


@dataclass(frozen=True, slots=True)
class Span:
    """A time span in which a resource's owner and amounts did not change.

    Attributes:
        is_withdrawn: whether the span cancels usage that was recorded by mistake.
    """

    begin_ms: int
    end_ms: int
    project_id: str
    amounts: Mapping[str, int]
    is_withdrawn: bool = False


@dataclass(frozen=True, slots=True)
class Timeline:
    """The known changes of a resource.

    Attributes:
        changes: sorted by `at_ms`.
        until_ms: the end of the timeline; later changes are ignored for now.
    """

    changes: Sequence[Change] = ()
    until_ms: int = 0

    def spans(self) -> list[Span]:
        """Return the spans in which the resource was in use.

        A change that repeats the current state is skipped, so a notification takes precedence over
        a later poll that saw the same state.
        """
        spans: list[Span] = []
        begin_ms, current = 0, None
        for change in self.changes:
            if change.at_ms > self.until_ms:
                break
            if current is not None and change.is_like(current):
                continue
            since_ms = max(begin_ms, change.since_ms)
            spans += _span(begin_ms, since_ms, current)
            begin_ms, current = since_ms, change
        return [*spans, *_span(begin_ms, self.until_ms, current)]

    def latest(self) -> Change | None:
        """Return the last change, if there is any."""
        return self.changes[-1] if self.changes else None

    def with_change(self, change: Change) -> Timeline:
        """Return the timeline with a change added.

        A duplicate is ignored, and so is a change that is older than all those of a full timeline.
        """
        is_late = len(self.changes) == CHANGES_MAX and change.at_ms < self.changes[0].at_ms
        if is_late or change in self.changes:
            return self
        changes = sorted((*self.changes, change), key=lambda one: one.at_ms)
        return replace(self, changes=tuple(changes))

    def trimmed(self) -> Timeline:
        """Return the timeline with only its newest `CHANGES_MAX` changes, for storage."""
        return replace(self, changes=tuple(self.changes[-CHANGES_MAX:]))


def owed(counted: Timeline, current: Timeline) -> list[Span]:
    """Return the spans to add and to cancel so that the ledger matches a newer timeline."""
    was, now = counted.spans(), current.spans()
    while was and now and was[0] == now[0]:
        del was[0], now[0]
    if was and now and _begins_like(was[0], now[0]):
        common_ms = min(was[0].end_ms, now[0].end_ms)
        was[0] = replace(was[0], begin_ms=common_ms)
        now[0] = replace(now[0], begin_ms=common_ms)
    withdrawn = [replace(span, is_withdrawn=True) for span in was]
    return [span for span in (*withdrawn, *now) if span.begin_ms < span.end_ms]


def _begins_like(span: Span, other: Span) -> bool:
    return replace(span, end_ms=other.end_ms) == other


def _span(begin_ms: int, end_ms: int, change: Change | None) -> Iterator[Span]:
    if change is not None and change.amounts and begin_ms < end_ms:
        yield Span(begin_ms, end_ms, change.project_id, change.amounts)
