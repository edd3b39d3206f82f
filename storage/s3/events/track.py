"""Decides in which order the errands of a track run, and when failed ones are retried.

Errands about the same object always run in order. Other errands do so, too, but they overtake one
that keeps failing. So a target that cannot accept one event still gets the others. No I/O.
"""

from __future__ import annotations

import math
from collections import deque
from dataclasses import dataclass
from heapq import heappop, heappush
from itertools import count, islice
from typing import TypeAlias

from storage.model.event import Event
from storage.s3.events.task import Errand, ErrandDeclinedError, ErrandFailedError

PAUSE_S_MIN = 0.5
PAUSE_S_MAX = 60.0
"""Longest pause of a track after failures. Each failure doubles the pause."""
ASIDE_S_MAX = 3600.0
"""Longest pause of an errand that others overtook."""
_DOUBLINGS_MAX = 20
Key: TypeAlias = tuple[bytes, str]


@dataclass(slots=True, eq=False)
class Task:
    """A waiting errand.

    Attributes:
        event: the event that caused it.
        errand: the errand.
        failure: the kind of its last failure.
        tries: how often in a row it failed like that.
    """

    event: Event
    errand: Errand
    failure: type[ErrandFailedError] = ErrandFailedError
    tries: int = 0

    @property
    def key(self) -> Key:
        """The object that the task is about."""
        return self.event.container_id, self.event.name


class Track:
    """Errands that run one after the other.

    New tasks are added to a queue. A task that others may overtake is set aside until it is due,
    together with the tasks about the same object, which must not overtake it.
    """

    def __init__(self) -> None:
        self._line: deque[Task] = deque()
        self._aside: dict[Key, deque[Task]] = {}
        self._due: list[tuple[float, int, Task]] = []
        self._numbers = count()
        self._pause_s = PAUSE_S_MIN
        self._resumes_s = 0.0
        self._length = 0

    def __len__(self) -> int:
        return self._length

    @property
    def oldest(self) -> Task:
        """The task that has waited the longest, approximately."""
        firsts = [tasks[0] for tasks in islice(self._aside.values(), 1)]
        return min((*islice(self._line, 1), *firsts), key=lambda task: task.event.id)

    @property
    def wakes_s(self) -> float:
        """The next time at which a task may be due, unless tasks are added."""
        due_s = self._due[0][0] if self._due else math.inf
        return self._resumes_s if self._line else max(self._resumes_s, due_s)

    def add(self, task: Task) -> None:
        """Add a task to the end of the queue."""
        self._line.append(task)
        self._length += 1

    def next(self, now_s: float) -> Task | None:
        """Return the task to run now, or None. It stays in the track until it is removed."""
        if now_s < self._resumes_s:
            return None
        while self._due and self._due[0][0] <= now_s:
            task = heappop(self._due)[2]
            if self._stands_aside(task):
                return task
        while self._line:
            task = self._line[0]
            if task.key not in self._aside:
                return task
            self._aside[task.key].append(self._line.popleft())
        return None

    def succeeded(self, task: Task, now_s: float) -> bool:
        """Remove a task that succeeded; return whether it was still there."""
        self._pause_s = PAUSE_S_MIN
        return self.remove(task, now_s)

    def failed(self, task: Task, failure: type[ErrandFailedError], now_s: float) -> bool:
        """Schedule the retry of a failed task; return whether it should be given up instead."""
        task.tries = task.tries + 1 if failure is task.failure else 1
        task.failure = failure
        due_s = now_s + min(PAUSE_S_MIN * 2 ** min(task.tries - 1, _DOUBLINGS_MAX), ASIDE_S_MAX)
        if not issubclass(failure, ErrandDeclinedError):
            due_s += self._pause_s  # so that another one is tried first
            self._resumes_s = now_s + self._pause_s
            self._pause_s = min(2 * self._pause_s, PAUSE_S_MAX)
        if self._is_in_front(task) and task.tries >= failure.tries_in_place:
            self._aside[task.key] = deque((self._line.popleft(),))
        if self._stands_aside(task):
            heappush(self._due, (due_s, next(self._numbers), task))
        is_there = self._stands_aside(task) or self._is_in_front(task)
        return is_there and task.tries >= failure.tries_max

    def remove(self, task: Task, now_s: float) -> bool:
        """Remove the oldest task, or one that is being run; return whether it was still there."""
        if self._stands_aside(task):
            followers = self._aside[task.key]
            followers.popleft()
            if followers:
                heappush(self._due, (now_s, next(self._numbers), followers[0]))
            else:
                del self._aside[task.key]
        elif self._is_in_front(task):
            self._line.popleft()
        else:
            return False
        self._length -= 1
        return True

    def _is_in_front(self, task: Task) -> bool:
        return bool(self._line) and self._line[0] is task

    def _stands_aside(self, task: Task) -> bool:
        tasks = self._aside.get(task.key)
        return tasks is not None and tasks[0] is task
