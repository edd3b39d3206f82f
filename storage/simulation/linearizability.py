"""A linearizability checker: looks for one order of operations that explains all answers.

A history is linearizable if each operation can be given one instant between its start and its end,
such that every result is correct when the operations run in the order of these instants. An
operation with an unknown outcome may have its instant at any time after its start, or never.

The search is that of Wing and Gong, "Testing and Verifying Concurrent Objects" (1993). Like Lowe,
"Testing for Linearizability" (2017), and after him Porcupine, it remembers the situations that it
has already visited. Five rules keep it short (partial order reduction):

- Some answered operations can never change anything: reads and refusals. If such an operation may
  be next and its result is correct, it is next. Whatever else could come first could equally well
  come after it.
- An unknown operation that would change nothing is not tried. That is the same as if it had never
  happened.
- Of several unknown operations with the same request, the earliest is tried first. No answer can
  tell them apart.
- In a register (`is_register`), unknown operations are tried only if they make an answered
  operation correct that would be wrong without them. An answered operation that is correct in any
  case either overwrites their effect, or leaves it alone. So they could equally well come after it.
- A situation is skipped if another one was reached with the same state and more unknown operations
  still available: it cannot lead to anything that the other cannot. To make this effective, of the
  situations that have come furthest, those that used the fewest unknown operations are examined
  first.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum
from functools import cache
from heapq import heappop, heappush
from itertools import chain
from math import inf
from typing import Any, NamedTuple

UNKNOWN = "unknown"
IMPOSSIBLE = "impossible"
STATES_MAX = 50_000
"""The limit for one history; it takes some seconds. A count and not a time, so that verdicts are
reproducible."""


@dataclass(slots=True)
class Operation:
    """An operation of one client on one thing.

    Attributes:
        kind: the kind of request, for the model.
        argument: the argument of the request.
        started: its number in the order of all starts and ends.
        ended: the same for its end; None while the outcome is unknown.
        result: the answer; `UNKNOWN` while there is none.
    """

    kind: str
    argument: Any
    started: int
    ended: int | None = None
    result: Any = UNKNOWN


Model = Callable[[Any, Operation], Hashable]
"""Returns the state after an operation, or `IMPOSSIBLE` if its result is wrong. It must depend on
nothing else. An operation without a result may have had any result."""


Pure = Callable[[Operation], bool]
"""Tells whether an answered operation changes nothing, in any state in which its result is
correct."""


class Verdict(Enum):
    """The result of a search."""

    EXPLAINED = "some order explains all results"
    CONTRADICTED = "no order explains all results"
    UNDECIDED = "the search was given up"


def judge(
    operations: Sequence[Operation],
    initial: Hashable,
    model: Model,
    *,
    is_pure: Pure = lambda _operation: False,
    is_register: bool = False,
    states_max: int = STATES_MAX,
) -> Verdict:
    """Look for an order of operations that explains all results.

    Args:
        operations: all operations on one thing, in any order.
        initial: the state before the first one.
        is_pure: tells which operations change nothing; those it misses only make the search longer.
        is_register: whether the thing is a register: each operation either changes nothing, or
            leaves a state that does not depend on the one before, except for what its own answer
            names.
        states_max: give up after this many different situations.
    """
    history = _History(operations, model, is_pure, is_register=is_register)
    seen: defaultdict[_Situation, set[int]] = defaultdict(set)
    states = pushed = 0
    waiting = [(0, 0, 0, _Situation(0, 0, 0, initial))]
    while waiting:
        *_, situation = heappop(waiting)
        taken, alike = situation.taken, situation._replace(taken=0)
        others = chain(seen[alike], seen[alike._replace(passed=())] if alike.passed else ())
        if any(taken & one == one for one in others):
            continue
        seen[alike].add(taken)
        states += 1
        if history.is_over(situation):
            return Verdict.EXPLAINED
        if states >= states_max:
            return Verdict.UNDECIDED
        for one in history.following(situation):
            pushed += 1
            heappush(waiting, (-one.answered, one.taken.bit_count(), pushed, one))
    return Verdict.CONTRADICTED


class _Situation(NamedTuple):
    """A partial order of the operations.

    Attributes:
        first: all answered operations before this one are in the order.
        ahead: bits of the answered operations from `first` on that are in the order, too.
        taken: bits of the unknown operations that are in the order.
        state: the state after all of them.
        passed: in a register, the states since the last answered operation.
    """

    first: int
    ahead: int
    taken: int
    state: Hashable
    passed: tuple[Hashable, ...] = ()

    @property
    def answered(self) -> int:
        """How many answered operations are in the order."""
        return self.first + self.ahead.bit_count()

    def after(self, number: int, state: Hashable) -> _Situation:
        """Return the situation after one more answered operation."""
        ahead = self.ahead | 1 << (number - self.first)
        shift = (~ahead & (ahead + 1)).bit_length() - 1  # how many are done without a gap
        return _Situation(self.first + shift, ahead >> shift, self.taken, state)


class _History:
    """The operations in the order of their starts; answered and unknown ones are separate."""

    def __init__(
        self, operations: Sequence[Operation], model: Model, is_pure: Pure, *, is_register: bool
    ) -> None:
        ordered = sorted(operations, key=lambda one: one.started)
        self._answered = [(one, one.ended) for one in ordered if one.ended is not None]
        self._is_pure = [is_pure(one) for one, _ in self._answered]
        self._unknown = [one for one in ordered if one.ended is None]
        self._twins = _earlier_twins(self._unknown)
        self._model = model
        self._is_register = is_register
        self._effects = cache(self._look_up_effects)
        self._new_effects = cache(self._look_up_new_effects)

    def is_over(self, situation: _Situation) -> bool:
        """Tell whether the order has all answered operations."""
        return situation.first == len(self._answered)

    def following(self, situation: _Situation) -> list[_Situation]:
        """Return the situations that one more operation can lead to."""
        state = situation.state
        numbers, first_end = self._next_ones(situation)
        found, is_wrong = [], False
        for number in numbers:
            operation = self._answered[number][0]
            after = self._model(state, operation)
            if after == state and self._is_pure[number]:
                return [situation.after(number, state)]
            if after == IMPOSSIBLE:
                is_wrong = True
            elif all(self._model(one, operation) == IMPOSSIBLE for one in situation.passed):
                found.append(situation.after(number, after))
        if is_wrong or not self._is_register:
            found += self._after_unknown(situation, first_end)
        return found

    def _after_unknown(self, situation: _Situation, first_end: float) -> Iterator[_Situation]:
        """Yield the situations after each unknown operation that may be next and changes something.

        In a register, a further unknown operation is tried only if its effect now differs from its
        effect before the last one.
        """
        state, taken, passed = situation.state, situation.taken, situation.passed
        effects = self._new_effects(passed[-1], state) if passed else self._effects(state)
        passed = (*passed, state) if self._is_register else ()
        for number, after in effects.items():
            if self._unknown[number].started > first_end:
                return
            if taken >> number & 1 or self._twins[number] & ~taken or after in passed:
                continue
            yield situation._replace(taken=taken | 1 << number, state=after, passed=passed)

    def _look_up_effects(self, state: Hashable) -> Mapping[int, Hashable]:
        """Return the new state for each unknown operation that changes this state."""
        after = [self._model(state, one) for one in self._unknown]
        return {n: one for n, one in enumerate(after) if one not in (state, IMPOSSIBLE)}

    def _look_up_new_effects(self, before: Hashable, state: Hashable) -> Mapping[int, Hashable]:
        """Return the effects of unknown operations that they did not have in the state before."""
        known = self._effects(before)
        return {n: one for n, one in self._effects(state).items() if known.get(n, state) != one}

    def _next_ones(self, situation: _Situation) -> tuple[list[int], float]:
        """Return the answered operations that may be next, and the earliest end of any of them."""
        first_end = inf
        numbers = []
        for number in range(situation.first, len(self._answered)):
            operation, ended = self._answered[number]
            if operation.started > first_end:
                break
            if not situation.ahead >> (number - situation.first) & 1:
                numbers.append(number)
                first_end = min(first_end, ended)
        return [one for one in numbers if self._answered[one][0].started <= first_end], first_end


def _earlier_twins(operations: Sequence[Operation]) -> list[int]:
    """Return for each operation the bit of the last earlier one with the same request, or 0."""
    latest: dict[tuple[str, Hashable], int] = {}
    found = []
    for number, operation in enumerate(operations):
        asked = operation.kind, operation.argument
        found.append(latest.get(asked, 0))
        latest[asked] = 1 << number
    return found
