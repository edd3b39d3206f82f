"""Stores backups of disks in the object store, in a hidden account for each project."""

from __future__ import annotations

from atoll.feature_record import LocalRecord
from atoll.features import ReleaseFeature
from atoll.object_store import ObjectStore
from atoll.world import World
from storage.model.features import BACKUP_FENCING, BACKUP_PATCHES
from storage.volume.backups import CHUNK_BYTES, Backups
from storage.volume.keys import DataKeys
from volume.driver.interface import Driver, DriverError, check_whole, creator
from volume.protocol import Archive, BackUp, Restore


class BackupTransfers:
    """Creates and restores backups of one back end's disks.

    Methods raise DriverError, OperatorError or Failure with the reason.
    """

    def __init__(
        self,
        driver: Driver,
        store: ObjectStore | None,
        world: World,
        features: LocalRecord | None = None,
        keys: DataKeys | None = None,
    ) -> None:
        self._features, self._keys = features, keys
        self._driver, self._store, self._world = driver, store, world

    async def back_up(self, task: BackUp) -> int:
        """Store a backup, unless an earlier attempt did; return its number of chunks."""
        backups, name = self._of(task.archive), task.archive.id
        if not await backups.exists(name):
            if task.volume_id is None:  # a migration reads the disk itself, not a checked clone
                await check_whole(self._driver, task.disk_id, task.size_bytes)
            stamps = await self._driver.stamps(task.disk_id, CHUNK_BYTES)
            async with self._driver.reading(task.disk_id) as source:
                await backups.make(
                    name,
                    source,
                    task.size_bytes,
                    is_full=task.is_full,
                    volume=task.volume_id or task.disk_id,
                    stamps=stamps,
                    is_encrypted=task.encrypts,
                )
        return sum(map(bool, (await backups.get(name)).chunks))

    async def restore(self, task: Restore) -> None:
        """Create a disk from a backup. On cancel: no disk is created."""
        backups = self._of(task.archive)
        backup = await backups.get(task.archive.id)
        if backup.size_bytes > task.size_bytes:
            raise DriverError(f"The backup is larger than the volume: {backup.size_bytes} bytes.")
        if backup.key and not task.encrypts:
            raise DriverError("The backup is encrypted, and the volume is not.")
        driver = creator(self._driver, encrypts=task.encrypts)
        async with driver.filling(task.disk_id, task.size_bytes) as target:
            if task.is_rehearsal:
                await backups.rehearse(task.archive.id, target)
            else:
                await backups.restore(backup, target)

    async def forget(self, archive: Archive) -> None:
        """Delete a backup, complete or partial; idempotent."""
        await self._of(archive).remove(archive.id)

    def _of(self, archive: Archive) -> Backups:
        if self._store is None:
            raise DriverError("This host does not reach the object store.")
        return Backups(
            self._store.service(f"volume-{archive.project_id}"),
            self._world,
            is_alone=True,  # the fence stops a task that still runs after it was cancelled or moved
            uses_patches=self._is_active(BACKUP_PATCHES),
            uses_fencing=self._is_active(BACKUP_FENCING),
            keys=self._keys,
        )

    def _is_active(self, feature: ReleaseFeature) -> bool:
        return self._features is not None and self._features.is_active(feature)
