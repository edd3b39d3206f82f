"""What the commands of `atoll volume offsite` do on a running node."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Final
from uuid import UUID

import trio

from atoll.client.session import CloudError, Session
from atoll.errors import OperatorError
from storage.node.running import Running
from storage.volume.backups import Gap
from storage.volume.client import VolumeClient
from storage.volume.errors import DamagedError, InUseError, VolumeError
from storage.volume.model import CINDER_POOL, DEFAULT_POOL, TEMPORARY_POOLS
from storage.volume.offsite.catalog import OffsiteCatalog
from storage.volume.offsite.cinder import CinderClient
from storage.volume.offsite.model import BackupSchedule, BackupSubject, time_name
from storage.volume.offsite.repository import BACKUP_ID, BackupSummary, OffsiteRepository
from storage.volume.offsite.transfers import OffsiteTransfers
from storage.volume.volumes import check_name

POLL_S: Final = 0.5
START_S_MAX: Final = 300.0

Variables = Mapping[str, str]
"""The OS_* variables of an administrator."""


class OffsiteOperations:
    """Methods raise OperatorError, ExportError, and the errors of `storage.volume.errors`."""

    def __init__(self, running: Running) -> None:
        self.catalog = OffsiteCatalog.of_node(running.world, running.node)
        self._world, self._data = running.world, running.data
        self._transfers = OffsiteTransfers(running.world, running.data)

    async def _cinder(self, variables: Variables) -> CinderClient:
        session = Session(self._world, variables)
        await session.log_in()
        return CinderClient(session)

    async def subject(self, volume: str, cinder: Variables | None) -> BackupSubject:
        """Return an existing `atoll volume`, or a volume of Cinder."""
        if cinder is None:
            pool, disk = _split_pool(volume)
            id_ = volume.removeprefix(f"{DEFAULT_POOL}/")
            subject = BackupSubject(pool=pool, id=id_, disk=disk, name=id_)
        else:
            subject = await (await self._cinder(cinder)).subject(volume)
        await VolumeClient(self._world.network, self._data, subject.pool).get(subject.disk)
        return subject

    async def run(self, schedule: BackupSchedule) -> str:
        """Request a backup, wait for it, and return its id. On cancel: the cluster continues."""
        catalog = self.catalog
        schedule = await catalog.change(schedule, lambda now: replace(now, is_requested=True))
        deadline_s = trio.current_time() + START_S_MAX
        while schedule.is_requested or schedule.node:
            if schedule.is_running(catalog.now_s()):
                deadline_s = trio.current_time() + START_S_MAX
            elif trio.current_time() > deadline_s:
                raise OperatorError(
                    f"no node started the backup within {START_S_MAX:g} s; it stays requested"
                )
            await trio.sleep(POLL_S)
            schedule = await catalog.change(schedule, lambda now: now)
        if schedule.error or schedule.rehearsal_error:
            raise OperatorError(schedule.problem(catalog.now_s()))
        return f"{schedule.series}/{time_name(schedule.backup_s)}"

    async def restore(
        self,
        repository: OffsiteRepository,
        backup: BackupSummary,
        name: str,
        cinder: Variables | None,
        *,
        is_partial: bool,
    ) -> tuple[str, list[Gap]]:
        """Create a volume from a backup; return its id, and the ranges that were left out."""
        restore = self._transfers.restore
        if cinder is None:
            pool, disk = _split_pool(name)
            return name, await restore(repository, backup, pool, disk, is_partial=is_partial)
        client = await self._cinder(cinder)
        host = await client.store_host()
        disk = str(UUID(bytes=self._world.random.randbytes(16), version=4))
        gaps = await restore(repository, backup, CINDER_POOL, disk, is_partial=is_partial)
        try:
            volume_id = await client.adopt(host, disk, name, backup.subject)
        except CloudError as error:
            if error.status // 100 != 4:  # Cinder may have adopted it nevertheless
                raise OperatorError(f"{error}; the restored disk is {disk} on {host}") from error
            await VolumeClient(self._world.network, self._data, CINDER_POOL).delete(disk)
            raise
        if backup.subject.image_metadata:
            await client.set_image_metadata(volume_id, backup.subject.image_metadata)
        return volume_id, gaps

    async def rehearse(self, repository: OffsiteRepository, backup: BackupSummary) -> None:
        """Rehearse a backup. Its schedule records any damage, and a success of the newest."""
        damage = None
        try:
            await self._transfers.rehearse(repository, backup)
        except DamagedError as error:
            damage = error
        for schedule in await self.catalog.schedules.all():
            is_newest = time_name(schedule.backup_s) == backup.name
            if schedule.series == backup.series and (is_newest or damage):
                await self.catalog.record_rehearsal(schedule, damage)
        if damage:
            raise damage

    async def forget(self, repository: OffsiteRepository, reference: str) -> None:
        """Delete a backup, or a whole series that no schedule of this cloud writes to."""
        if BACKUP_ID.fullmatch(reference):
            await repository.forget(reference)
            return
        if not BACKUP_ID.fullmatch(f"{reference}/{time_name(0)}"):
            raise VolumeError(f"{reference!r} is neither the id of a backup nor a series")
        for schedule in await self.catalog.schedules.all():
            if schedule.series == reference:
                raise InUseError(f"{schedule.subject.label} is still scheduled to that series")
        await repository.forget_series(reference)


def _split_pool(volume: str) -> tuple[str, str]:
    """Split the [POOL/]NAME of a standalone volume."""
    pool, name = volume.split("/", 1) if "/" in volume else (DEFAULT_POOL, volume)
    if pool in (CINDER_POOL, *TEMPORARY_POOLS):
        raise VolumeError(f"the cloud manages the pool {pool} itself")
    check_name(pool)
    check_name(name)
    return pool, name
