"""The judge of histories: what it explains, what it must not, and that it does so in time."""

from __future__ import annotations

from itertools import permutations
from random import Random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from storage.simulation.checker import Checker, ViolationError, etag_of
from storage.simulation.linearizability import UNKNOWN, Operation, Verdict, judge
from storage.simulation.models import (
    MARK,
    NO_CONTAINER,
    REFUSED,
    Swap,
    Value,
    container_model,
    find_unwritten,
    is_pure,
    may_be_listed,
    merge_unseen,
    merge_unseen_versions,
    object_model,
    versions_model,
)

A, B = Value("a-1", "x"), Value("b-1", "y")
UNSEEN = Value("c-1", "z"), Value("d-1", "z")


def is_linearizable(
    operations: list[Operation], initial: Any = None, model: Any = object_model
) -> bool:
    is_register = model is object_model
    verdict = judge(operations, initial, model, is_pure=is_pure, is_register=is_register)
    assert verdict is not Verdict.UNDECIDED
    return verdict is Verdict.EXPLAINED


def op(kind: str, started: int, ended: int | None, argument: Any = None, result: Any = "done"):  # type: ignore[no-untyped-def]
    return Operation(kind, argument, started, ended, UNKNOWN if ended is None else result)


def put(value: Value, started: int, ended: int | None) -> Operation:
    return op("put", started, ended, value)


def read(value: Value | None, started: int, ended: int) -> Operation:
    return op("read", started, ended, None, value)


EXPLAINED = {
    "nothing": [],
    "read your write": [put(A, 1, 2), read(A, 3, 4)],
    "read during the write, old": [put(A, 1, 4), read(None, 2, 3)],
    "read during the write, new": [put(A, 1, 4), read(A, 2, 3)],
    "writes at once, either wins": [put(A, 1, 4), put(B, 2, 3), read(A, 5, 6)],
    "unknown, seen": [put(A, 1, None), read(A, 2, 3)],
    "unknown, not seen": [put(A, 1, None), read(None, 2, 3)],
    "unknown, late": [put(A, 1, None), read(None, 2, 3), put(B, 4, 5), read(A, 6, 7)],
    "deleted": [put(A, 1, 2), op("delete", 3, 4, result="a-1"), read(None, 5, 6)],
    "created once": [
        op("create", 1, 5, A),
        op("create", 2, 4, B, "refused"),
        read(A, 6, 7),
    ],
    "unknown creation lost": [put(B, 1, 2), op("create", 3, None, A), read(B, 4, 5)],
    "swapped": [put(A, 1, 2), op("swap", 3, 4, Swap("a-1", B)), read(B, 5, 6)],
    "swap refused": [put(A, 1, 2), op("swap", 3, 4, Swap("b-1", B), REFUSED), read(A, 5, 6)],
    "swap of nothing refused": [op("swap", 3, 4, Swap(None, B), REFUSED)],
    "one of two swaps": [
        put(A, 1, 2),
        op("swap", 3, 6, Swap("a-1", B)),
        op("swap", 4, 5, Swap("a-1", A), REFUSED),
    ],
    "unknown swap, seen": [put(A, 1, 2), op("swap", 3, None, Swap("a-1", B)), read(B, 4, 5)],
    "deleted on a condition": [put(A, 1, 2), op("swap", 3, 4, Swap("a-1", None)), read(None, 5, 6)],
    "amended": [put(A, 1, 2), op("amend", 3, 4, "z", "a-1"), read(Value("a-1", "z"), 5, 6)],
}
CONTRADICTED = {
    "stale read": [put(A, 1, 2), read(None, 3, 4)],
    "lost write": [put(A, 1, 2), put(B, 3, 4), read(A, 5, 6)],
    "out of nowhere": [read(A, 1, 2)],
    "from the future": [read(A, 1, 2), put(A, 3, 4)],
    "new, then old": [put(A, 1, 2), put(B, 3, 8), read(B, 4, 5), read(A, 6, 7)],
    "seen, then gone": [put(A, 1, None), read(A, 2, 3), read(None, 4, 5)],
    "created twice": [op("create", 1, 2, A), op("create", 3, 4, B)],
    "refused for nothing": [op("create", 1, 2, A, "refused")],
    "deleted twice": [
        put(A, 1, 2),
        op("delete", 3, 4, result="a-1"),
        op("delete", 5, 6, result="a-1"),
    ],
    "deleted and still there": [put(A, 1, 2), op("delete", 3, 4, result="a-1"), read(A, 5, 6)],
    "amended another": [put(A, 1, 2), op("amend", 3, 4, "z", "b-1")],
    "swapped twice": [
        put(A, 1, 2),
        op("swap", 3, 6, Swap("a-1", B)),
        op("swap", 4, 5, Swap("a-1", Value("c-1", ""))),
    ],
    "swap refused for nothing": [put(A, 1, 2), op("swap", 3, 4, Swap("a-1", B), REFUSED)],
    "swap of nothing": [op("swap", 3, 4, Swap(None, B))],
    "a refused write": [read(A, 1, 2), read(A, 3, 4)],
}


