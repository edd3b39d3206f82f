"""Decides when a process that died is restarted: a state machine without a clock or a process."""

from __future__ import annotations

import enum
from dataclasses import dataclass, replace
from typing import NamedTuple

from atoll.config import SupervisorSettings
from atoll.invariant import invariant
from atoll.roles import EXIT_ASLEEP, EXIT_REFUSED


class Phase(enum.Enum):
    """The state of a role instance."""

    WAITING = "waiting"  # no process; one will be started at `due_s`
    STARTING = "starting"  # a process that is not ready yet
    RUNNING = "running"  # a process that is ready
    REFUSED = "refused"  # no process; restarting cannot help
    STOPPED = "stopped"  # no process; it was asked to stop


READY_DOUBLINGS_MAX = 5
ALIVE = frozenset((Phase.STARTING, Phase.RUNNING))
OVER = frozenset((Phase.REFUSED, Phase.STOPPED))


@dataclass(frozen=True, slots=True)
class InstanceState:
    """The state of one role instance. Each event returns the next state.

    Attributes:
        phase: the current phase.
        since_s: when the phase began.
        due_s: while waiting, when to start.
        deaths_in_row: deaths without a stable run between them.
        deaths: all deaths without a request to stop.
        tried: whether it has been ready, died or refused since the cloud started. Until then, the
            instances that come after it wait.
        is_asleep: whether its next process is started on demand instead of at `due_s`. This stays
            true until that process is ready or has died.
    """

    phase: Phase
    since_s: float
    due_s: float
    deaths_in_row: int = 0
    deaths: int = 0
    tried: bool = False
    is_asleep: bool = False

    @property
    def serves(self) -> bool:
        """Whether a client gets an answer, if need be after waiting for a process to wake."""
        return self.phase is Phase.RUNNING or self.is_asleep

    @classmethod
    def begin(cls, now_s: float, *, is_asleep: bool = False) -> InstanceState:
        """Return the state of a new instance, whose first process is due at once, or on demand."""
        return cls(Phase.WAITING, now_s, now_s, tried=is_asleep, is_asleep=is_asleep)

    def started(self, now_s: float) -> InstanceState:
        """Return the state after a process was started."""
        invariant(self.phase is Phase.WAITING, "only who waits is started", phase=self.phase)
        return replace(self, phase=Phase.STARTING, since_s=now_s)

    def became_ready(self, now_s: float) -> InstanceState:
        """Return the state after the process reported that it is ready.

        It may report that twice.
        """
        if self.phase is not Phase.STARTING:
            return self
        return replace(self, phase=Phase.RUNNING, since_s=now_s, tried=True, is_asleep=False)

    def held(self) -> InstanceState:
        """Return the state after the kernel kept a killed process from ending.

        Other instances then no longer wait for this one to become ready.
        """
        return replace(self, tried=True, is_asleep=False)

    def exited(
        self, now_s: float, exit_code: int, *, stopping: bool, settings: SupervisorSettings
    ) -> InstanceState:
        """Return the state after the process ended.

        Args:
            now_s: monotonic time.
            exit_code: negative for a signal. Zero counts as a death, too, because a
                role must not end unless it is asked to stop.
            stopping: whether it was asked to stop.
            settings: how long to wait.
        """
        invariant(self.phase in ALIVE, "only a process can exit", phase=self.phase)
        ended = replace(self, since_s=now_s, tried=True, is_asleep=False)
        if stopping:
            return replace(ended, phase=Phase.STOPPED)
        if exit_code == EXIT_REFUSED:
            return replace(ended, phase=Phase.REFUSED)
        if exit_code == EXIT_ASLEEP and self.phase is Phase.RUNNING:
            return replace(ended, phase=Phase.WAITING, deaths_in_row=0, is_asleep=True)
        stable = self.phase is Phase.RUNNING and now_s - self.since_s >= settings.stable_s
        deaths_in_row = 1 if stable else self.deaths_in_row + 1
        return replace(
            ended,
            phase=Phase.WAITING,
            due_s=now_s + restart_delay_s(deaths_in_row, settings),
            deaths_in_row=deaths_in_row,
            deaths=self.deaths + 1,
        )

    def stopped(self, now_s: float) -> InstanceState:
        """Return the state after a stop while there was no process. REFUSED stays as it is."""
        invariant(self.phase not in ALIVE, "a process is stopped first", phase=self.phase)
        if self.phase in OVER:
            return self
        return replace(self, phase=Phase.STOPPED, since_s=now_s, tried=True, is_asleep=False)


