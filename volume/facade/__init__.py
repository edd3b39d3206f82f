"""The running volume service, as its API, its agents and other services call it.

await volumes.create(volume_id, project_id, Source(image_id=image_id), 10)
uri = await volumes.attach(attachment)     # an NBD export on the server's host
await volumes.complete(attachment.id)
await volumes.detach(attachment.id)
await volumes.delete(volume_id)
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, Protocol

import trio

from atoll import failures
from atoll.agent import liveness
from atoll.failures import ConflictError, Failure, InvalidError, UnavailableError
from atoll.feature_record import LocalRecord
from atoll.reconciler import Report as DutyReport
from atoll.sql import DatabaseError
from atoll.sql.transaction import SYSTEM, Caller
from atoll.usage import Usage
from atoll.web import ServiceContext
from atoll.world import wall_ms
from identity.facade import Identity
from storage.model.features import VOLUME_ENCRYPTION
from storage.settings import StorageSettings
from volume import model
from volume.clients.images import Images
from volume.errors import MissingBackendError, NoCapacityError, NoHostError, NotFoundError
from volume.model import DiskRow, VolumeRow
from volume.protocol import UPLOADED, Answer, DiskFormat, Report, address_of
from volume.service import (
    attachments,
    backends,
    backups,
    disk_swap,
    image_cache,
    live_migration,
    messages,
    metered,
    reconcile,
    snapshots,
    tasks,
    types,
    uploader,
    uploads,
    volumes,
)
from volume.service.live_migration import LiveMigration as LiveMigration
from volume.service.offsite import ScheduleFollower
from volume.service.tables import VolumeRunner
from volume.service.transaction import Transaction
from volume.service.usage import QUOTAS
from volume.service.volumes import NewVolume
from volume.settings import VolumeSettings

HOST_DEADLINE_S = 60.0
"""How long to wait for a host. This is enough to detect and fence a dead one."""
START_DEADLINE_S = 20.0
"""How long to wait for the first report of a back end whose host already takes servers."""
AGENT_DEADLINE_S = 2.0


class Source(Protocol):
    """The source of a new volume. If all ids are empty, so is the volume."""

    @property
    def image_id(self) -> str:
        """The image to copy, or ""."""

    @property
    def snapshot_id(self) -> str:
        """The snapshot to clone, or ""."""

    @property
    def volume_id(self) -> str:
        """The volume to clone, which may be in use, or ""."""


class Attachment(Protocol):
    """A request to attach a volume to a server. Each attachment has a new id."""

    @property
    def id(self) -> str:
        """The attachment's id."""

    @property
    def volume_id(self) -> str:
        """The volume's id."""

    @property
    def server_id(self) -> str:
        """The server's id."""

    @property
    def host(self) -> str:
        """The host that runs the server."""

    @property
    def device(self) -> str:
        """The device name that the user sees, such as "/dev/vdb"."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Volume:
    """A volume, as other services see it.

    Attributes:
        status: as in the API: "available", "in-use" and so on.
        host: the only host whose servers can attach it; empty if any host's can.
        image_metadata: the attributes of the image that it was created from.
    """

    id: str
    status: str
    size_gib: int
    is_bootable: bool
    host: str
    zone: str
    image_metadata: Mapping[str, str]
    is_multiattach: bool
    is_read_only: bool
    is_encrypted: bool = False


class Volumes(VolumeRunner):
    """The volume service.

    The methods that other services call are idempotent, and raise a Failure with the reason. On
    cancel: the operation may still complete.

    Attributes:
        bases_bytes_max: the size limit of each pool's cache of image bases.
        swap: set by the compute service; starts the swap that migrates an attached volume.
    """

    def __init__(self, cloud: str, context: ServiceContext, nursery: trio.Nursery) -> None:
        """`cloud` is the cloud's id. Uploads of volumes to images run in `nursery`."""
        settings = context.config[VolumeSettings]
        super().__init__(context.database, context.world, settings, context.excused_ms)
        self.encrypts_by_default = context.config[StorageSettings].volume_encryption
        features = LocalRecord(context.world, context.data)
        self.can_encrypt = partial(features.is_active, VOLUME_ENCRYPTION)
        self.identity = context.service(Identity)
        self.images = Images(context)
        self.bus = context.bus
        self._cloud, self._epoch = cloud, context.epoch
        self.bases_bytes_max = self._settings.bases_bytes_max
        self.swap: Callable[[Caller, LiveMigration], Awaitable[None]] = _refuse_swap
        self._nursery = nursery
        self._schedules = ScheduleFollower(self, context.store)
        self._listening_since_ms = wall_ms(context.world.clock)

    async def quotas(self, project_id: str) -> Mapping[str, int]:
        """Return a project's quotas."""
        return {**QUOTAS, **await self.identity.quotas("block-storage", project_id)}

    async def handle_report(self, report: Report) -> Answer:
        """Apply an agent's report, and return its due tasks."""
        if report.cloud != self._cloud:
            raise UnavailableError(
                f"The agent belongs to cloud {report.cloud}, not to {self._cloud}."
            )
        due = None if report.outcomes else await self.read(SYSTEM, reconcile.peek, report)
        if due is None:
            due = await self.write(SYSTEM, reconcile.handle_report, report, self._epoch)
        return Answer(cloud=self._cloud, epoch=self._epoch, orders=due)

    async def end_states(self) -> DutyReport:
        """Expire the tasks, attachments, statuses and uploads that are past their deadline."""
        listening_ms = wall_ms(self._world.clock) - self._listening_since_ms
        has_reports = listening_ms > liveness.VOLUME.down_ms
        connected = await self._connected()

        def run(tx: Transaction) -> DutyReport:
            counted = reconcile.expire_tasks(tx) if has_reports else {}
            ended = attachments.expire_late(tx, connected) if has_reports else 0
            return {**counted, "ended": ended + reconcile.end_states(tx)}

        try:
            report = await self.write(SYSTEM, run)
        except DatabaseError:  # reports cannot be stored either, so all back ends will seem down
            self._listening_since_ms = wall_ms(self._world.clock)
            raise
        await uploader.end_abandoned(self, self.images)
        return report

    async def follow_schedules(self) -> DutyReport:
        """Keep the schedules of off-site backups up to date with their volumes."""
        return await self._schedules.run_once()

    async def _connected(self) -> dict[str, bool | None]:
        """Return whether each overdue attachment's export has a client; None if unknown."""
        connected: dict[str, bool | None] = {}

        async def query(backend: str, disk_id: str, export_id: str) -> None:
            request = {"ask": "connected", "disk_id": disk_id, "export_id": export_id}
            connected[export_id] = None
            with suppress(Failure):
                response = await self.bus.call(
                    address_of(backend), request, deadline_s=AGENT_DEADLINE_S
                )
                connected[export_id] = bool(response["is_so"])

        exports = await self.read(SYSTEM, attachments.late_exports)
        async with trio.open_nursery() as nursery:
            for export in exports:
                nursery.start_soon(query, *export)
        return connected

    async def rehearse(self) -> DutyReport:
        """Start the rehearsal of a backup, if one is due."""
        interval_ms = self._settings.rehearsal_interval_s * 1000
        begun = await self.write(SYSTEM, backups.rehearse_next, interval_ms) if interval_ms else 0
        return {"begun": begun}

    async def keep_bases(self) -> DutyReport:
        """Create the bases that images request; evict those of deleted images, and any surplus."""
        cached = await self.read(SYSTEM, image_cache.listed)
        image_ids = {base["image_id"] for base in cached}
        deleted = image_ids - await self.images.existing(image_ids)
        for image_id in deleted:
            await self.write(SYSTEM, image_cache.evict, image_id)
        cached = [base for base in cached if base["image_id"] not in deleted]
        if image_cache.surplus(cached, self.bases_bytes_max):
            pinned = {image.id for image in await self.images.requesting_base(())}
            for base in image_cache.surplus(cached, self.bases_bytes_max, pinned):
                await self.write(SYSTEM, image_cache.delete, base)
        waiting = await self.images.requesting_base(image_ids)
        for image in waiting:
            with suppress(NoHostError):  # it counts as waiting until there is capacity
                await self.write(SYSTEM, image_cache.prepare, image)
        return {"bases": len(cached), "waiting": len(waiting)}

    async def begin_upload(
        self, volume: VolumeRow, disk_format: DiskFormat, attributes: Mapping[str, Any]
    ) -> str:
        """Start to upload a volume to a new image; return the image's id."""
        fields = {**attributes, "disk_format": disk_format, "container_format": "bare"}
        image_id = await self.images.create(volume["project_id"], fields)
        try:
            await self._upload(volume["id"], image_id, disk_format)
        except Failure:
            await self.images.abandon(volume["project_id"], image_id)
            raise
        return image_id

    async def become_image(self, volume_id: str, image_id: str) -> None:
        """Start to upload a hidden volume to an existing, queued image, and delete the volume.

        If the upload fails, the image is deleted and the project gets a message.
        """
        if await self.read(SYSTEM, Transaction.find, model.volumes, volume_id):
            await self._upload(volume_id, image_id, UPLOADED[0])

    async def _upload(self, volume_id: str, image_id: str, disk_format: DiskFormat) -> None:
        upload = await self.write(SYSTEM, uploads.begin, volume_id, image_id, disk_format)
        self._nursery.start_soon(uploader.run, self, self.images, self.bus, upload)

    async def get(self, project_id: str, volume_id: str) -> Volume:
        """Return a volume that a project can see; raises NotFoundError."""
        return await self.read(Caller(project_id=project_id), _volume, volume_id)

    async def check_type(self, project_id: str, volume_type: str) -> None:
        """Raise a Failure unless a project can create volumes of a type, by name or id."""
        caller = Caller(project_id=project_id)
        await self.read(caller, lambda tx: types.usable(tx, types.named(tx, volume_type)))

    async def list_usage(self) -> list[Usage]:
        """Return the usage of all volumes, for metering."""
        return await self.read(SYSTEM, metered.list_usage)

    async def snapshot_usage(self) -> list[Usage]:
        """Return the usage of all snapshots, for metering."""
        return await self.read(SYSTEM, metered.list_snapshots)

    async def backup_usage(self) -> list[Usage]:
        """Return the usage of all backups, for metering."""
        return await self.read(SYSTEM, metered.list_backups)

    async def host_of(self, volume_id: str) -> str:
        """Return the host of a volume, which may be a server's hidden root or ephemeral disk."""
        return (await self.read(SYSTEM, _volume, volume_id)).host

    async def create(
        self,
        volume_id: str,
        project_id: str,
        source: Source,
        size_gib: int,
        *,
        name: str = "",
        is_hidden: bool = False,
        host: str = "",
        volume_type: str = "",
    ) -> None:
        """Create a volume, and wait until it can be attached.

        Args:
            is_hidden: whether it is a server's own disk, which users and quotas do not see.
            host: a host that must be able to export it; empty for any.
            volume_type: name or id; empty for the default.
        """
        new = NewVolume(
            id=volume_id,
            size_gib=size_gib,
            name=name,
            type=volume_type,
            snapshot_id=source.snapshot_id,
            source_id=source.volume_id,
            image=await self.images.get(project_id, source.image_id) if source.image_id else None,
            host=host,
            is_hidden=is_hidden,
        )

        def run(tx: Transaction) -> None:
            if not tx.find(model.volumes, volume_id):
                volumes.create(tx, new)

        await self._write_for(host, await self._member(project_id), run)
        await self._await(volumes.get, volume_id, lambda row: row["disk_id"])

    async def extend(self, volume_id: str, size_gib: int) -> None:
        """Extend a volume to at least a size, even if it is in use. Checks no quota."""

        def run(tx: Transaction) -> None:
            if volumes.get(tx, volume_id)["size_gib"] < size_gib:
                volumes.extend(tx, volume_id, size_gib)

        await self.write(SYSTEM, run)
        with trio.move_on_after(HOST_DEADLINE_S):
            await self._await(volumes.get, volume_id, lambda row: row["size_gib"] >= size_gib)
            return
        raise UnavailableError(
            f"The host did not extend volume {volume_id} within {HOST_DEADLINE_S:g} s."
        )

    async def reimage(self, volume_id: str, image_id: str) -> None:
        """Replace a volume's content with an image. The guest must be off.

        Afterwards, `served` returns the new export.
        """
        old = await self._await(volumes.get, volume_id)  # an earlier attempt may be running
        image = await self.images.get(old["project_id"], image_id)
        await self.write(SYSTEM, disk_swap.reimage, volume_id, image, "in-use", *attachments.MOVING)
        await self._await(volumes.get, volume_id, lambda row: row["disk_id"] != old["disk_id"])

    async def snapshot(self, snapshot_id: str, volume_id: str, name: str = "") -> None:
        """Create a snapshot of a volume, which may be in use, and wait until it is complete."""

        def run(tx: Transaction) -> None:
            if not tx.find(model.snapshots, snapshot_id):
                snapshots.create(tx, volume_id, name, is_forced=True, snapshot_id=snapshot_id)

        volume = await self.read(SYSTEM, volumes.get, volume_id)
        await self.write(await self._member(volume["project_id"]), run)
        await self._await(snapshots.get, snapshot_id, lambda row: row["disk_id"])

    async def snapshot_size(self, project_id: str, snapshot_id: str) -> int:
        """Return the size in GiB of a snapshot that a project can see; raises NotFoundError."""
        caller = Caller(project_id=project_id)
        return int((await self.read(caller, snapshots.get, snapshot_id))["size_gib"])

    async def snapshot_image_metadata(self, project_id: str, snapshot_id: str) -> Mapping[str, str]:
        """Return the `image_metadata` that a volume from a snapshot gets; raises NotFoundError."""

        def run(tx: Transaction) -> Mapping[str, str]:
            return volumes.get(tx, snapshots.get(tx, snapshot_id)["volume_id"])["image_metadata"]

        return await self.read(Caller(project_id=project_id), run)

    async def delete_snapshot(self, snapshot_id: str) -> None:
        """Delete a snapshot."""
        with suppress(NotFoundError):
            await self.write(SYSTEM, snapshots.delete, snapshot_id, is_forced=True)

    async def attach(self, attachment: Attachment) -> str:
        """Export a volume on a server's host, and return the NBD URI."""
        return await self._attach(attachment)

    async def attach_beside(self, attachment: Attachment) -> str:
        """Also export a volume on the host that its server migrates to; both see the same data.

        Deleting either attachment leaves the other one working.
        """
        return await self._attach(attachment, is_beside=True)

    async def take_over(self, attachment: Attachment) -> str:
        """Export a volume on a server's new host, after fencing the old host."""
        return await self._attach(attachment, is_fencing=True)

    async def _attach(
        self, attachment: Attachment, *, is_beside: bool = False, is_fencing: bool = False
    ) -> str:
        def run(tx: Transaction) -> None:
            if tx.find(model.attachments, attachment.id):
                return
            if is_fencing:
                attachments.fence(tx, attachment.volume_id, attachment.server_id, attachment.host)
            attachments.create(
                tx,
                attachment.volume_id,
                attachment.id,
                server_id=attachment.server_id,
                is_guarded=True,
                is_beside=is_beside,
            )
            attachments.serve(tx, attachment.id, attachment.host, attachment.device)

        await self._write_for(attachment.host, SYSTEM, run)
        try:
            return await self.served(attachment.id)
        except Failure:
            await self.detach(attachment.id)
            raise

    async def served(self, attachment_id: str, deadline_s: float = HOST_DEADLINE_S) -> str:
        """Wait until an attachment is exported, and return the NBD URI."""

        def run(tx: Transaction) -> str | None:
            attachment = attachments.get(tx, attachment_id)
            if attachment["problem"]:
                raise UnavailableError(f"The volume cannot be exported: {attachment['problem']}")
            return attachment["uri"] or None

        with trio.move_on_after(deadline_s):
            return await self.until(run)
        raise UnavailableError(f"The host did not export the volume within {deadline_s:g} s.")

    async def reopen(self, attachment_id: str) -> str:
        """Return the NBD URI for a booting guest. Reopens an export that a power failure ended."""

        def run(tx: Transaction) -> None:
            attachment = attachments.get(tx, attachment_id)
            attachments.open_export(tx, volumes.get(tx, attachment["volume_id"]), attachment)

        await self.write(SYSTEM, run)
        return await self.served(attachment_id)

    async def complete(self, attachment_id: str) -> None:
        """Mark an attachment as complete."""
        await self.write(SYSTEM, attachments.complete, attachment_id)

    async def detach(self, attachment_id: str) -> None:
        """Delete an attachment and close its export. The guest must have released the disk."""
        with suppress(NotFoundError):
            await self.write(SYSTEM, attachments.detach, attachment_id, is_owner=True)

    async def delete(self, volume_id: str) -> None:
        """Delete a volume. Skips a volume that has snapshots, is in a group or is attached."""

        def run(tx: Transaction) -> None:
            volume = tx.find(model.volumes, volume_id)
            if volume is None or volume["group_id"] or volumes.has_snapshots(tx, volume_id):
                return
            if volume["is_hidden"] or not attachments.of_volumes(tx, volume_id):
                volumes.delete(tx, volume_id, is_forced=True)

        await self.write(SYSTEM, run)

    async def start_swap(self, caller: Caller, migration: LiveMigration) -> None:
        """Hand a migration to the compute service, or take it back if that service refuses."""
        try:
            await self.swap(caller, migration)
        except (ConflictError, InvalidError, failures.NotFoundError):
            # After any other error the swap may have started. If not, the target expires.
            arguments = migration.target_id, "", migration.earlier_status
            await self.write(SYSTEM, live_migration.abort, *arguments)
            raise

    async def await_target(self, target_id: str) -> None:
        """Wait until the target of a migration can be attached."""
        await self._await(volumes.get, target_id, lambda row: row["disk_id"])

    async def finish_migration(self, target_id: str) -> None:
        """End a migration whose guest has been switched to the target."""
        await self.write(SYSTEM, live_migration.finish, target_id)

    async def abort_migration(self, target_id: str, reason: str) -> None:
        """End a migration whose guest stays on the old disk."""
        await self.write(SYSTEM, live_migration.abort, target_id, reason)

    async def _member(self, project_id: str) -> Caller:
        return Caller(project_id=project_id, quotas=await self.quotas(project_id))

    async def _write_for(
        self, host: str, caller: Caller, run: Callable[[Transaction], None]
    ) -> None:
        """Make a change that needs a back end on a host, which may still be starting."""
        try:
            await self.write(caller, run)
        except (NoHostError, MissingBackendError) as error:
            if not host or isinstance(error, NoCapacityError):
                raise
            with trio.move_on_after(START_DEADLINE_S):
                await self.until(lambda tx: backends.has_started(tx, host))
            await self.write(caller, run)

    async def _await(
        self,
        get: Callable[[Transaction, str], DiskRow],
        id_: str,
        has_succeeded: Callable[[DiskRow], object] = bool,
    ) -> DiskRow:
        """Wait until a volume or snapshot has no tasks, and return it. Tasks have deadlines."""

        def run(tx: Transaction) -> DiskRow | None:
            if tasks.of_subject(tx, id_):
                return None
            if not has_succeeded(row := get(tx, id_)):
                raise UnavailableError(messages.latest(tx, id_))
            return row

        return await self.until(run)


async def _refuse_swap(_caller: Caller, migration: LiveMigration) -> None:
    await trio.lowlevel.checkpoint()
    raise ConflictError(
        f"Volume {migration.volume_id} is attached, and the compute service is not running."
    )


def _volume(tx: Transaction, volume_id: str) -> Volume:
    row = volumes.get(tx, volume_id)
    backend = backends.by_name(tx).get(row["host"])
    return Volume(
        id=row["id"],
        status=row["status"],
        size_gib=row["size_gib"],
        is_bootable=row["is_bootable"],
        zone=row["zone"],
        image_metadata=row["image_metadata"],
        host=backend.host if backend and not backend.cluster else "",
        is_multiattach=types.is_multiattach(types.of(tx, row)),
        is_read_only=bool(row["is_read_only"]),
        is_encrypted=types.is_encrypted(tx, row),
    )