@pytest.mark.parametrize("name", EXPLAINED)
def test_explained(name: str) -> None:
    assert is_linearizable(EXPLAINED[name])


@pytest.mark.parametrize("name", CONTRADICTED)
def test_contradicted(name: str) -> None:
    assert not is_linearizable(CONTRADICTED[name])


def by_brute_force(
    operations: list[Operation], initial: Any = None, model: Any = object_model
) -> bool:
    """Try every order of every choice of the operations whose outcome is unknown."""
    for size in range(len(operations) + 1):
        for order in permutations(operations, size):
            if any(one.ended is not None and one not in order for one in operations):
                continue
            if any(
                later.ended is not None and later.ended < earlier.started
                for at, earlier in enumerate(order)
                for later in order[at + 1 :]
            ):
                continue
            state = initial
            for one in order:
                state = model(state, one)
                if state == "impossible":
                    break
            else:
                return True
    return False


@st.composite
def histories(draw: st.DrawFn) -> list[Operation]:
    moments = draw(st.permutations(range(10)))
    operations = []
    for number in range(draw(st.integers(1, 4))):
        started, ended = sorted(moments[2 * number : 2 * number + 2])
        kind = draw(st.sampled_from(("put", "create", "swap", "delete", "amend", "read", "read")))
        argument: Any = (
            draw(st.sampled_from((A, B, *UNSEEN))) if kind in ("put", "create") else None
        )
        if kind == "swap":
            argument = Swap(
                draw(st.sampled_from(("a-1", "b-1", None))),
                draw(st.sampled_from((A, UNSEEN[0], None))),
            )
        elif kind == "amend":
            argument = "y"
        result = draw(
            {
                "put": st.just("done"),
                "create": st.sampled_from(("done", REFUSED)),
                "swap": st.sampled_from(("done", REFUSED)),
                "delete": st.sampled_from(("a-1", "b-1", None)),
                "amend": st.sampled_from(("a-1", "b-1", None)),
                "read": st.sampled_from((A, Value("a-1", "y"), B, None)),
            }[kind]
        )
        is_open = kind != "read" and draw(st.booleans())
        operations.append(op(kind, started, None if is_open else ended, argument, result))
    return operations


@settings(max_examples=150, deadline=None, derandomize=True)
@given(histories())
def test_equals_brute_force(operations: list[Operation]) -> None:
    expected = by_brute_force(operations)
    assert is_linearizable(operations) == expected
    assert is_linearizable(merge_unseen(operations)) == expected
    assert not (expected and find_unwritten(operations))


@pytest.mark.parametrize(
    ("operations", "found"),
    [
        ([put(A, 1, 4), read(A, 2, 3)], None),
        ([put(A, 1, None), op("delete", 2, 3, result="a-1"), read(None, 4, 5)], None),
        ([op("swap", 1, None, Swap("b-1", A)), op("amend", 2, 3, "z", "a-1")], None),
        ([read(A, 1, 2), put(A, 3, 4)], "a-1"),
        ([put(B, 1, 2), op("delete", 3, 4, result="a-1")], "a-1"),
    ],
)
def test_what_nobody_wrote_is_found(operations: list[Operation], found: str | None) -> None:
    assert find_unwritten(operations) == found


