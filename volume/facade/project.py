"""A project's volumes and snapshots, for the EC2 API.

Each change is one transaction, within the project's quotas, and does not wait for the back end. The
user of this module checks the permissions of the matching Cinder operations.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import TypeVar

from atoll.failures import InvalidError
from atoll.sql.transaction import Caller
from volume import model
from volume.facade import Volumes
from volume.model import SnapshotRow, VolumeRow
from volume.service import attachments, backends, snapshots, types, usage, volumes
from volume.service.scheduler import ENCRYPTING, mismatch
from volume.service.transaction import Transaction
from volume.service.volumes import NewVolume

T = TypeVar("T")
_BUILT_IN = (types.DEFAULT, types.ENCRYPTED)


@dataclass(frozen=True, slots=True, kw_only=True)
class Attachment:
    """An attachment of a volume.

    Attributes:
        server_id: empty unless the compute service created the attachment, because a client of the
            Cinder API can name any server.
    """

    id: str
    volume_id: str
    server_id: str
    device: str
    status: str
    attached_at: str | None


@dataclass(frozen=True, slots=True, kw_only=True)
class ProjectVolume:
    """A volume that its project can see.

    Attributes:
        type_name: None for the built-in types.
    """

    id: str
    name: str | None
    status: str
    size_gib: int
    zone: str
    snapshot_id: str
    type_name: str | None
    created_at: str
    attachments: Sequence[Attachment]
    is_encrypted: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Snapshot:
    """A snapshot of a volume."""

    id: str
    volume_id: str
    name: str | None
    description: str | None
    status: str
    size_gib: int
    created_at: str
    is_encrypted: bool = False


class ProjectVolumes:
    """The volume service as a member of a project uses it.

    Methods raise the errors of `volume.errors`. On cancel: a change may have been committed.
    """

    def __init__(self, service: Volumes, caller: Caller) -> None:
        self._service = service
        self._caller = caller

    async def _read(self, function: Callable[[Transaction], T]) -> T:
        return await self._service.read(self._caller, function)

    async def _write(self, function: Callable[[Transaction], T]) -> T:
        quotas = await self._service.quotas(self._caller.project_id)
        return await self._service.write(replace(self._caller, quotas=quotas), function)

    async def volumes(self) -> list[ProjectVolume]:
        """Return the project's volumes, oldest first, without the hidden disks of servers."""
        return await self._read(lambda tx: _volumes(tx, *volumes.of_project(tx)))

    async def volume(self, volume_id: str) -> ProjectVolume:
        """Return a volume; raises NotFoundError."""
        return await self._read(lambda tx: _volumes(tx, volumes.get(tx, volume_id))[0])

    async def type_names(self) -> list[str]:
        """Return the names of the volume types that the operator created for the project's use."""
        rows = await self._read(types.list_types)
        return [row["name"] for row in rows if row["name"] not in _BUILT_IN]

    async def encrypted_type(self, name: str | None, snapshot_id: str = "") -> str:
        """Return the type for an encrypted volume, by default a built-in; raises InvalidError."""
        return await self._write(lambda tx: _encrypted_type(tx, name, snapshot_id))

    async def zones(self) -> set[str]:
        """Return the availability zones that have a back end."""
        return {backend.zone for backend in (await self._read(backends.by_name)).values()}

    async def check_quota(self, count: int, size_gib: int) -> None:
        """Raise TooLargeError unless the project may create volumes of a total size."""
        caller = replace(self._caller, quotas=await self._service.quotas(self._caller.project_id))
        await self._service.read(caller, usage.check, volumes=count, gigabytes=size_gib)

    async def create_volume(
        self,
        *,
        volume_id: str = "",
        size_gib: int | None = None,
        name: str | None = None,
        type_name: str | None = None,
        zone: str = "",
        snapshot_id: str = "",
    ) -> tuple[ProjectVolume, bool]:
        """Create a volume unless `volume_id` exists. Returns the volume, and whether it is new."""
        new = NewVolume(
            id=volume_id,
            size_gib=size_gib,
            name=name,
            type=type_name,
            zone=zone,
            snapshot_id=snapshot_id,
        )

        def run(tx: Transaction) -> tuple[ProjectVolume, bool]:
            existing = [row for row in volumes.of_project(tx) if row["id"] == volume_id]
            row = existing[0] if existing else volumes.create(tx, new)
            return _volumes(tx, row)[0], not existing

        return await self._write(run)

    async def extend_volume(self, volume_id: str, size_gib: int) -> None:
        """Start to extend a volume to a larger size."""
        await self._write(lambda tx: volumes.extend(tx, volume_id, size_gib))

    async def delete_volume(self, volume_id: str) -> None:
        """Delete a volume that is not attached and has no snapshots."""
        await self._write(lambda tx: volumes.delete(tx, volume_id))

    async def snapshots(self) -> list[Snapshot]:
        """Return the project's snapshots, oldest first."""
        return await self._read(lambda tx: _snapshots(tx, *snapshots.of_project(tx)))

    async def snapshot(self, snapshot_id: str) -> Snapshot:
        """Return a snapshot; raises NotFoundError."""
        return await self._read(lambda tx: _snapshots(tx, snapshots.get(tx, snapshot_id))[0])

    async def create_snapshot(
        self, volume_id: str, name: str | None, description: str | None
    ) -> Snapshot:
        """Start a snapshot of a volume, which may be attached."""
        row = await self._write(
            lambda tx: snapshots.create(tx, volume_id, name, description, is_forced=True)
        )
        return await self._read(lambda tx: _snapshots(tx, row)[0])

    async def delete_snapshot(self, snapshot_id: str) -> None:
        """Delete a snapshot. Volumes that were created from it are not affected."""
        await self._write(lambda tx: snapshots.delete(tx, snapshot_id))


