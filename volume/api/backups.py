"""The backups API, with restores, rehearsals, and the export and import of records."""

from __future__ import annotations

from base64 import b64decode, b64encode
from functools import partial
from typing import Annotated, Any, Literal

from pydantic import Field

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.web import Call, ResponseBody, enclosed
from volume import model, protocol
from volume.api.bodies import (
    Changes,
    Closed,
    Id,
    Metadata,
    Nothing,
    Open,
    OptionalId,
    OptionalText,
    Size,
    Text,
)
from volume.api.calls import action, body_of, charged, links, operation, pick, transaction
from volume.api.listing import Lister, is_detailed
from volume.model import BackupRow
from volume.service import backups, disk_swap, reconcile, volumes
from volume.service.transaction import Transaction

_TABLE = model.backups
LISTER = Lister(
    "backups",
    _TABLE,
    ("name", "status", "volume_id", "size", "data_timestamp"),
    also=("with_rehearsal",),
    admin_filters=("description", "user_id", "snapshot_id", "availability_zone", "metadata"),
)
SERVICE = "cinder.backup.drivers.atoll"
CONTAINER = "volume-backups"


class NewBackup(Changes):
    """A new backup."""

    volume_id: Id
    snapshot_id: OptionalId = None
    container: OptionalText = None
    availability_zone: OptionalText = None
    incremental: bool | None = None
    force: bool | None = None


class Restore(Closed):
    """The volume to restore into, or the name for a new one."""

    volume_id: OptionalId = None
    name: OptionalText = None


class BackupStatus(Closed):
    """The status that an administrator sets."""

    status: Literal["available", "error"]


class BackupRecord(Closed):
    """An exported backup record."""

    backup_service: Text
    backup_url: str


class _Record(Open):
    """The content of a `backup_url`: columns of the backup, as JSON in base64."""

    version: Literal[1] = 1
    id: protocol.Id
    name: OptionalText
    description: OptionalText
    size_gib: Size
    volume_id: Id
    data_at: Annotated[str, Field(max_length=model.TIME_LENGTH)]
    object_count: protocol.Count
    archive_project_id: protocol.ProjectId
    archive_id: protocol.Id
    is_bootable: bool
    metadata: Metadata
    volume_metadata: Metadata
    image_metadata: dict[str, str]


def _brief(call: Call[Any], row: BackupRow) -> Json:
    return {"id": row["id"], "name": row["name"], "links": links(call, f"backups/{row['id']}")}


def _show(tx: Transaction, call: Call[Any], row: BackupRow) -> Json:
    same = ("status", "description", "created_at", "updated_at", "volume_id", "object_count")
    view = {
        **_brief(call, row),
        **pick(row, *same, "is_incremental"),
        "size": row["size_gib"],
        "container": CONTAINER,
        "availability_zone": row["zone"] or None,
        "fail_reason": row["problem"] or None,
        "has_dependent_backups": backups.has_increment(tx, row),
        "data_timestamp": row["data_at"],
        "snapshot_id": row["snapshot_id"] or None,
        **call.since(18, **{"os-backup-project-attr:project_id": row["project_id"]}),
        **call.since(43, metadata=row["metadata"]),
        **call.since(56, user_id=row["user_id"]),
    }
    if call.query.flag("with_rehearsal"):  # strict clients reject unknown attributes
        view["rehearsal"] = {
            "status": row["rehearsal"] or "never",
            "finished_at": row["rehearsed_at"] or None,
            "reason": row["rehearsal_problem"] or None,
        }
    return view


@transaction
def list_backups(tx: Transaction, call: Call[None]) -> ResponseBody:
    """List backups."""
    show = partial(_show, tx, call) if is_detailed(call) else partial(_brief, call)
    return LISTER.answer(tx, call, show)


@charged()
def create_backup(tx: Transaction, call: Call[Any]) -> ResponseBody:
    """Back up a volume or a snapshot."""
    params: NewBackup = body_of(call)
    if params.container not in (None, "", CONTAINER):
        raise InvalidError(f"All backups of a project share the container {CONTAINER}.")
    if params.availability_zone not in (None, "", volumes.get(tx, params.volume_id)["zone"]):
        raise InvalidError("A backup is created in its volume's zone; all zones can restore it.")
    row = backups.create(
        tx,
        params.volume_id,
        params.snapshot_id or "",
        is_forced=bool(params.force),
        is_incremental=bool(params.incremental),
        **params.values(),
    )
    return {"backup": _brief(call, row)}


