"""What the keeper's duties share: one budget, a way to pause them, and visible progress.

The names of paused duties are stored in a file of the data folder, so they stay paused after a
restart.
"""

from __future__ import annotations

import json
import math
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, nullcontext
from pathlib import Path

import trio

from atoll.errors import RefusedError
from atoll.log import get_logger
from atoll.ticking import rest
from atoll.world import Clock, Disk, DiskError, FileTooLargeError, World, read_file, wall_s
from storage.duties.budget import Budget
from storage.duties.failures import FailureLog
from storage.duties.progress import Progress

DUTIES: Mapping[str, str] = {
    "auditor": "periodically reads and verifies all data",
    "backup": "backs up volumes to off-site targets on their schedules",
    "expirer": "deletes expired objects and old tombstones",
    "healer": "marks dead devices out, and takes returning ones back",
    "importer": "copies buckets from the sources of imports",
    "inventory": "writes buckets' inventory reports",
    "lifecycle": "applies the lifecycle rules of buckets",
    "messenger": "delivers event notifications, and replicates objects to other clusters",
    "mover": "moves containers to other storage policies",
    "reaper": "deletes the data of deleted accounts",
    "reconstructor": "rebuilds missing fragments",
    "replicator": "restores missing and damaged replicas",
    "sharder": "splits the listings of large containers, and merges small shards",
    "sweeper": "deletes unreferenced upload parts and tier objects",
    "updater": "reports containers' totals to their accounts",
}
WATCH_INTERVAL_S = 0.3
FAILURES_REPORTED_MAX = 5
"""For each task of a duty."""
_FILE_SIZE_BYTES_MAX = 64 * 1024
log = get_logger()


class Duty:
    """One kind of background work. It charges the budget, shows its progress, and can be paused.

    Args:
        clock: monotonic time.
        budget: is charged for the work.

    Attributes:
        progress: how far the current round has come.
        is_paused: whether an operator has paused it.
        round_s: how long the last round took.
        round_ended_s: when the last round ended, in seconds since 1970; 0 before the first one.
        spent_bytes: how many bytes it was charged for.
        failure_logs: one for each of its running tasks.
        raise_priority: gives the process the normal CPU priority while its context is open.
    """

    def __init__(self, name: str, clock: Clock, budget: Budget) -> None:
        self.name = name
        self.progress = Progress(clock)
        self.is_paused = False
        self.spent_bytes = 0
        self.round_s = self.round_ended_s = 0.0
        self.failure_logs: list[FailureLog] = []
        self.raise_priority: Callable[[], AbstractContextManager[None]] = nullcontext
        self._clock = clock
        self._budget = budget
        self._changed = trio.Event()

    def pause(self, *, wanted: bool) -> None:
        """Pause or resume the duty."""
        self.is_paused = wanted
        self._changed.set()
        self._changed = trio.Event()

    @contextmanager
    def round(self) -> Iterator[None]:
        """Measure a round; a round that fails does not count."""
        begun_s = self._clock.monotonic_s()
        yield
        self.round_s = self._clock.monotonic_s() - begun_s
        self.round_ended_s = wall_s(self._clock)

    @contextmanager
    def part(self) -> Iterator[Duty]:
        """Yield a duty for one of several concurrent tasks, with its own budget and progress."""
        part = Duty(self.name, self._clock, self._budget.sibling())
        with self.progress.part() as part.progress:
            yield part

    async def spend(self, size_bytes: int, operations: int = 1) -> None:
        """Charge the budget, and wait until the work is allowed."""
        self.spent_bytes += size_bytes
        await self._budget.spend(size_bytes, operations)

    async def catch_up(self, run_page: Callable[[], Awaitable[bool]]) -> None:
        """Work off a queue without pauses, while `run_page` reports that it found much to do.

        Clients add to such a queue at the normal CPU priority, so a backlog needs the same.
        """
        if is_behind := await run_page():
            with self.raise_priority():
                while is_behind:
                    is_behind = await run_page()

    async def run(self, work: Callable[[], Awaitable[None]], *, is_strict: bool = False) -> None:
        """Run the work for ever. Pausing cancels it; after that, or a failure, it starts again.

        Args:
            is_strict: see `FailureLog`.
        """
        failures = FailureLog(self.name, self._clock, is_strict=is_strict)
        self.failure_logs.append(failures)
        try:
            while True:
                while self.is_paused:
                    await self._changed.wait()
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(failures.supervise, work)
                    while not self.is_paused:
                        await self._changed.wait()
                    nursery.cancel_scope.cancel()
                self.progress.end()
        finally:
            self.failure_logs.remove(failures)