def restart_delay_s(deaths_in_row: int, settings: SupervisorSettings) -> float:
    """Return how long to wait before a restart: it doubles with each death in a row, up to a limit.

    Args:
        deaths_in_row: at least 1.
        settings: the first delay and the longest.
    """
    doublings = min(deaths_in_row - 1, 64)  # avoids an overflow of the float
    delay_s = settings.restart_delay_s_min * 2.0**doublings
    return min(delay_s, max(settings.restart_delay_s_max, settings.restart_delay_s_min))


class Wait(NamedTuple):
    """A thread that waits for a disk, and how often it had waited before."""

    thread: int
    waits_before: int


@dataclass(frozen=True, slots=True)
class Liveness:
    """The last signs of life of a process.

    Attributes:
        started_s: when it was started.
        heard_s: when it last sent a message; `started_s` before the first one.
        let_in_s: when it was allowed to enter its ``main``, or None.
        ready: whether it reported that it is ready.
        waits: the waits for a disk that every check since `held_s` has found unchanged.
        held_s: when these waits were first seen.
        doublings: how often its time to become ready is doubled.
        starved_s: how much of its current silence it has spent waiting for a CPU.
        start_starved_s: how long the cloud's processes have waited for a CPU since it was let in.
            Others count, because it may need them to become ready.
    """

    started_s: float
    heard_s: float
    let_in_s: float | None = None
    ready: bool = False
    waits: frozenset[Wait] = frozenset()
    held_s: float = 0.0
    doublings: int = 0
    starved_s: float = 0.0
    start_starved_s: float = 0.0

    def let_in(self, now_s: float) -> Liveness:
        """Return the signs after the process was allowed to enter its ``main``."""
        return replace(self, let_in_s=now_s)

    def heard(self, now_s: float) -> Liveness:
        """Return the signs after the process sent a message."""
        return replace(self, heard_s=now_s, waits=frozenset(), starved_s=0.0)

    def excused(self, now_s: float, late_s: float) -> Liveness:
        """Return the signs after the supervisor itself did not run for some time."""
        let_in_s = None if self.let_in_s is None else min(self.let_in_s + late_s, now_s)
        return replace(self, heard_s=min(self.heard_s + late_s, now_s), let_in_s=let_in_s)

    def may_be_hung(self, now_s: float, settings: SupervisorSettings) -> bool:
        """Return whether the process was silent for so long that its threads must be checked."""
        return 0 < settings.hang_s_max <= 2 * (now_s - self.heard_s)

    def seen(self, now_s: float, waits: frozenset[Wait]) -> Liveness:
        """Return the signs after a check of which threads of the process wait for a disk."""
        lasting = self.waits & waits
        if lasting:
            return replace(self, waits=lasting)
        return replace(self, waits=waits, held_s=now_s)

    def became_ready(self) -> Liveness:
        """Return the signs after the process reported that it is ready."""
        return replace(self, ready=True)

    def kill_reason(self, now_s: float, settings: SupervisorSettings) -> str | None:
        """Return why the process must be killed now, or None."""
        if now_s - self.heard_s - self.starved_s >= settings.silence_s_max:
            return f"said nothing for {settings.silence_s_max:g} s"
        if (
            self.waits
            and now_s - self.heard_s >= settings.hang_s_max
            and now_s - self.held_s >= settings.hang_s_max / 2
        ):
            return "its disk hangs"
        deadline_s = settings.ready_deadline_s * 2 ** min(self.doublings, READY_DOUBLINGS_MAX)
        starting_s = 0.0 if self.ready or self.let_in_s is None else now_s - self.let_in_s
        if starting_s - self.start_starved_s >= deadline_s:
            return f"not ready after {deadline_s:g} s"
        return None
