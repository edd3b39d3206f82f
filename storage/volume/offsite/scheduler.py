"""Runs the schedules that are due. Each node has a scheduler, and a lease picks one for a run."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import replace
from typing import Final

import trio

from atoll.log import get_logger
from storage.duties.failures import isolate
from storage.volume.errors import (
    ERRORS,
    DamagedError,
    EndedError,
    MissingError,
    UnreachableError,
    VolumeError,
)
from storage.volume.nbd.client import ExportError
from storage.volume.offsite.catalog import OffsiteCatalog
from storage.volume.offsite.model import BackupSchedule, time_name
from storage.volume.offsite.repository import BackupSummary, OffsiteRepository, Spend
from storage.volume.offsite.transfers import VolumeAccess

LEASE_S: Final = 60
RENEW_S: Final = 15.0
RUNS_MAX: Final = 4
"""On one node at a time."""
_EXPECTED: Final = (*ERRORS, ExportError, ConnectionError)

log = get_logger()


class BackupScheduler:
    """The scheduler of one node.

    Args:
        node: a name that no other node has.
        rehearsal_interval_s: 0 for no rehearsals.
    """

    def __init__(
        self,
        catalog: OffsiteCatalog,
        volumes: VolumeAccess,
        node: str,
        rehearsal_interval_s: float,
        spend: Spend | None = None,
    ) -> None:
        self._catalog = catalog
        self._volumes = volumes
        self._node = node
        self._rehearsal_interval_s = rehearsal_interval_s
        self._spend = spend
        self._running: set[str] = set()

    async def start_due(self, schedules: Iterable[BackupSchedule], nursery: trio.Nursery) -> None:
        """Start a run of each schedule that is due, the most overdue first.

        On cancel, also of the nursery: this node resumes its runs at once, and others after the
        lease.
        """
        for schedule in sorted(filter(self._can_start, schedules), key=lambda s: s.due_s):
            if len(self._running) >= RUNS_MAX:
                break
            # Another node may be faster, or the schedule deleted.
            with (
                isolate(f"schedule {schedule.key}", UnreachableError),
                suppress(EndedError, MissingError),
            ):
                claimed = await self._catalog.change(schedule, self._claim)
                self._running.add(claimed.series)
                nursery.start_soon(self._run, claimed)

    def _can_start(self, schedule: BackupSchedule) -> bool:
        now_s = self._catalog.now_s()
        is_elsewhere = schedule.is_running(now_s) and schedule.node != self._node
        return schedule.is_due(now_s) and not is_elsewhere and schedule.series not in self._running

    def _claim(self, schedule: BackupSchedule) -> BackupSchedule:
        if not self._can_start(schedule):
            raise EndedError("the schedule is no longer due")
        run_s = max(self._catalog.now_s(), schedule.run_s + 1)
        return self._extend(replace(schedule, node=self._node, run_s=run_s, is_requested=False))

    def _extend(self, schedule: BackupSchedule) -> BackupSchedule:
        return replace(schedule, lease_end_s=self._catalog.now_s() + LEASE_S)

    async def _update(
        self, run: BackupSchedule, change: Callable[[BackupSchedule], BackupSchedule]
    ) -> BackupSchedule:
        """Renew the lease and make a change; raises EndedError if a later run has started."""

        def apply(current: BackupSchedule) -> BackupSchedule:
            if current.run_s != run.run_s:
                raise EndedError("a later run has taken over")
            return change(self._extend(current))

        return await self._catalog.change(run, apply)

    async def _run(self, run: BackupSchedule) -> None:
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._keep_lease, run, nursery.cancel_scope)
                error = await self._attempt(run)
                with suppress(*ERRORS):  # then the run counts as interrupted, and is repeated
                    await self._update(run, lambda current: self._finish(current, error))
                nursery.cancel_scope.cancel()
        finally:
            self._running.discard(run.series)

    async def _keep_lease(self, run: BackupSchedule, scope: trio.CancelScope) -> None:
        with suppress(*ERRORS):  # a later run has started, or the schedule is deleted
            while True:
                await trio.sleep(RENEW_S)
                with suppress(UnreachableError):
                    await self._update(run, lambda current: current)
        scope.cancel()

    def _finish(self, schedule: BackupSchedule, error: str) -> BackupSchedule:
        failures = schedule.failures + 1 if error else 0
        failed_s = self._catalog.now_s() if error else 0
        return replace(schedule, node="", error=error, failures=failures, failed_s=failed_s)

    async def _attempt(self, run: BackupSchedule) -> str:
        """Back up, prune and rehearse; return the reason of a failure."""
        try:
            async with self._catalog.connect(run.target, self._spend) as repository:
                await self._back_up(run, repository)
        except _EXPECTED as error:
            log.warning("an off-site backup failed", schedule=run.key, reason=str(error))
            return str(error) or repr(error)
        except Exception as error:  # after a crash, the same run would start again at once
            log.error("an off-site backup failed", error, schedule=run.key)
            return f"internal error: {error!r}"
        return ""

    async def _back_up(self, run: BackupSchedule, repository: OffsiteRepository) -> None:
        async with self._volumes.freeze(run.subject) as volume:
            name = time_name(run.run_s)
            backup = await repository.create(run.series, name, volume, is_full=run.needs_full)

        def record(current: BackupSchedule) -> BackupSchedule:
            needs_full = current.needs_full and not run.needs_full
            return replace(current, backup_s=run.run_s, needs_full=needs_full)

        schedule = await self._update(run, record)  # so all later runs will see this backup
        log.info("an off-site backup is complete", backup=backup.id, new_bytes=backup.new_bytes)
        try:
            await repository.lock(backup)
        except VolumeError:  # a missing permission fails the run, but must not fill the target
            await self._rehearse_and_prune(schedule, repository, backup)
            raise
        await self._rehearse_and_prune(schedule, repository, backup)

    async def _rehearse_and_prune(
        self, schedule: BackupSchedule, repository: OffsiteRepository, backup: BackupSummary
    ) -> None:
        if self._needs_rehearsal(schedule):
            try:
                await self._volumes.rehearse(repository, backup)
            except _EXPECTED as error:
                log.warning("a backup failed its rehearsal", backup=backup.id, reason=str(error))
                await self._catalog.record_rehearsal(schedule, error)
                if isinstance(error, DamagedError):
                    return  # an expired backup may be the last intact one
            else:
                await self._catalog.record_rehearsal(schedule, None)
        # A rehearsal can take hours, and the operator may have changed the retention meanwhile.
        schedule = await self._update(schedule, lambda current: current)
        await repository.prune(backup, schedule.retention)

    def _needs_rehearsal(self, schedule: BackupSchedule) -> bool:
        age_s = self._catalog.now_s() - schedule.rehearsed_s
        return bool(schedule.rehearsal_error) or 0 < self._rehearsal_interval_s <= age_s
