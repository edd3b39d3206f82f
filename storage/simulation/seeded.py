"""Runs an async program so that the same seed always gives the same run, step by step."""

from __future__ import annotations

import gc
from collections.abc import Awaitable, Callable
from functools import cache
from typing import TypeVar

import trio

from atoll.world.simulated import simulated_world
from storage.simulation.scheduler import Scheduler

T = TypeVar("T")


def run_seeded(seed: int, main: Callable[[], Awaitable[T]]) -> T:
    """Run a program on a virtual clock, which jumps to the next deadline when all tasks wait.

    Args:
        seed: decides the order in which tasks run.
        main: the program. It must end by a deadline, and its other sources of randomness must be
            seeded as well.
    """
    scheduler = Scheduler(simulated_world(seed).random)
    _keep_modules()
    gc.collect()
    gc.disable()  # when it runs, and what it finds, depends on earlier work of this process
    try:
        with scheduler.installed():
            return trio.run(main, clock=scheduler)
    finally:
        gc.enable()


def current_scheduler() -> Scheduler:
    """Return the scheduler of the program that `run_seeded` is running."""
    clock = trio.lowlevel.current_clock()
    if not isinstance(clock, Scheduler):
        raise TypeError("the program was not started by run_seeded")
    return clock


@cache
def _keep_modules() -> None:
    """Exclude all existing objects from garbage collection: they are many, and remain."""
    gc.collect()
    gc.freeze()
