"""A seeded run loop for trio, on a virtual clock. It is the only module that uses trio's internals.

A simulated operation takes about a hundred task switches, each of which does little. At every
switch, trio's own loop polls the operating system, serves instruments and allocates a result. This
loop does none of that. Tasks, nurseries and cancellation remain trio's.
"""

from __future__ import annotations

import math
import types
from collections.abc import Callable, Generator, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from heapq import heappop, heappush
from operator import attrgetter
from typing import Any

import trio
import trio._core._run
import trio._core._traps

from atoll.world import Random

_core: Any = trio._core
_run: Any = trio._core._run
_CHECKPOINT = trio._core._traps.CancelShieldedCheckpoint
_NO_SEND = _run._NO_SEND
_AGE = attrgetter("_counter")

owner: ContextVar[object] = ContextVar("owner", default=None)
"""The owner of the current task; new tasks inherit it from the task that starts them."""


class _NoResult:
    """The result of most waits. Unlike an `outcome.Value`, it can be unwrapped many times."""

    def unwrap(self) -> None:
        return


_NO_RESULT = _NoResult()


class Scheduler(trio.abc.Clock):
    """Runs ready tasks in a seeded order. If none is ready, its clock jumps to the next deadline.

    Args:
        random: decides the order of the tasks.
    """

    def __init__(self, random: Random) -> None:
        self._draw: Callable[[object], float] = lambda _: random.random()
        self._now_s = 0.0
        self._task: Any = None
        self._ready: list[Any] = []
        self._stopped: dict[object, list[Any]] = {}
        self._alarms: list[tuple[float, int, Callable[[], object]]] = []
        self._alarms_set = 0
        self._failure: Exception | None = None
        self._failed = trio.Event()

    def start_clock(self) -> None:
        """Do nothing; there is nothing to start."""

    def current_time(self) -> float:
        """Return the virtual time."""
        return self._now_s

    def deadline_to_sleep_time(self, deadline: float) -> float:
        """Return the virtual time that is left until a deadline."""
        return deadline - self._now_s

    def call_at(self, at_s: float, function: Callable[[], object]) -> None:
        """Call a function at a time; calls for the same time keep their order."""
        self._alarms_set += 1
        heappush(self._alarms, (at_s, self._alarms_set, function))

    def stop(self, task_owner: object) -> None:
        """Hold back all tasks of an owner, as SIGSTOP does. What they wait for still happens."""
        self._stopped.setdefault(task_owner, [])

    def resume(self, task_owner: object) -> None:
        """Continue the tasks of an owner, if they were stopped."""
        self._ready += self._stopped.pop(task_owner, ())

    def fail(self, error: Exception) -> None:
        """Have `raise_failure` raise an error; safe in a signal handler."""
        self._failure = self._failure or error

    async def raise_failure(self) -> None:
        """Raise the first error given to `fail`, in a task whose errors nothing catches."""
        await self._failed.wait()
        if self._failure is not None:
            raise self._failure

    @contextmanager
    def installed(self) -> Iterator[None]:
        """Have `trio.run` use this scheduler while the context is open."""
        replacements: list[tuple[Any, str, object]] = [
            (_run, "unrolled_run", self._loop),
            (_run, "coroutine_or_error", _call),
            (_run.Runner, "reschedule", self._reschedule),
            (trio.lowlevel.ParkingLot, "unpark_all", lambda lot: self._unpark_all(lot._parked)),
            (trio, "sleep", self._sleep),
            (trio, "current_time", self.current_time),
            (_run, "current_time", self.current_time),
            (_run.CancelScope, "_might_change_registered_deadline", _register_deadline),
        ]
        for module in (trio.lowlevel, _core, _run):
            replacements += [
                (module, "wait_task_rescheduled", _wait),
                (module, "cancel_shielded_checkpoint", _yield_to_others),
                (module, "current_task", self._current_task),
                (module, "reschedule", self._reschedule),
            ]
        originals = [(where, name, getattr(where, name)) for where, name, _ in replacements]
        try:
            for replacement in replacements:
                setattr(*replacement)
            yield
        finally:
            for original in originals:
                setattr(*original)

    def _loop(self, runner: Any, main: object, arguments: object) -> Generator[float, Any, None]:
        """Run until no task is left; yields only when trio has sent itself a message."""
        runner.instruments = ()
        runner.init_task = runner.spawn_impl(
            runner.init, (main, arguments), None, "<init>", system_task=True
        )
        alarms, deadlines, messages = self._alarms, runner.deadlines, runner.entry_queue
        try:
            while runner.tasks:
                if self._failure is not None:
                    self._failed.set()
                if messages.queue or messages.idempotent_queue:
                    runner.io_manager.process_events((yield 0.0))
                elif not self._ready:
                    next_alarm_s = alarms[0][0] if alarms else math.inf
                    self._now_s = min(deadlines.next_deadline(), next_alarm_s)
                    if self._now_s == math.inf:
                        raise trio.TrioInternalError("deadlock: all tasks wait without a deadline")
                while alarms and alarms[0][0] <= self._now_s:
                    heappop(alarms)[2]()
                if deadlines._heap and deadlines._heap[0][0] <= self._now_s:
                    deadlines.expire(self._now_s)
                self._run_ready(runner)
        finally:
            runner.close()
            _run.GLOBAL_RUN_CONTEXT.__dict__.clear()

    def _run_ready(self, runner: Any) -> None:
        """Run each ready task until it waits or ends."""
        batch, self._ready = self._ready, []
        if len(batch) > 1:
            batch.sort(key=_AGE)  # trio wakes tasks in the order of their addresses
            batch.sort(key=self._draw)
        context = _run.GLOBAL_RUN_CONTEXT
        for task in batch:
            if self._stopped and task.context.get(owner) in self._stopped:
                self._stopped[task.context[owner]].append(task)
                continue
            self._task = context.task = task
            send, result = task._next_send_fn, task._next_send
            task._next_send_fn = task._next_send = None
            try:
                request = task.context.run(send, result)
            except StopIteration as end:
                runner.task_exited(task, _run.Value(end.value))
            except BaseException as error:
                runner.task_exited(task, _run.Error(error))
            else:
                if request is _CHECKPOINT:
                    self._reschedule(task)
                else:
                    task._abort_func = getattr(request, "abort_func", request)
                    if task._cancel_status.effectively_cancelled:
                        task._attempt_delivery_of_any_pending_cancel()

    def _current_task(self) -> Any:
        return self._task

    def _reschedule(self, task: Any, next_send: object = _NO_SEND) -> None:
        task._next_send_fn = task.coro.send
        task._next_send = _NO_RESULT if next_send is _NO_SEND else next_send
        task._abort_func = task.custom_sleep_data = None
        self._ready.append(task)

    def _unpark_all(self, parked: dict[Any, None]) -> list[Any]:
        tasks = list(parked)
        parked.clear()
        for task in tasks:
            self._reschedule(task)
        return tasks

    async def _sleep(self, seconds: float) -> None:
        """Sleep by an alarm, which costs a third of a cancel scope."""
        task, is_cancelled = self._task, False

        def wake() -> None:
            if not is_cancelled:
                self._reschedule(task)

        def abort(_: object) -> trio.lowlevel.Abort:
            nonlocal is_cancelled
            is_cancelled = True
            return trio.lowlevel.Abort.SUCCEEDED

        self.call_at(self._now_s + seconds, wake)
        await _wait(abort)


class _DeadlineChange:
    """Tells the runner a cancel scope's deadline after a block, without the cost of a generator."""

    __slots__ = ("scope",)
    scope: Any

    def __enter__(self) -> None:
        return

    def __exit__(self, *_: object) -> None:
        scope = self.scope
        is_inactive = scope._cancel_status is None or scope._cancel_called
        old, new = scope._registered_deadline, math.inf if is_inactive else scope._deadline
        if old != new:
            scope._registered_deadline = new
            deadlines = _run.GLOBAL_RUN_CONTEXT.runner.deadlines
            if old != math.inf:
                deadlines.remove(old, scope)
            if new != math.inf:
                deadlines.add(new, scope)


def _register_deadline(scope: trio.CancelScope) -> _DeadlineChange:
    change = _DeadlineChange()
    change.scope = scope
    return change


@types.coroutine
def _wait(abort: object) -> Generator[object, Any, Any]:
    return (yield abort).unwrap()


@types.coroutine
def _yield_to_others() -> Generator[object, Any, None]:
    yield _CHECKPOINT


def _call(function: Callable[..., object], *arguments: object) -> object:
    return function(*arguments)
