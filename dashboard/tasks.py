"""Sequences of API requests that outlast the form that started them, such as draining a host.

A task uses its user's token, so it ends with the session. Tasks are kept in memory: a restart ends
them, and the requests that they have made stay in effect.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Final, Self

import trio

from atoll.log import get_logger
from atoll.web import HttpError

RUNNING_MAX: Final = 200
RUNNING_PER_USER_MAX: Final = 10
FINISHED_MAX: Final = 200
DEADLINE_S: Final = 24 * 3600.0

log = get_logger()


@dataclass(slots=True, eq=False)
class Task:
    """A running or finished task.

    Attributes:
        key: its kind, then what identifies it.
        label: the name of its subject.
        result: the id of the resource that it created, once there is one.
        errors: messages about what failed.
    """

    key: tuple[str, ...]
    user_id: str
    label: str
    result: str = ""
    errors: list[str] = field(default_factory=list)
    finished: trio.Event = field(default_factory=trio.Event)

    @property
    def is_running(self) -> bool:
        """Whether it has not finished yet."""
        return not self.finished.is_set()


Steps = Callable[[Task], Awaitable[None]]


class Tasks:
    """The dashboard's tasks."""

    def __init__(self) -> None:
        self._nursery: trio.Nursery | None = None
        self._tasks: dict[tuple[str, ...], Task] = {}

    @asynccontextmanager
    async def running(self) -> AsyncIterator[Self]:
        """Accept tasks during the block, and cancel the remaining ones at its end."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            yield self
            self._nursery = None
            nursery.cancel_scope.cancel()

    def get(self, *key: str) -> Task | None:
        """Return the latest task with this key."""
        return self._tasks.get(key)

    def below(self, *prefix: str) -> list[Task]:
        """Return the tasks whose keys begin with a prefix, oldest first."""
        return [one for key, one in self._tasks.items() if key[: len(prefix)] == prefix]

    def forget(self, task: Task) -> None:
        """Drop a task if it has finished."""
        if not task.is_running:
            self._tasks.pop(task.key, None)

    def start(self, task: Task, steps: Steps) -> Task:
        """Start a task, unless one with its key is running; return the one that runs.

        Raises:
            HttpError: too many tasks are running, or the dashboard is shutting down.
        """
        if self._nursery is None:
            raise HttpError(503, "The dashboard is shutting down.")
        if (former := self.get(*task.key)) and former.is_running:
            return former
        users = [one.user_id for one in self._tasks.values() if one.is_running]
        if len(users) >= RUNNING_MAX or users.count(task.user_id) >= RUNNING_PER_USER_MAX:
            raise HttpError(429, "Too many operations are running. Try again when one has ended.")
        for old in [one for one in self._tasks.values() if not one.is_running][:-FINISHED_MAX]:
            self.forget(old)
        self._tasks.pop(task.key, None)
        self._tasks[task.key] = task
        self._nursery.start_soon(_run, task, steps)
        return task


async def _run(task: Task, steps: Steps) -> None:
    try:
        with trio.move_on_after(DEADLINE_S) as scope:
            await steps(task)
        if scope.cancelled_caught:
            task.errors.append("The operation did not finish within a day.")
    except HttpError as error:
        is_signed_out = error.status == 401
        task.errors.append(
            "The session that started it has ended." if is_signed_out else str(error)
        )
    except Exception as error:  # as in a request, a bug must not end the whole service
        log.error("a dashboard task failed", kind=task.key[0], error=error)
        task.errors.append("An internal error occurred. The operator can find it in the log.")
    finally:
        task.finished.set()
