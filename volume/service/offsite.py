"""Tells the schedules of off-site backups when their volumes get new disks or attributes.

The block store runs those backups, and knows a volume only by its disk.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from atoll.failures import UnavailableError
from atoll.object_store import ObjectStore
from atoll.reconciler import Report
from atoll.sql.transaction import SYSTEM
from storage.services.opening import Accounts
from storage.volume.errors import MissingError, UnreachableError
from storage.volume.model import CINDER_POOL
from storage.volume.offsite.model import BackupSchedule, BackupSubject
from volume import model
from volume.service.tables import VolumeRunner
from volume.service.transaction import Transaction

if TYPE_CHECKING:
    from storage.volume.offsite.catalog import OffsiteCatalog


class ScheduleFollower:
    """A duty of the volume service."""

    def __init__(self, runner: VolumeRunner, store: ObjectStore) -> None:
        self._runner = runner
        self._store = store

    async def run_once(self) -> Report:
        """Update the schedules that are out of date."""
        if not isinstance(self._store, Accounts) or await self._store.workers() is None:
            return {}  # no storage node, and so no block store
        from storage.volume.offsite.catalog import OffsiteCatalog  # the engine is large

        running = await self._store.running()
        try:
            catalog = OffsiteCatalog.of_node(running.world, running.node)
            return {"updated": await update_schedules(self._runner, catalog)}
        except UnreachableError as error:
            raise UnavailableError(f"The schedules cannot be read: {error}.") from error


async def update_schedules(runner: VolumeRunner, catalog: OffsiteCatalog) -> int:
    """Store the current state of each scheduled volume; return how many had changed."""
    schedules = [entry for entry in await catalog.schedules.all() if _is_cinders(entry)]
    subjects = await runner.read(SYSTEM, _subjects, schedules) if schedules else []
    pairs = zip(schedules, subjects, strict=True)
    changed = [(schedule, subject) for schedule, subject in pairs if subject != schedule.subject]
    for schedule, subject in changed:
        with suppress(MissingError):
            await catalog.change(schedule, partial(replace, subject=subject))
    return len(changed)


def _is_cinders(schedule: BackupSchedule) -> bool:
    return schedule.subject.pool == CINDER_POOL


def _subjects(tx: Transaction, schedules: Sequence[BackupSchedule]) -> list[BackupSubject]:
    return [_current(tx, schedule.subject) for schedule in schedules]


def _current(tx: Transaction, subject: BackupSubject) -> BackupSubject:
    for row in tx.where(model.volumes, id=subject.id):
        return replace(
            subject,
            disk=row["disk_id"] or subject.disk,
            name=row["name"] or "",
            description=row["description"] or "",
            project_id=row["project_id"],
            is_bootable=row["is_bootable"],
            metadata=row["metadata"],
            image_metadata=row["image_metadata"],
        )
    return subject  # the volume is deleted, which its next backup reports