@transaction
def get_backup(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Show a backup, and with `with_rehearsal=true` its last rehearsal."""
    return {"backup": _show(tx, call, backups.get(tx, call.path["backup_id"]))}


@transaction
def update_backup(tx: Transaction, call: Call[Any]) -> ResponseBody:
    """Change the name, description or metadata of a backup."""
    backup_id = backups.get(tx, call.path["backup_id"])["id"]
    tx.change(_TABLE, backup_id, **body_of(call).values())
    return {"backup": _brief(call, backups.get(tx, backup_id))}


@transaction
def delete_backup(tx: Transaction, call: Call[None]) -> None:
    """Delete a backup."""
    backups.delete(tx, call.path["backup_id"])


@transaction
def force_delete(tx: Transaction, call: Call[Any]) -> None:
    """Delete a backup in any status."""
    backups.delete(tx, call.path["backup_id"], is_forced=True)


@transaction
def reset_status(tx: Transaction, call: Call[Any]) -> None:
    """Reset the status of a backup."""
    reconcile.reset(tx, _TABLE, backups.get(tx, call.path["backup_id"]), body_of(call).status)


@transaction
def rehearse(tx: Transaction, call: Call[Any]) -> None:
    """Verify a backup by restoring it to a temporary disk and comparing hashes."""
    backups.rehearse(tx, call.path["backup_id"])


@charged()
def restore(tx: Transaction, call: Call[Any]) -> ResponseBody:
    """Restore a backup to a new or an existing volume."""
    backup, params = backups.get(tx, call.path["backup_id"]), body_of(call) or Restore()
    if params.volume_id:
        volume = disk_swap.restore(tx, params.volume_id, backup)
    else:
        call.require("volume:create_volume")
        name = params.name or f"restore_backup_{backup['id']}"
        volume = volumes.create(tx, volumes.NewVolume(backup_id=backup["id"], name=name))
    view = {"volume_id": volume["id"], "volume_name": volume["name"] or ""}
    return {"restore": {"backup_id": backup["id"], **view}}


@transaction
def export_record(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Export a backup's record, from which it can be imported after a loss of the database."""
    row = backups.get(tx, call.path["backup_id"])
    volumes.require("backup", row, "export", *volumes.COMPLETE)
    url = b64encode(_Record.model_validate(row).model_dump_json().encode()).decode()
    return {"backup-record": {"backup_service": SERVICE, "backup_url": url}}


@charged()
def import_record(tx: Transaction, call: Call[Any]) -> ResponseBody:
    """Import a backup from its exported record."""
    if body_of(call).backup_service != SERVICE:
        raise InvalidError(f"The only backup service is {SERVICE}.")
    try:
        record = _Record.model_validate_json(b64decode(body_of(call).backup_url))
    except ValueError as error:
        raise InvalidError("Invalid input received: Can't parse backup record.") from error
    return {"backup": _brief(call, backups.adopt(tx, record.model_dump(exclude={"version"})))}


_ONE = "backups/{backup_id}"
_RESTORE, _RECORD = enclosed("restore", Restore | None), enclosed("backup-record", BackupRecord)
ROUTES = (
    operation("GET backups", list_backups, "get_backup"),
    operation("GET backups/detail", list_backups, "get_backup"),
    operation("POST backups", create_backup, "create_backup", enclosed("backup", NewBackup), 202),
    operation("POST backups/import_record", import_record, "export_backup", _RECORD, 201),
    operation(f"GET {_ONE}", get_backup, "get_backup"),
    operation(f"PUT {_ONE}", update_backup, "update_backup", enclosed("backup", Changes), since=9),
    operation(f"DELETE {_ONE}", delete_backup, "delete_backup", status=202),
    operation(f"POST {_ONE}/restore", restore, "restore_backup", _RESTORE, 202),
    operation(f"GET {_ONE}/export_record", export_record, "export_backup"),
    action(_ONE, "rehearse", rehearse, "restore_backup", Nothing),
    action(_ONE, "os-force_delete", force_delete, "force_delete", Nothing),
    action(_ONE, "os-reset_status", reset_status, "reset_status", BackupStatus),
)
