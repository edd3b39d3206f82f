"""The cluster's targets and schedules, stored beside the registers of volumes."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import aclosing, asynccontextmanager
from dataclasses import replace
from typing import Final

from atoll.crypto.cluster_secret import Secret
from atoll.crypto.sealer import Sealer, UnsealError
from atoll.world import World, wall_s
from storage.model.features import BACKUP_PATCHES
from storage.model.reserved import VOLUMES
from storage.node.node import Node
from storage.volume.catalog.documents import Documents
from storage.volume.cluster import Objects
from storage.volume.errors import DamagedError, ExistsError, InUseError, MissingError
from storage.volume.hosting.objects import StoreObjects
from storage.volume.offsite.bucket import KEY_BYTES, EncryptedBucket
from storage.volume.offsite.model import (
    BackupRetention,
    BackupSchedule,
    BackupSubject,
    OffsiteTarget,
)
from storage.volume.offsite.repository import OffsiteRepository, Spend

_CONTEXT: Final = "atoll secrets of off-site targets 1"


class OffsiteCatalog:
    """Methods raise the errors of `storage.volume.errors`. On cancel: a change may be made."""

    def __init__(
        self,
        world: World,
        objects: Objects,
        cluster_secret: Secret,
        uses_patches: Callable[[], bool] = lambda: False,
    ) -> None:
        self._uses_patches = uses_patches
        self.world = world
        self.targets = Documents(OffsiteTarget, "offsite/targets/", objects, world.random)
        self.schedules = Documents(BackupSchedule, "offsite/schedules/", objects, world.random)
        self._sealer = Sealer(cluster_secret, _CONTEXT, world.random)

    @classmethod
    def of_node(cls, world: World, node: Node) -> OffsiteCatalog:
        """Return the catalog of a node's cluster."""
        return cls(
            world,
            StoreObjects(node, VOLUMES),
            node.secret,
            lambda: node.store.features.is_active(BACKUP_PATCHES),
        )

    def now_s(self) -> int:
        """Return the time in seconds since 1970."""
        return int(wall_s(self.world.clock))

    async def add_target(
        self, target: OffsiteTarget, secret: str, key: bytes, *, is_new: bool
    ) -> None:
        """Store a target once it has accepted the credentials and the key.

        Repeating that for the same address replaces the credentials.

        Args:
            is_new: the key was just generated, and the folder must be unused.
        """
        sealed = self._sealer.seal(key + secret.encode(), target.address.encode()).hex()

        def add(old: OffsiteTarget | None) -> OffsiteTarget:
            if old and old.address != target.address:
                raise ExistsError(f"the target {old.name!r} already exists, at {old.address}")
            return replace(target, sealed=sealed, revision=old.revision if old else 0)

        add(await self.targets.get(target.name))  # refuses before anything is written there
        async with aclosing(EncryptedBucket(self.world, target, secret, key)) as bucket:
            repository = OffsiteRepository(bucket)
            await (repository.initialize() if is_new else repository.check_key())
        await self.targets.change(target.name, add)

    async def target(self, name: str) -> OffsiteTarget:
        """Return a target."""
        if (target := await self.targets.get(name)) is None:
            raise MissingError(f"there is no target {name!r}; see atoll volume offsite targets")
        return target

    async def remove_target(self, name: str) -> None:
        """Forget a target that no schedule uses. Its backups stay where they are."""
        await self.target(name)
        for schedule in await self.schedules.all():
            if schedule.target == name:
                raise InUseError(f"{schedule.subject.label} has a schedule for the target {name!r}")
        await self.targets.change(name, lambda _: None)

    @asynccontextmanager
    async def connect(
        self, name: str, spend: Spend | None = None
    ) -> AsyncIterator[OffsiteRepository]:
        """Yield the backups at a target."""
        target = await self.target(name)
        try:
            secrets = self._sealer.open(bytes.fromhex(target.sealed), target.address.encode())
        except UnsealError as error:
            raise DamagedError(f"the secrets of {name!r} are unreadable; add it again") from error
        key, secret = secrets[:KEY_BYTES], secrets[KEY_BYTES:].decode()
        async with aclosing(EncryptedBucket(self.world, target, secret, key)) as bucket:
            yield OffsiteRepository(bucket, spend, uses_patches=self._uses_patches())

    async def set_schedule(
        self, subject: BackupSubject, target: str, interval_s: int, retention: BackupRetention
    ) -> BackupSchedule:
        """Create a schedule, or change the interval and retention of the existing one."""
        await self.target(target)
        new = BackupSchedule(
            subject=subject,
            target=target,
            series=self.world.random.randbytes(8).hex(),
            interval_s=interval_s,
            retention=retention,
            created_s=self.now_s(),
        )

        def update(old: BackupSchedule | None) -> BackupSchedule:
            return replace(old or new, subject=subject, interval_s=interval_s, retention=retention)

        return await self.schedules.change(new.key, update) or new

    async def find_schedule(self, volume: str, target: str) -> BackupSchedule:
        """Return the schedule of a volume, given by its id or its name."""
        schedules = [entry for entry in await self.schedules.all() if entry.target == target]
        matches = [entry for entry in schedules if entry.subject.id == volume]
        matches = matches or [entry for entry in schedules if entry.subject.name == volume]
        if not matches:
            raise MissingError(f"the volume {volume!r} has no schedule for the target {target!r}")
        if len(matches) > 1:
            raise ExistsError(f"several scheduled volumes are named {volume!r}; give the id")
        return matches[0]

    async def change(
        self, schedule: BackupSchedule, change: Callable[[BackupSchedule], BackupSchedule | None]
    ) -> BackupSchedule:
        """Change a schedule, or delete it if the function returns None."""

        def apply(current: BackupSchedule | None) -> BackupSchedule | None:
            if current is None or current.series != schedule.series:
                raise MissingError(f"the schedule of {schedule.subject.label} was deleted")
            return change(current)

        return await self.schedules.change(schedule.key, apply) or schedule

    async def record_rehearsal(self, schedule: BackupSchedule, error: Exception | None) -> None:
        """Store how a rehearsal ended. After damage, the next backup stores all chunks again."""

        def record(current: BackupSchedule) -> BackupSchedule:
            if error is None:
                return replace(current, rehearsed_s=self.now_s(), rehearsal_error="")
            needs_full = current.needs_full or isinstance(error, DamagedError)
            return replace(current, rehearsal_error=str(error), needs_full=needs_full)

        await self.change(schedule, record)

    async def views(self) -> list[dict[str, object]]:
        """Return all schedules as commands and the dashboard show them."""
        return [schedule.view(self.now_s()) for schedule in await self.schedules.all()]
