"""Runs many seeds, in several processes. A run that fails or spins does not stop the others."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from concurrent.futures import FIRST_COMPLETED, ProcessPoolExecutor, wait
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass
from itertools import islice

from atoll.log import silence
from storage.simulation.checker import ViolationError
from storage.simulation.planted import planted
from storage.simulation.run import Report, simulate
from storage.simulation.seeded import current_scheduler

SPIN_S_MAX = 60.0
"""A run fails if its virtual time stands still for this much CPU time."""


@dataclass(frozen=True, slots=True)
class Sweep:
    """The options that all runs share; see `simulate`.

    Attributes:
        plant: the name of a bug to plant.
    """

    steps: int
    nodes: int | None
    day_s: float
    plant: str | None

    def run(self, seeds: range, jobs: int) -> Iterator[Report]:
        """Yield the report of each seed as soon as it has ended."""
        if min(jobs, len(seeds)) == 1:
            yield from map(self.run_seed, seeds)
            return
        waiting = iter(seeds)
        with ProcessPoolExecutor(min(jobs, len(seeds)), initializer=silence) as pool:
            running = {pool.submit(self.run_seed, seed) for seed in islice(waiting, jobs)}
            while running:
                ended, running = wait(running, return_when=FIRST_COMPLETED)
                running |= {
                    pool.submit(self.run_seed, seed) for seed in islice(waiting, len(ended))
                }
                yield from (future.result() for future in ended)

    def run_seed(self, seed: int) -> Report:
        """Run one seed in this process."""
        with nullcontext() if self.plant is None else planted(self.plant), _watchdog():
            return simulate(seed, self.steps, self.nodes, self.day_s)


@contextmanager
def _watchdog() -> Iterator[None]:
    """Fail a run whose tasks never all wait, because no virtual deadline would end it."""
    last_s = -1.0

    def check(*_: object) -> None:
        nonlocal last_s
        try:
            scheduler = current_scheduler()
        except RuntimeError:
            return  # the run has just ended
        if last_s == scheduler.current_time():
            scheduler.fail(ViolationError(f"tasks keep running at {last_s:.6f} s, and never wait"))
        last_s = scheduler.current_time()

    previous = signal.signal(signal.SIGVTALRM, check)
    signal.setitimer(signal.ITIMER_VIRTUAL, SPIN_S_MAX, SPIN_S_MAX)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)
        signal.signal(signal.SIGVTALRM, previous)
