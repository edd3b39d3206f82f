"""What a thing used, from all that was told of it, in any order and any number of times.

A timeline is the set of changes that are known, up to a time. Counting means to compare two: the
one that was counted last, and the one that is known now. What differs is owed. So a change that
comes late corrects what was counted, one that comes twice changes nothing, and one that is lost is
made good by whoever looks next. Times are those of `metering.service.monotonic_time`, in ms.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

CHANGES_MAX: Final = 64
"""Changes that are kept of a thing. What happened before them is settled."""


@dataclass(frozen=True, slots=True)
class Change:
    """From some time on, a project has these amounts of a thing.

    Attributes:
        at_ms: when it was so for certain.
        since_ms: since when; earlier than `at_ms` only if somebody looked, instead of being told.
        project_id: whose it is.
        amounts: metric → amount; none once the thing is gone.
    """

    at_ms: int
    since_ms: int
    project_id: str
    amounts: Mapping[str, int]

    def is_like(self, other: Change) -> bool:
        """Return whether the same project has the same amounts."""
        return (self.project_id, self.amounts) == (other.project_id, other.amounts)


@dataclass(frozen=True, slots=True)
class Span:
    """A time in which the amounts stayed the same.

    Attributes:
        begin_ms: when it began.
        end_ms: when it ended.
        project_id: who used the thing.
        amounts: metric → amount.
        is_withdrawn: whether it was counted and turned out wrong.
    """

    begin_ms: int
    end_ms: int
    project_id: str
    amounts: Mapping[str, int]
    is_withdrawn: bool = False


@dataclass(frozen=True, slots=True)
class Timeline:
    """What is known of a thing up to a time.

    Attributes:
        changes: in the order of `at_ms`.
        until_ms: the end; later changes do not matter yet.
    """

    changes: Sequence[Change] = ()
    until_ms: int = 0

    def spans(self) -> list[Span]:
        """Return when the thing was used, and how much of it.

        What somebody saw counts only if it is news: a change that was told explains it better.
        """
        found: list[Span] = []
        begin_ms, current = 0, None
        for change in self.changes:
            if change.at_ms > self.until_ms:
                break
            if current is not None and change.is_like(current):
                continue
            since_ms = max(begin_ms, change.since_ms)
            found += _span(begin_ms, since_ms, current)
            begin_ms, current = since_ms, change
        return [*found, *_span(begin_ms, self.until_ms, current)]

    def latest(self) -> Change | None:
        """Return the last change, if there is any."""
        return self.changes[-1] if self.changes else None

    def learn(self, change: Change) -> Timeline:
        """Return the timeline with one more change. The same one again makes no difference.

        One that is older than all that are kept comes too late to matter.
        """
        is_late = len(self.changes) == CHANGES_MAX and change.at_ms < self.changes[0].at_ms
        if is_late or change in self.changes:
            return self
        changes = sorted((*self.changes, change), key=lambda one: one.at_ms)
        return replace(self, changes=tuple(changes))

    def settled(self) -> Timeline:
        """Return the timeline as it is kept once it is counted: without its oldest changes."""
        return replace(self, changes=tuple(self.changes[-CHANGES_MAX:]))


def owed(counted: Timeline, known: Timeline) -> list[Span]:
    """Return the spans that lead from what was counted to what is known now."""
    was, now = counted.spans(), known.spans()
    while was and now and was[0] == now[0]:
        del was[0], now[0]
    if was and now and _begins_like(was[0], now[0]):
        common_ms = min(was[0].end_ms, now[0].end_ms)
        was[0] = replace(was[0], begin_ms=common_ms)
        now[0] = replace(now[0], begin_ms=common_ms)
    withdrawn = [replace(span, is_withdrawn=True) for span in was]
    return [span for span in (*withdrawn, *now) if span.begin_ms < span.end_ms]


def _begins_like(one: Span, other: Span) -> bool:
    return replace(one, end_ms=other.end_ms) == other


def _span(begin_ms: int, end_ms: int, change: Change | None) -> Iterator[Span]:
    if change is not None and change.amounts and begin_ms < end_ms:
        yield Span(begin_ms, end_ms, change.project_id, change.amounts)
