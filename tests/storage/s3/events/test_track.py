"""Tasks keep their order, and one that keeps failing holds up those about its object alone."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby
from typing import TypeAlias

from hypothesis import given
from hypothesis import strategies as st

from storage.model.event import Event
from storage.s3.events.task import (
    Task,
    TaskBlockedError,
    TaskDeclinedError,
    TaskFailedError,
    TaskHopelessError,
    TaskRefusedError,
)
from storage.s3.events.track import PAUSE_S_MAX, QueuedTask, Track

Plan: TypeAlias = tuple[str, Sequence[type[TaskFailedError]]]
"""An object, and how tasks about it fail before they succeed."""

FAILURES = (TaskBlockedError, TaskDeclinedError, TaskFailedError, TaskRefusedError)


def queued(number: int, name: str) -> QueuedTask:
    event = Event(
        number.to_bytes(12), "ObjectCreated:Put", "a", "photos", b"id", name, "", 1, "", "", "", ""
    )

    async def run(_: object) -> None:
        raise NotImplementedError

    return QueuedTask(event, Task("lane", run))


def run(plans: Sequence[Plan], until_s: float = 1e9) -> tuple[list[int], list[int]]:
    """Run the tasks of a track; return which succeeded and which were given up, in order."""
    track, now_s = Track(), 0.0
    left = {number: list(failures) for number, (_, failures) in enumerate(plans)}
    done: list[int] = []
    given_up: list[int] = []
    for number, (name, _) in enumerate(plans):
        track.add(queued(number, name))
    while len(track) and now_s < until_s:
        found = track.next(now_s)
        if found is None:
            assert track.wakes_s > now_s, "a track that turns round and round"
            now_s = track.wakes_s
            continue
        now_s += 0.01
        number = int.from_bytes(found.event.id)
        if not left[number]:
            assert track.succeeded(found, now_s)
            done.append(number)
        elif track.failed(found, left[number].pop(0), now_s):
            assert track.remove(found, now_s)
            given_up.append(number)
    return done, given_up


@given(
    st.lists(
        st.tuples(
            st.sampled_from("abc"),
            st.lists(st.sampled_from((*FAILURES, TaskHopelessError)), max_size=12),
        ),
        max_size=12,
    )
)
def test_all_are_run_and_those_of_an_object_in_order(plans: Sequence[Plan]) -> None:
    done, given_up = run(plans)
    assert sorted(done + given_up) == list(range(len(plans)))
    for name in "abc":
        of_object = [number for number in done if plans[number][0] == name]
        assert of_object == sorted(of_object)
    for number in given_up:
        runs = [(failure, len(list(same))) for failure, same in groupby(plans[number][1])]
        assert any(count >= failure.tries_max for failure, count in runs)


@given(st.lists(st.integers(0, 20), max_size=8))
def test_nobody_overtakes_while_the_other_side_cannot_be_reached(failures: list[int]) -> None:
    plans = [(str(number), [TaskBlockedError] * count) for number, count in enumerate(failures)]
    assert run(plans) == (list(range(len(plans))), [])


@given(st.sampled_from(FAILURES[1:]), st.integers(1, 5))
def test_who_cannot_take_some_gets_the_others(failure: type[TaskFailedError], count: int) -> None:
    bad: list[Plan] = [(f"bad {number}", [failure] * 1000) for number in range(count)]
    good: list[Plan] = [(f"good {number}", []) for number in range(100)]
    done, _ = run([*bad, *good], until_s=10 * PAUSE_S_MAX * count)
    assert done == list(range(count, count + 100))


def test_a_task_stays_behind_the_one_it_follows() -> None:
    plans: list[Plan] = [("a", [TaskDeclinedError] * 3), ("b", []), ("a", []), ("c", [])]
    assert run(plans) == ([1, 3, 0, 2], [])


def test_the_oldest_makes_room_even_while_it_is_run() -> None:
    track = Track()
    for number, name in enumerate("aba"):
        track.add(queued(number, name))
    running = track.next(0)
    assert running is not None
    assert track.oldest is running
    assert track.remove(track.oldest, 0)
    assert not track.failed(running, TaskHopelessError, 0)
    assert not track.succeeded(running, 0)
    assert len(track) == 2