@st.composite
def histories_of_versions(draw: st.DrawFn) -> list[Operation]:
    moments = draw(st.permutations(range(10)))
    labels = "v1", "v2", f"{MARK}1", f"{MARK}2"
    operations = []
    for number in range(draw(st.integers(1, 5))):
        started, ended = sorted(moments[2 * number : 2 * number + 2])
        kind = draw(st.sampled_from(("add", "add", "mark", "drop", "look", "read")))
        argument: Any = draw(st.sampled_from(labels))
        result = draw(st.sampled_from(("done", "missing"))) if kind in ("drop", "look") else "done"
        if kind == "add":
            argument = Value(f"v{number}", "")
        elif kind == "mark":
            argument = f"{MARK}{number}"
        elif kind == "read":
            argument, result = None, draw(st.sampled_from((None, "v1", "v2")))
        is_open = kind not in ("look", "read") and draw(st.booleans())
        operations.append(op(kind, started, None if is_open else ended, argument, result))
    return operations


@settings(max_examples=150, deadline=None, derandomize=True)
@given(histories_of_versions())
def test_versions_equal_brute_force(operations: list[Operation]) -> None:
    expected = by_brute_force(operations, (), versions_model)
    assert is_linearizable(operations, (), versions_model) == expected
    assert is_linearizable(merge_unseen_versions(operations), (), versions_model) == expected


@pytest.mark.parametrize(
    ("operations", "expected"),
    [
        ([op("make", 1, 2), put(A, 3, 4), op("drop", 5, 6, result="not empty")], True),
        ([op("make", 1, 2), op("drop", 3, 4), op("read", 5, 6, result=NO_CONTAINER)], True),
        ([op("read", 1, 2, result=NO_CONTAINER)], True),
        ([op("make", 1, 2), op("read", 3, 4, result=NO_CONTAINER)], False),
        ([op("make", 1, 2), put(A, 3, 4), op("drop", 5, 6)], False),
        ([op("make", 1, 2), op("drop", 3, 4), op("drop", 5, 6)], False),
        ([put(A, 1, 2)], False),
        (
            [op("make", 1, 2), op("drop", 3, 4), op("make", 5, 6), op("read", 7, 8, result="a-1")],
            False,
        ),
    ],
)
def test_a_container_that_comes_and_goes(operations: list[Operation], expected: bool) -> None:
    assert is_linearizable(operations, (False, None, False), container_model) is expected


@pytest.mark.parametrize(
    ("operations", "shown", "expected"),
    [
        ([], None, True),
        ([], "a-1", False),
        ([put(A, 1, 2)], "a-1", True),
        ([put(A, 1, 2)], None, False),
        ([put(A, 1, None)], None, True),
        ([put(A, 1, None)], "a-1", True),
        ([put(A, 1, 2), put(B, 3, 4)], "a-1", False),
        ([put(A, 1, 2), put(B, 3, 11)], "a-1", True),
        ([put(A, 1, 2), put(B, 3, 11)], "b-1", True),
        ([put(A, 20, 21)], "a-1", False),
        ([put(A, 1, 2), op("delete", 3, 4, result="a-1")], "a-1", False),
        ([put(A, 1, 2), op("delete", 3, 4, result="a-1")], None, True),
        ([put(A, 1, 2), op("create", 3, 4, B, "refused")], "b-1", False),
        ([put(A, 1, 2), op("create", 3, 11, B, "refused")], "b-1", True),
        ([put(A, 1, 2), op("create", 3, 11, B, "refused")], "a-1", True),
        ([put(A, 1, 2), op("amend", 3, 4, "z", "a-1")], "a-1", True),
    ],
)
def test_what_a_listing_may_show(
    operations: list[Operation], shown: str | None, expected: bool
) -> None:
    assert may_be_listed(operations, shown, 10, 12) is expected


