"""Decides in which order the tasks of a track run, and when failed ones are retried.

Tasks about the same object always run in order. Other tasks do so, too, but they overtake one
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
from storage.s3.events.task import Task, TaskDeclinedError, TaskFailedError

PAUSE_S_MIN = 0.5
PAUSE_S_MAX = 60.0
"""Longest pause of a track after failures. Each failure doubles the pause."""
ASIDE_S_MAX = 3600.0
"""Longest pause of a task that others overtook."""
_DOUBLINGS_MAX = 20
Key: TypeAlias = tuple[bytes, str]


@dataclass(slots=True, eq=False)
class QueuedTask:
    """A task that waits in a track.

    Attributes:
        event: the event that caused it.
        failure: the kind of its last failure.
        tries: how often in a row it failed like that.
    """

    event: Event
    task: Task
    failure: type[TaskFailedError] = TaskFailedError
    tries: int = 0

    @property
    def key(self) -> Key:
        """The object that the task is about."""
        return self.event.container_id, self.event.name


class Track:
    """Tasks that run one after the other.

    New tasks are added to a queue. A task that others may overtake is set aside until it is due,
    together with the tasks about the same object, which must not overtake it.
    """

    def __init__(self) -> None:
        self._line: deque[QueuedTask] = deque()
        self._aside: dict[Key, deque[QueuedTask]] = {}
        self._due: list[tuple[float, int, QueuedTask]] = []
        self._numbers = count()
        self._pause_s = PAUSE_S_MIN
        self._resumes_s = 0.0
        self._length = 0

    def __len__(self) -> int:
        return self._length

    @property
    def oldest(self) -> QueuedTask:
        """The task that has waited the longest, approximately."""
        firsts = [tasks[0] for tasks in islice(self._aside.values(), 1)]
        return min((*islice(self._line, 1), *firsts), key=lambda queued: queued.event.id)

    @property
    def wakes_s(self) -> float:
        """The next time at which a task may be due, unless tasks are added."""
        due_s = self._due[0][0] if self._due else math.inf
        return self._resumes_s if self._line else max(self._resumes_s, due_s)

    def add(self, queued: QueuedTask) -> None:
        """Add a task to the end of the queue."""
        self._line.append(queued)
        self._length += 1

    def next(self, now_s: float) -> QueuedTask | None:
        """Return the task to run now, or None. It stays in the track until it is removed."""
        if now_s < self._resumes_s:
            return None
        while self._due and self._due[0][0] <= now_s:
            queued = heappop(self._due)[2]
            if self._stands_aside(queued):
                return queued
        while self._line:
            queued = self._line[0]
            if queued.key not in self._aside:
                return queued
            self._aside[queued.key].append(self._line.popleft())
        return None

    def succeeded(self, queued: QueuedTask, now_s: float) -> bool:
        """Remove a task that succeeded; return whether it was still there."""
        self._pause_s = PAUSE_S_MIN
        return self.remove(queued, now_s)

    def failed(self, queued: QueuedTask, failure: type[TaskFailedError], now_s: float) -> bool:
        """Schedule the retry of a failed task; return whether it should be given up instead."""
        queued.tries = queued.tries + 1 if failure is queued.failure else 1
        queued.failure = failure
        due_s = now_s + min(PAUSE_S_MIN * 2 ** min(queued.tries - 1, _DOUBLINGS_MAX), ASIDE_S_MAX)
        if not issubclass(failure, TaskDeclinedError):
            due_s += self._pause_s  # so that another one is tried first
            self._resumes_s = now_s + self._pause_s
            self._pause_s = min(2 * self._pause_s, PAUSE_S_MAX)
        if self._is_in_front(queued) and queued.tries >= failure.tries_in_place:
            self._aside[queued.key] = deque((self._line.popleft(),))
        if self._stands_aside(queued):
            heappush(self._due, (due_s, next(self._numbers), queued))
        is_there = self._stands_aside(queued) or self._is_in_front(queued)
        return is_there and queued.tries >= failure.tries_max

    def remove(self, queued: QueuedTask, now_s: float) -> bool:
        """Remove the oldest task, or one that is being run; return whether it was still there."""
        if self._stands_aside(queued):
            followers = self._aside[queued.key]
            followers.popleft()
            if followers:
                heappush(self._due, (now_s, next(self._numbers), followers[0]))
            else:
                del self._aside[queued.key]
        elif self._is_in_front(queued):
            self._line.popleft()
        else:
            return False
        self._length -= 1
        return True

    def _is_in_front(self, queued: QueuedTask) -> bool:
        return bool(self._line) and self._line[0] is queued

    def _stands_aside(self, queued: QueuedTask) -> bool:
        tasks = self._aside.get(queued.key)
        return tasks is not None and tasks[0] is queued
