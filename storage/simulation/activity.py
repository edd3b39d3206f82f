"""The interface by which workloads, operators and checks take part in a run."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass

from blake3 import blake3

from atoll.world import Random
from storage.simulation.checker import Checker
from storage.simulation.cluster import Cluster
from storage.simulation.faults import Commit

SEED_MIN = 1000
"""New activities start here: tests and planted bugs rely on the exact course of lower seeds."""


def draws(seed: int, label: str, share: float) -> bool:
    """Return true for a share of all seeds. Changes to other code do not alter the answer."""
    return _fraction(seed, label) <= share


def _fraction(seed: int, label: str) -> float:
    return (1 + int.from_bytes(blake3(f"{seed} {label}".encode()).digest(4))) / 2**32


@dataclass(frozen=True, slots=True)
class RunContext:
    """What the activities of a run share.

    Attributes:
        steps: how many operations the run's plain clients make.
        checker: knows what those clients were told.
        containers: the containers that they write to.
        note: writes who did what to the trace.
        outcomes: how often each operation of the activities had each outcome, for the report.
        is_slow: whether days are long, so that endless work should pause for seconds.
    """

    seed: int
    steps: int
    cluster: Cluster
    random: Random
    checker: Checker
    containers: tuple[str, ...]
    note: Callable[[str, str], None]
    outcomes: Counter[str]
    is_slow: bool

    def draws(self, label: str, share: float) -> bool:
        """Return whether this run is among the share of runs that have what the label names."""
        return draws(self.seed, label, share)


class Activity:
    """A part of a run, listed in `storage.simulation.run.ACTIVITIES`.

    It is created before the machines start, so it may configure them. Each method may raise
    ViolationError, and does nothing by default.
    """

    def __init__(self, run: RunContext) -> None:
        self._run = run

    @classmethod
    def is_wanted(cls, run: RunContext) -> bool:
        """Return whether a run has this activity."""
        return True

    async def background(self) -> None:
        """Work by day and by night, until cancelled at the end of the run."""

    async def prepare(self, day: int) -> None:
        """Prepare a day, without faults. The first day is 0."""

    async def work(self, day: int) -> None:
        """Do a finite amount of work under faults; the day does not end before that."""

    async def disturb(self) -> None:
        """Work or cause faults until cancelled at the end of a day."""

    async def settle(self) -> None:
        """Wait for what the day has left unfinished, if the cluster cannot heal before that."""

    async def check_at_rest(self) -> None:
        """Check the cluster after each night, when it has healed."""

    async def finish(self) -> None:
        """End the activity after the last night, before listings and devices are checked."""

    async def check_leftovers(self) -> None:
        """Wait until the keepers have cleaned up, after the last request of the run."""

    def check_commit(self, commit: Commit) -> None:
        """Check the cluster immediately after a device's commit."""
