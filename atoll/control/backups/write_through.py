"""Stores a service's database before a change is acknowledged, on a node without a commit log.

The periodic copies lag by up to a minute, which would bring back revoked access. So the file is
stored on each change (`latest`), and a restore prefers that to an older copy.
"""

from __future__ import annotations

import sqlite3
from contextlib import closing
from functools import cached_property
from pathlib import Path

import trio
from blake3 import blake3

from atoll.config import Config
from atoll.control.backups.repository import Repository
from atoll.control.commit_log.lineage import read_lineage
from atoll.control.location import SERVICE
from atoll.crypto.cluster_secret import ClusterSecret
from atoll.failures import Failure, UnavailableError
from atoll.object_store import ObjectStore
from atoll.sql import DatabaseSettings
from atoll.sql.journal import MARK_NAME
from atoll.sql.opening import FOLDER
from atoll.sql.snapshot import staging, take_snapshot
from atoll.world import DiskError, World, wall_ms


class WriteThrough:
    """Saves the databases of one data folder. Several processes may do so at once."""

    def __init__(self, store: ObjectStore, config: Config, data: Path, world: World) -> None:
        self._store = store
        self._settings = config[DatabaseSettings]
        self._folder = data / FOLDER
        self._world = world
        self._lock = trio.Lock()
        self._has_copy = False
        self._requests = 0
        self._covered: dict[str, int] = {}
        self._digests: dict[str, bytes] = {}

    @cached_property
    def _repository(self) -> Repository:
        secret = ClusterSecret(self._folder.parent, self._world)
        return Repository(self._store.service(SERVICE), secret, self._world)

    async def save(self, schema: str) -> None:
        """Return once the store has all commits of a database. Concurrent callers share a write.

        Raises:
            UnavailableError: it does not have them; the next save or copy includes them.
        """
        settings = self._settings
        if settings.url or not settings.copy_interval_s or (self._folder / MARK_NAME).exists():
            await trio.lowlevel.checkpoint()
            return
        request = self._requests = self._requests + 1
        try:
            with trio.fail_after(2 * settings.deadline_s):
                async with self._lock:
                    if self._covered.get(schema, 0) < request and await self._ensure_copy():
                        covers = self._requests
                        await self._store_file(f"{schema}.sqlite")
                        self._covered[schema] = covers
        except (Failure, DiskError, sqlite3.Error, trio.TooSlowError) as error:
            reason = str(error) or "it does not answer"
            raise UnavailableError(
                f"The change is made, but is not in the store: {reason}"
            ) from error

    async def _ensure_copy(self) -> bool:
        """Give a restore a copy to start from; return False if the store has other tables."""
        if self._has_copy:
            return True
        world, names = self._world, await self._repository.names()
        lineage = await world.threads.run(read_lineage, self._folder)
        if lineage is None or not lineage.outranks_copies(names):
            return False  # `BackupDuty` reports that
        if not names:
            with staging(world.disk, self._folder, f"copy-{world.random.randbytes(4).hex()}") as to:
                time_ms = wall_ms(world.clock)
                await world.threads.run(take_snapshot, sorted(self._folder.glob("*.sqlite")), to)
                await self._repository.add(to, lineage.epoch, None, time_ms)
        self._has_copy = True
        return True

    async def _store_file(self, name: str) -> None:
        digest = b""

        def read() -> bytes | None:
            nonlocal digest
            image, digest = _serialize(self._folder / name)
            return None if digest == stored else image

        stored = self._digests.pop(name, None)  # after a failure, the store may have either state
        await self._repository.latest.put(name, read)
        self._digests[name] = digest


def _serialize(file: Path) -> tuple[bytes, bytes]:
    with closing(sqlite3.connect(f"{file.as_uri()}?mode=rw", uri=True)) as connection:
        image = connection.serialize()
    return image, blake3(image).digest()
