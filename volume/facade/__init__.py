"""The volumes of a cloud, as its API, its agents and other services use them.

await volumes.create(volume_id, project_id, Source(image_id=image_id), 10)
uri = await volumes.attach(attachment)     # an NBD export on the server's host
await volumes.complete(attachment.id)
await volumes.detach(attachment.id)
await volumes.delete(volume_id)
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Protocol

import trio

from atoll.agent import liveness
from atoll.failures import Failure, UnavailableError
from atoll.json_types import Json
from atoll.reconciler import Report as DutyReport
from atoll.sql.transaction import SYSTEM, Caller
from atoll.usage import Usage
from atoll.web import ServiceContext
from atoll.world import wall_ms
from identity.facade import Identity
from volume import model
from volume.clients.images import find_images
from volume.errors import MissingError, NoHostError
from volume.protocol import UPLOADED, Answer, DiskFormat, Report, address_of
from volume.service import (
    attachments,
    backends,
    backups,
    disk_swap,
    image_cache,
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
from volume.service.tables import Tables
from volume.service.transaction import Transaction
from volume.service.usage import QUOTAS
from volume.service.volumes import NewVolume
from volume.settings import VolumeSettings

HOST_DEADLINE_S = 60.0
"""Long enough for a dead host to be noticed and fenced."""
ASK_DEADLINE_S = 2.0


class Beginning(Protocol):
    """What a new volume is made of; nothing but zeroes where all are empty."""

    @property
    def image_id(self) -> str:
        """Of an image."""

    @property
    def snapshot_id(self) -> str:
        """Of a snapshot."""

    @property
    def volume_id(self) -> str:
        """Of a volume, which may be in use."""


class Place(Protocol):
    """A volume in a server. Each time that it is attached, that is another attachment."""

    @property
    def id(self) -> str:
        """Of the attachment."""

    @property
    def volume_id(self) -> str:
        """Of the volume."""

    @property
    def server_id(self) -> str:
        """Of the server."""

    @property
    def host(self) -> str:
        """Where the server runs."""

    @property
    def device(self) -> str:
        """As the server's user knows it: "/dev/vdb"."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Volume:
    """A volume, as other services see it.

    Attributes:
        status: "available", "in-use" and others, as the API has them.
        is_bootable: whether it was made of an image.
        host: the only one whose servers can have it; empty if those of any host can.
        zone: that it is in.
        image_metadata: what it shows of that image.
        is_multiattach: whether servers can share it.
        is_read_only: whether servers can only read it.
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


class Volumes(Tables):
    """The volumes of a cloud.

    Whatever changes them for another service may be repeated, and raises a Failure with the reason.
    On cancel: it may be done yet.

    Attributes:
        identity: knows projects and their quotas.
        images: what volumes can be made of.
        bus: leads to agents.
        bases_bytes_max: the limit of each pool's bases.
    """

    def __init__(self, cloud: str, context: ServiceContext, nursery: trio.Nursery) -> None:
        """Take the cloud's id, what a service gets, and where volumes become images."""
        super().__init__(context.database, context.world, context.config[VolumeSettings])
        self.identity = context.service(Identity)
        self.images = find_images(context)
        self.bus = context.bus
        self._cloud, self._epoch = cloud, context.epoch
        self.bases_bytes_max = self._settings.bases_bytes_max
        self._nursery = nursery
        self._opened_ms = wall_ms(context.world.clock)

    async def quotas(self, project_id: str) -> Mapping[str, int]:
        """Return how much of each thing a project may have."""
        return {**QUOTAS, **await self.identity.quotas("block-storage", project_id)}

    async def hear(self, report: Report) -> Answer:
        """Take note of what a back end's agent tells, and return what it is to do."""
        if report.cloud != self._cloud:
            raise UnavailableError(f"This is the cloud {self._cloud}.")
        due = None if report.outcomes else await self.read(SYSTEM, reconcile.answer, report)
        if due is None:
            due = await self.write(SYSTEM, reconcile.hear, report, self._epoch)
        return Answer(cloud=self._cloud, epoch=self._epoch, orders=due)

    async def end_states(self) -> DutyReport:
        """End what lasts too long."""
        could_hear = wall_ms(self._world.clock) - self._opened_ms > liveness.VOLUME.down_ms
        connected = await self._connected()

        def run(transaction: Transaction) -> DutyReport:
            counted = reconcile.end_orders(transaction) if could_hear else {}
            ended = attachments.end_late(transaction, connected) if could_hear else 0
            return {**counted, "ended": ended + reconcile.end_states(transaction)}

        report = await self.write(SYSTEM, run)
        await uploader.end_abandoned(self, self.images)
        return report

    async def _connected(self) -> dict[str, bool | None]:
        """Return whether the exports of late attachments have clients; None for no answer."""
        connected: dict[str, bool | None] = {}

        async def ask(backend: str, disk_id: str, export_id: str) -> None:
            question = {"ask": "connected", "disk_id": disk_id, "export_id": export_id}
            connected[export_id] = None
            with suppress(Failure):
                told = await self.bus.call(address_of(backend), question, deadline_s=ASK_DEADLINE_S)
                connected[export_id] = bool(told["is_so"])

        exports = await self.read(SYSTEM, attachments.late_exports)
        async with trio.open_nursery() as nursery:
            for export in exports:
                nursery.start_soon(ask, *export)
        return connected

    async def rehearse(self) -> DutyReport:
        """Begin the rehearsal of a backup, if one is due."""
        interval_ms = self._settings.rehearsal_interval_s * 1000
        begun = await self.write(SYSTEM, backups.rehearse_next, interval_ms) if interval_ms else 0
        return {"begun": begun}

    async def keep_bases(self) -> DutyReport:
        """Make the bases that images ask for; delete those of deleted images, and the surplus."""
        there = await self.read(SYSTEM, image_cache.listed)
        image_ids = {base["image_id"] for base in there}
        gone = image_ids - await self.images.existing(image_ids)
        for image_id in gone:
            await self.write(SYSTEM, image_cache.evict, image_id)
        there = [base for base in there if base["image_id"] not in gone]
        if image_cache.surplus(there, self.bases_bytes_max):
            pinned = {image.id for image in await self.images.wanting_base(())}
            for base in image_cache.surplus(there, self.bases_bytes_max, pinned):
                await self.write(SYSTEM, image_cache.delete, base)
        waiting = await self.images.wanting_base(image_ids)
        for image in waiting:
            with suppress(NoHostError):  # it is counted as waiting until there is room
                await self.write(SYSTEM, image_cache.prepare, image)
        return {"bases": len(there), "waiting": len(waiting)}

    async def begin_upload(
        self, volume: Json, disk_format: DiskFormat, attributes: Mapping[str, Any]
    ) -> str:
        """Begin to make an image of a volume; return the image's id."""
        told = {**attributes, "disk_format": disk_format, "container_format": "bare"}
        image_id = await self.images.create(volume["project_id"], told)
        try:
            await self._upload(volume["id"], image_id, disk_format)
        except Failure:
            await self.images.abandon(volume["project_id"], image_id)
            raise
        return image_id

    async def become_image(self, volume_id: str, image_id: str) -> None:
        """Begin to turn a hidden volume into an image, which is there without bytes.

        The volume ends with that. Where it fails, so does the image, and the project is told why.
        """
        if await self.read(SYSTEM, Transaction.find, model.volumes, volume_id):
            await self._upload(volume_id, image_id, UPLOADED[0])

    async def _upload(self, volume_id: str, image_id: str, disk_format: DiskFormat) -> None:
        upload = await self.write(SYSTEM, uploads.begin, volume_id, image_id, disk_format)
        self._nursery.start_soon(uploader.carry, self, self.images, self.bus, upload)

    async def get(self, project_id: str, volume_id: str) -> Volume:
        """Return a volume that a project sees; raises NotFoundError if there is none."""
        return await self.read(Caller(project_id=project_id, is_admin=False), _volume, volume_id)

    async def list_usage(self) -> list[Usage]:
        """Return the usage of all volumes, for metering."""
        return await self.read(SYSTEM, metered.list_usage)

    async def host_of(self, volume_id: str) -> str:
        """Return `Volume.host`, also of a hidden volume."""
        return (await self.read(SYSTEM, _volume, volume_id)).host

    async def create(
        self,
        volume_id: str,
        project_id: str,
        source: Beginning,
        size_gib: int,
        *,
        name: str = "",
        is_hidden: bool = False,
        host: str = "",
        volume_type: str = "",
    ) -> None:
        """Have a volume, ready to be attached.

        Args:
            volume_id: of the new volume.
            project_id: whose it is.
            source: what it is made of.
            name: for people.
            is_hidden: whether it is a part of its server, which no user sees or pays for apart.
            host: that must be able to serve it; empty for any.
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

        def run(transaction: Transaction) -> None:
            if not transaction.find(model.volumes, volume_id):
                volumes.create(transaction, new)

        await self.write(await self._member(project_id), run)
        await self._await(volumes.get, volume_id, lambda row: row["disk_id"])

    async def extend(self, volume_id: str, size_gib: int) -> None:
        """Have a volume at least so large, also one in use. No quota is checked."""

        def run(transaction: Transaction) -> None:
            if volumes.get(transaction, volume_id)["size_gib"] < size_gib:
                volumes.extend(transaction, volume_id, size_gib)

        await self.write(SYSTEM, run)
        with trio.move_on_after(HOST_DEADLINE_S):
            await self._await(volumes.get, volume_id, lambda row: row["size_gib"] >= size_gib)
            return
        raise UnavailableError(f"Its host did not extend the volume within {HOST_DEADLINE_S:g} s.")

    async def reimage(self, volume_id: str, image_id: str) -> None:
        """Make a volume what an image is. Its guest is off; `served` tells the new export."""
        old = await self._await(volumes.get, volume_id)  # an earlier attempt may be under way
        image = await self.images.get(old["project_id"], image_id)
        await self.write(SYSTEM, disk_swap.reimage, volume_id, image, "in-use", *attachments.MOVING)
        await self._await(volumes.get, volume_id, lambda row: row["disk_id"] != old["disk_id"])

    async def snapshot(self, snapshot_id: str, volume_id: str, name: str = "") -> None:
        """Have a snapshot of a volume, which may be in use."""

        def run(transaction: Transaction) -> None:
            if not transaction.find(model.snapshots, snapshot_id):
                snapshots.create(
                    transaction, volume_id, name, is_forced=True, snapshot_id=snapshot_id
                )

        volume = await self.read(SYSTEM, volumes.get, volume_id)
        await self.write(await self._member(volume["project_id"]), run)
        await self._await(snapshots.get, snapshot_id, lambda row: row["disk_id"])

    async def snapshot_size(self, project_id: str, snapshot_id: str) -> int:
        """Return the GiB of a snapshot that a project sees; raises NotFoundError."""
        caller = Caller(project_id=project_id, is_admin=False)
        return int((await self.read(caller, snapshots.get, snapshot_id))["size_gib"])

    async def delete_snapshot(self, snapshot_id: str) -> None:
        """Have no such snapshot."""
        with suppress(MissingError):
            await self.write(SYSTEM, snapshots.delete, snapshot_id, is_forced=True)

    async def attach(self, attachment: Place) -> str:
        """Serve a volume to the host of a server; return its NBD export."""
        return await self._attach(attachment)

    async def attach_beside(self, attachment: Place) -> str:
        """Serve a volume also to the host that its server moves to; both see the same bytes.

        Detaching either attachment leaves the volume to the other one.
        """
        return await self._attach(attachment, is_beside=True)

    async def take_over(self, attachment: Place) -> str:
        """Serve a volume to a server's new host, once the old one is fenced, dead or alive."""
        return await self._attach(attachment, is_fencing=True)

    async def _attach(
        self, one: Place, *, is_beside: bool = False, is_fencing: bool = False
    ) -> str:
        def run(transaction: Transaction) -> None:
            if transaction.find(model.attachments, one.id):
                return
            if is_fencing:
                attachments.fence(transaction, one.volume_id, one.server_id, one.host)
            attachments.create(
                transaction,
                one.volume_id,
                one.id,
                server_id=one.server_id,
                is_guarded=True,
                is_beside=is_beside,
            )
            attachments.serve(transaction, one.id, one.host, one.device)

        await self.write(SYSTEM, run)
        try:
            return await self.served(one.id)
        except Failure:
            await self.detach(one.id)
            raise

    async def served(self, attachment_id: str, deadline_s: float = HOST_DEADLINE_S) -> str:
        """Return the NBD export of an attachment, once there is one."""

        def run(transaction: Transaction) -> str | None:
            found = attachments.get(transaction, attachment_id)
            if found["problem"]:
                raise UnavailableError(f"The volume cannot be served: {found['problem']}")
            return found["uri"] or None

        with trio.move_on_after(deadline_s):
            return await self.until(run)
        raise UnavailableError(f"Its host did not serve the volume within {deadline_s:g} s.")

    async def reopen(self, attachment_id: str) -> str:
        """Return the export for a guest that boots: a new one if a power cut ended the last."""

        def run(transaction: Transaction) -> None:
            one = attachments.get(transaction, attachment_id)
            attachments.open_export(transaction, volumes.get(transaction, one["volume_id"]), one)

        await self.write(SYSTEM, run)
        return await self.served(attachment_id)

    async def complete(self, attachment_id: str) -> None:
        """Take note that the server has the volume now."""
        await self.write(SYSTEM, attachments.complete, attachment_id)

    async def detach(self, attachment_id: str) -> None:
        """Serve a volume no longer: the server has let go of it, or is gone."""
        with suppress(MissingError):
            await self.write(SYSTEM, attachments.detach, attachment_id, is_owner=True)

    async def delete(self, volume_id: str) -> None:
        """Have no such volume. One with snapshots, a group or another server stays its owner's."""

        def run(transaction: Transaction) -> None:
            found = transaction.find(model.volumes, volume_id)
            if found is None or found["group_id"] or volumes.has_snapshots(transaction, volume_id):
                return
            if found["is_hidden"] or not attachments.of_volumes(transaction, volume_id):
                volumes.delete(transaction, volume_id, is_forced=True)

        await self.write(SYSTEM, run)

    async def _member(self, project_id: str) -> Caller:
        return Caller(project_id=project_id, is_admin=False, quotas=await self.quotas(project_id))

    async def _await(
        self,
        get: Callable[[Transaction, str], Json],
        id_: str,
        is_well: Callable[[Json], object] = bool,
    ) -> Json:
        """Return a volume or snapshot once its orders have ended, which they do by a deadline."""

        def run(transaction: Transaction) -> Json | None:
            if tasks.of_subject(transaction, id_):
                return None
            if not is_well(row := get(transaction, id_)):
                raise UnavailableError(messages.latest(transaction, id_))
            return row

        return await self.until(run)


def _volume(tx: Transaction, volume_id: str) -> Volume:
    row = volumes.get(tx, volume_id)
    backend = backends.known(tx).get(row["host"])
    same = ("id", "status", "size_gib", "is_bootable", "zone", "image_metadata")
    return Volume(
        **{name: row[name] for name in same},
        host=backend.host if backend and not backend.cluster else "",
        is_multiattach=types.is_multiattach(types.of(tx, row)),
        is_read_only=bool(row["is_read_only"]),
    )