def free_duty(clock: Clock) -> Duty:
    """Return a duty without a limit, for work that somebody is waiting for."""
    return Duty("free", clock, Budget(clock, math.inf))


class Duties:
    """All duties of a keeper.

    Args:
        world: clock and disk.
        path: the file that lists the paused duties.
        budget: the budget that all of them share.
        audit_bytes_per_s_max: how much of the budget the audit of one device may use.
    """

    def __init__(
        self, world: World, path: Path, budget: Budget, audit_bytes_per_s_max: int
    ) -> None:
        self._disk = world.disk
        self._clock = world.clock
        self._path = path
        self._essential: list[FailureLog] = []
        self._duties = {name: Duty(name, world.clock, budget) for name in DUTIES}
        audits = budget.half(audit_bytes_per_s_max)  # many devices must not starve repair
        audit = Budget(world.clock, audit_bytes_per_s_max, within=audits)
        self._duties["auditor"] = Duty("auditor", world.clock, audit)
        self.look()

    def __getitem__(self, name: str) -> Duty:
        return self._duties[name]

    def __iter__(self) -> Iterator[Duty]:
        return iter(self._duties.values())

    def look(self) -> None:
        """Pause and resume duties according to the file; if it cannot be read, change nothing."""
        try:
            paused = read_paused(self._disk, self._path)
        except (RefusedError, DiskError) as error:
            log.warning(
                "cannot read the list of paused duties; keeping the previous one", reason=str(error)
            )
            return
        for name, duty in self._duties.items():
            if duty.is_paused != (name in paused):
                duty.pause(wanted=name in paused)
                log.info("duty paused" if duty.is_paused else "duty resumed", duty=name)

    async def watch(self) -> None:
        """Check the file regularly, until cancelled."""
        while True:
            self.look()
            await rest(WATCH_INTERVAL_S)

    async def run_essential(
        self, name: str, work: Callable[[], Awaitable[None]], *, is_strict: bool = False
    ) -> None:
        """Run work that an operator cannot pause, and restart it whenever it fails."""
        failures = FailureLog(name, self._clock, is_strict=is_strict)
        self._essential.append(failures)
        await failures.supervise(work)

    def failures(self) -> list[dict[str, object]]:
        """Return the failing duties and items, for `atoll health`."""
        logs = self._essential + [failures for duty in self for failures in duty.failure_logs]
        return [entry for failures in logs for entry in failures.report()[:FAILURES_REPORTED_MAX]]

    def facts(self) -> dict[str, object]:
        """Return which duties are paused, and the progress of the others, for `atoll status`."""
        found: dict[str, object] = {}
        for name, duty in self._duties.items():
            facts = duty.progress.facts()
            if facts or duty.is_paused:
                found[name] = {"paused": duty.is_paused, **facts}
        return found


def read_paused(disk: Disk, path: Path) -> set[str]:
    """Return the names of the paused duties.

    Raises:
        RefusedError: the file is damaged.
    """
    try:
        names = json.loads(read_file(disk, path, _FILE_SIZE_BYTES_MAX))["paused"]
        return {name for name in names if name in DUTIES}
    except FileNotFoundError:
        return set()
    except (FileTooLargeError, ValueError, KeyError, TypeError) as error:
        raise RefusedError(f"{path}: damaged: {error}") from error


def write_paused(disk: Disk, path: Path, names: Collection[str]) -> None:
    """Store the names of the paused duties."""
    disk.replace(path, json.dumps({"paused": sorted(names)}).encode() + b"\n")
