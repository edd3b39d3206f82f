"""Backups of disks, in a hidden account of the store for each project."""

from __future__ import annotations

from atoll.object_store import ObjectStore
from atoll.world import World
from storage.volume.backups import CHUNK_BYTES, Backups
from volume.driver.interface import Driver, DriverError
from volume.protocol import Archive, BackUp, Restore


class Archives:
    """Carries backups to and from the disks of one back end.

    Methods raise DriverError, OperatorError or Failure with the reason.
    """

    def __init__(self, driver: Driver, store: ObjectStore | None, world: World) -> None:
        self._driver, self._store, self._world = driver, store, world

    async def back_up(self, order: BackUp) -> int:
        """Store a backup, unless an earlier attempt did; return how many chunks it has."""
        backups, name = self._of(order.archive), order.archive.id
        if not await backups.exists(name):
            stamps = await self._driver.stamps(order.disk_id, CHUNK_BYTES)
            async with self._driver.reading(order.disk_id) as source:
                await backups.make(
                    name,
                    source,
                    order.size_bytes,
                    is_full=order.is_full,
                    volume=order.volume_id or order.disk_id,
                    stamps=stamps,
                )
        return sum(map(bool, (await backups.get(name)).chunks))

    async def restore(self, order: Restore) -> None:
        """Make a disk of a backup. On cancel: there is none."""
        backups = self._of(order.archive)
        backup = await backups.get(order.archive.id)
        if backup.size_bytes > order.size_bytes:
            raise DriverError(f"The backup is larger than the volume: {backup.size_bytes} bytes.")
        async with self._driver.filling(order.disk_id, order.size_bytes) as target:
            if order.is_rehearsal:
                await backups.rehearse(order.archive.id, target)
            else:
                await backups.restore(backup, target)

    async def forget(self, archive: Archive) -> None:
        """Have no such backup, whole or begun."""
        await self._of(archive).remove(archive.id)

    def _of(self, archive: Archive) -> Backups:
        if self._store is None:
            raise DriverError("This host does not reach the object store.")
        account = self._store.service(f"volume-{archive.project_id}")
        return Backups(account, self._world, is_alone=True)  # orders take turns
