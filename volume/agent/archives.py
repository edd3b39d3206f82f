"""Backups of disks, in a hidden account of the store for each project."""

from __future__ import annotations

from typing import Any

from blake3 import blake3

from atoll.object_store import ObjectStore
from atoll.world import World
from storage.volume.backups import CHUNK_BYTES, Backups
from volume.driver.interface import Driver, DriverError
from volume.wanted import Archive, BackUp, Restore, Verify


class Archives:
    """Carries backups to and from the disks of one back end.

    Methods raise DriverError, OperatorError or Failure with the reason.
    """

    def __init__(self, driver: Driver, store: ObjectStore | None, world: World) -> None:
        self._driver, self._store, self._world = driver, store, world

    async def back_up(self, order: BackUp) -> int:
        """Store a backup, unless an earlier attempt did; return how many chunks it has."""
        backups, name = self._of(order.archive), order.archive.id
        if not any(one.name.endswith(name) for one in await backups.names()):
            source: Any
            async with self._driver.reading(order.disk_id) as source:
                await backups.make(name, source, order.size_bytes)
        return sum(map(bool, (await backups.get(name)).chunks))

    async def restore(self, order: Restore) -> None:
        """Make a disk of a backup. On cancel: there is none."""
        backups = self._of(order.archive)
        backup = await backups.get(order.archive.id)
        if backup.size_bytes > order.size_bytes:
            raise DriverError(f"The backup is larger than the volume: {backup.size_bytes} bytes.")
        target: Any
        async with self._driver.filling(order.disk_id, order.size_bytes) as target:
            await backups.restore(backup, target)

    async def verify(self, order: Verify) -> None:
        """Read a restored disk back, and compare it with the hashes that its backup took."""
        backup = await self._of(order.archive).get(order.archive.id)
        async with self._driver.reading(order.disk_id) as disk:
            for number, digest in enumerate(backup.chunks):
                at = number * CHUNK_BYTES
                size = min(CHUNK_BYTES, backup.size_bytes - at)
                if digest or await disk.extents(at, size) != [(size, True)]:
                    expected = digest or blake3(bytes(size)).digest()
                    if blake3(await disk.read(at, size)).digest() != expected:
                        raise DriverError(f"The restored volume differs after byte {at}.")

    async def forget(self, archive: Archive) -> None:
        """Have no such backup."""
        backups = self._of(archive)
        if any(one.name.endswith(archive.id) for one in await backups.names()):
            await backups.remove(archive.id)

    def _of(self, archive: Archive) -> Backups:
        if self._store is None:
            raise DriverError("This host does not reach the object store.")
        return Backups(self._store.service(f"volume-{archive.project_id}"), self._world)