def _volumes(tx: Transaction, *rows: VolumeRow) -> list[ProjectVolume]:
    by_volume: dict[str, list[Attachment]] = {row["id"]: [] for row in rows}
    for attached in attachments.of_volumes(tx, *by_volume):
        by_volume[attached["volume_id"]].append(
            Attachment(
                id=attached["id"],
                volume_id=attached["volume_id"],
                server_id=attached["server_id"] if attached["is_guarded"] else "",
                device=attached["device"],
                status=attached["status"],
                attached_at=attached["attached_at"],
            )
        )
    names = {
        row["id"]: None if row["name"] in _BUILT_IN else row["name"] for row in types.list_types(tx)
    }
    encrypted = _encrypted_types(tx)
    return [
        ProjectVolume(
            id=row["id"],
            name=row["name"],
            status=row["status"],
            size_gib=row["size_gib"],
            zone=row["zone"],
            snapshot_id=row["snapshot_id"],
            type_name=names.get(row["type_id"] or "", ""),
            created_at=row["created_at"],
            attachments=by_volume[row["id"]],
            is_encrypted=row["type_id"] in encrypted,
        )
        for row in rows
    ]


def _encrypted_type(tx: Transaction, name: str | None, snapshot_id: str) -> str:
    kind = types.usable(tx, types.encrypted(tx, name))
    host = snapshots.get(tx, snapshot_id)["host"] if snapshot_id else ""
    candidates = [
        backend for backend in backends.by_name(tx).values() if host in ("", backend.name)
    ]
    if candidates and all(mismatch(backend, ENCRYPTING) for backend in candidates):
        raise InvalidError("No back end that could take the volume can encrypt it.")
    return kind["name"]


def _encrypted_types(tx: Transaction) -> set[str]:
    return {row["id"] for row in tx.where(types.TABLE) if row["encryption"]}


def _snapshots(tx: Transaction, *rows: SnapshotRow) -> list[Snapshot]:
    columns, projects = model.volumes.c, {row["project_id"] for row in rows}
    conditions = columns.project_id.in_(projects), columns.type_id.in_(_encrypted_types(tx))
    encrypted = {volume["id"] for volume in tx.where(model.volumes, *conditions)}
    return [_snapshot(row, is_encrypted=row["volume_id"] in encrypted) for row in rows]


def _snapshot(row: SnapshotRow, *, is_encrypted: bool) -> Snapshot:
    return Snapshot(
        is_encrypted=is_encrypted,
        id=row["id"],
        volume_id=row["volume_id"],
        name=row["name"],
        description=row["description"],
        status=row["status"],
        size_gib=row["size_gib"],
        created_at=row["created_at"],
    )
