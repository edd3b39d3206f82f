"""Tasks, the work that an event causes, and how they can fail."""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import ClassVar, NamedTuple, TypeAlias

from atoll.http.client import HttpFailedError, HttpUnreachableError
from storage.duties.failures import EXPECTED, isolate
from storage.model.event import Event


class TaskFailedError(Exception):
    """A task failed because of the other side. It is tried again.

    A lasting failure does not delay others: after `tries_in_place` failures in a row, tasks about
    other objects overtake it.

    Attributes:
        tries_in_place: failures before others may overtake the task.
        tries_max: failures before it is given up. It is also given up when its event is too old.
    """

    tries_in_place: ClassVar[float] = 6
    tries_max: ClassVar[float] = math.inf


class TaskBlockedError(TaskFailedError):
    """The other side is unreachable or accepts nothing. All tasks wait, in their order."""

    tries_in_place = math.inf


def without_answer(error: HttpFailedError) -> TaskFailedError:
    """Return the failure of a task whose request got no answer."""
    is_blocked = isinstance(error, HttpUnreachableError)
    return (TaskBlockedError if is_blocked else TaskFailedError)(str(error))


class TaskDeclinedError(TaskFailedError):
    """The other side does not accept this task now, but may accept others."""

    tries_in_place = 1


class TaskRefusedError(TaskDeclinedError):
    """The other side refuses this task, but may accept others.

    It is retried a few times, then given up.
    """

    tries_max = 6


class TaskHopelessError(TaskDeclinedError):
    """This task can never succeed. It is given up at once."""

    tries_max = 1


@contextmanager
def isolate_task(item: str) -> Iterator[None]:
    """Record a failure on this side for `atoll health`, and raise it as an TaskFailedError."""
    with isolate(item, TaskFailedError) as attempt:
        yield
    if (error := attempt.error) is not None:
        failure = TaskFailedError if isinstance(error, EXPECTED) else TaskDeclinedError
        raise failure(str(error)) from error


class Task(NamedTuple):
    """Work that an event causes. It may run more than once.

    Attributes:
        lane: identifies the destination. Lanes do not delay each other.
        run: performs it. The argument maps each device that holds the event to the event's number
            among the bucket's events there. If it raises TaskFailedError, it is called again.
        give_up: called once when the task is given up.
        track: a part of the lane; tasks of one track run one after the other, in order.
        defer: stores it elsewhere if it is too old or the lane is full, so it is not given up.
    """

    lane: str
    run: Callable[[Mapping[int, int]], Awaitable[None]]
    give_up: Callable[[], Awaitable[None]] | None = None
    track: int = 0
    defer: Callable[[], Awaitable[None]] | None = None


Router: TypeAlias = Callable[[Event], Awaitable[list[Task]]]
"""Returns the tasks that an event causes."""