def test_a_listing_may_show_a_failed_write_only_while_it_runs() -> None:
    checker, name = Checker(), ("c", "o")
    write = checker.begin(name, "put", A)
    checker.listed("c", checker.moment(), {"o": etag_of(A.payload)})
    checker.forget(name, write)
    checker.check_histories()

    checker.listed("c", checker.moment(), {"o": etag_of(A.payload)})
    with pytest.raises(ViolationError, match="a listing from"):
        checker.check_histories()


def played(random: Random, length: int, clients: int, names: int) -> list[Operation]:
    """Return a history of a true register: each instant lies within its operation's interval."""
    state: Any = None
    operations = []
    for at in range(length):
        value = Value(f"p{at % names}-1", "")
        kind = random.choice(("put", "create", "swap", "delete", "read", "read", "read"))
        argument: Any = value if kind in ("put", "create") else None
        if kind == "swap":
            expected = random.choice((None, value.payload, state and state.payload))
            argument = Swap(expected, random.choice((value, None)))
        one = Operation(kind, argument, 0)
        state = _play(one, state)
        instant = at * 1000
        one.started = instant - random.randrange(1000 * clients)
        one.ended = instant + random.randrange(1000 * clients)
        operations.append(one)
        if kind in ("put", "create", "swap") and random.random() < 0.1:
            one.ended, one.result = None, UNKNOWN
    return operations


def _play(one: Operation, state: Any) -> Any:
    """Give an operation its right result; return the state after it."""
    held = None if state is None else state.payload
    for result in {"read": (state,), "delete": (held,)}.get(one.kind, ("done", REFUSED)):
        one.result = result
        after = object_model(state, one)
        if after != "impossible":
            return after
    raise AssertionError(one)


@settings(max_examples=100, deadline=None, derandomize=True)
@given(st.integers(0, 2**32), st.integers(1, 60), st.integers(1, 4))
def test_a_true_register_is_explained(seed: int, length: int, clients: int) -> None:
    assert is_linearizable(played(Random(seed), length, clients, 4))


@settings(max_examples=100, deadline=None, derandomize=True)
@given(st.integers(0, 2**32), st.integers(2, 40))
def test_a_stale_read_is_found(seed: int, length: int) -> None:
    """What was surely overwritten before a read began must not be what it returns."""
    random = Random(seed)
    values = [Value(f"p{number}-1", "") for number in range(length)]
    operations = []
    for number, value in enumerate(values):
        operations.append(put(value, 10 * number + random.randrange(2), 10 * number + 6))
        operations.append(read(value, 10 * number + 7, 10 * number + 8))
    place = random.randrange(1, length)
    assert is_linearizable(operations)
    operations[2 * place + 1].result = values[random.randrange(place)]
    assert not is_linearizable(operations)


def test_long_histories_are_judged_quickly() -> None:
    """A search that tried every order of reads at once would not end."""
    operations = played(Random(1), 1500, 4, 1500)
    assert is_linearizable(operations)
    reads = [read(A, 10, 20) for _ in range(40)]
    assert not is_linearizable([put(A, 1, 2), *reads, read(B, 10, 20)])
    unknown = [put(Value(f"{number}-1", ""), number, None) for number in range(40)]
    assert is_linearizable([*unknown, read(unknown[7].argument, 50, 51)])


def test_unknown_outcomes_do_not_multiply() -> None:
    unknown = [put(Value(f"{number}-1", ""), number, None) for number in range(100)]
    never = read(Value("never-1", ""), 500, 501)
    assert not is_linearizable([*unknown, never])
    seen = [read(unknown[number].argument, 500 + 2 * number, 501 + 2 * number) for number in (9, 3)]
    assert is_linearizable([*unknown, *reversed(seen)])
    assert not is_linearizable([*unknown, *seen, read(unknown[3].argument, 600, 601)])


def test_a_search_that_takes_too_long_is_given_up() -> None:
    puts = [put(Value(f"{number}-1", ""), number, 100 + number) for number in range(20)]
    never = read(Value("never-1", ""), 200, 201)
    assert judge([*puts, never], None, object_model, states_max=1000) is Verdict.UNDECIDED
    assert judge([never], None, object_model, states_max=1000) is Verdict.CONTRADICTED
