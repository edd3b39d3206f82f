"""Keeps a restore of older tables from deleting a disk, or from offering one that is gone.

A volume or snapshot that both versions know keeps its newest disk, status, owner and attachments.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress

import trio
from sqlalchemy import Table, select

from atoll.json_types import Json
from atoll.restoration import Difference, Fate, Merge, Restoration, differences
from storage.volume.client import VolumeClient
from storage.volume.errors import DamagedError, FailedError, UnreachableError
from storage.volume.model import CINDER_POOL
from volume import model
from volume.protocol import Delete
from volume.service import messages, tasks
from volume.service.live_migration import TARGET
from volume.service.transaction import Transaction

LISTING_DEADLINE_S = 30.0
_STATE = ("status", "deadline_ms", "size_gib", "project_id", "user_id")
_OF_DISK = (*_STATE, "disk_id", "host")
_COLUMNS: Mapping[Table, Sequence[str]] = {
    model.volumes: (*_OF_DISK, "migration_status", "is_bootable", "image_metadata", "is_read_only"),
    model.snapshots: (*_OF_DISK, "progress"),
    model.backups: (*_STATE, "object_count", "problem", "rehearsal"),
}
_KINDS: Mapping[Table, tuple[str, str]] = {
    model.volumes: ("volume", "VOLUME"),
    model.snapshots: ("volume snapshot", "VOLUME_SNAPSHOT"),
    model.backups: ("volume backup", "VOLUME_BACKUP"),
}
_FOLLOW_HOSTS: Sequence[Table] = (
    model.tasks,
    model.bases,
    model.uploads,
    model.hosts,
    model.transfers,
)
_REASON = "restore database: It was deleted after the time to which the database was restored."
_DELETED = "It was deleted since, and is now in error. Delete it: openstack KIND delete {id}"
_CREATED = (
    "It was created since, and its data is intact. To use or delete it, adopt it as a volume: "
    "openstack volume create --host {host} --remote-source source-name={disk_id} NAME"
)
_USED = (
    "It is attached to a server that was created since. Once that guest is destroyed, detach it: "
    "openstack volume set --state available --detached {id}"
)
_BACKUP = "It was created since. Its data stays in the store; only a later copy brings it back."


async def after_restore(restoration: Restoration) -> Sequence[Difference]:
    """Make the restored volumes, snapshots and backups match their data."""
    return await restoration.merge(_merge, restoration, await stored_disks(restoration))


async def stored_disks(restoration: Restoration) -> set[str]:
    """Return the disks in the block store; none if it does not respond.

    The newest tables list all disks, except those that an earlier restore dropped.
    """
    client = VolumeClient(restoration.world.network, restoration.data, CINDER_POOL)
    with (
        trio.move_on_after(LISTING_DEADLINE_S),
        suppress(DamagedError, FailedError, UnreachableError),
    ):
        return {volume.name for volume in await client.volumes()}
    return set()


def _merge(merge: Merge, restoration: Restoration, stored: set[str]) -> list[Difference]:
    tx, in_use = merge.transaction(Transaction, client_deadline_ms=0), restoration.in_use
    _drop_ended_targets(merge, tx)
    _keep_used(merge, tx, in_use)
    for table in _FOLLOW_HOSTS:
        merge.keep_rows(table)
    _keep_encryption(merge, tx)
    queued = (row["task"] for row in tasks.queued(tx))
    intact = stored - {task.disk_id for task in queued if isinstance(task, Delete)}
    dropped = {row["id"] for row in merge.deleted(model.volumes) if row["disk_id"] in intact}
    merge.keep_rows(model.attachments, lambda row: row["volume_id"] not in dropped)
    report = []
    for table, (kind, _) in _KINDS.items():
        merge.keep_columns(table, *_COLUMNS[table])
        gone = _mark_gone(tx, table, merge.deleted(table), intact)
        report += differences(kind, gone, Fate.TABLES, _DELETED.replace("KIND", kind))
    guarded = tx.where(model.attachments, is_guarded=True)
    stranded = (row["volume_id"] for row in guarded if row["server_id"] not in in_use)
    report += differences("volume", tx.by_id(model.volumes, stranded).values(), Fate.CHANGED, _USED)
    return report + _created(merge, tx)


def _drop_ended_targets(merge: Merge, tx: Transaction) -> None:
    """Forget the migrations that have ended since. A target's disk may be its volume's by now."""
    for volume in merge.deleted(model.volumes):
        if volume["migration_status"] == TARGET:
            tx.remove(model.volumes, volume["id"])


def _keep_used(merge: Merge, tx: Transaction, in_use: Collection[str]) -> None:
    """Insert the newer volumes that guests use; nobody could close their exports otherwise."""
    attached = {row["volume_id"] for row in merge.newest_rows(model.attachments).values()}
    for volume in merge.created(model.volumes):
        is_used = volume["id"] in in_use or volume["migration_status"] == TARGET
        if is_used or volume["id"] in attached:
            columns = {
                "type_id": _keep_type(merge, tx, volume["type_id"]),
                "group_id": "",
                "is_hidden": volume["is_hidden"] and is_used,
            }
            tx.insert(model.volumes, **volume | columns)


def _keep_encryption(merge: Merge, tx: Transaction) -> None:
    """Match types to the newest disks. With a plain type, an encrypted one gets plain backups."""
    merge.keep_columns(model.types, "encryption")
    rows = *merge.newest_rows(model.types).values(), *merge.restored_rows(model.types).values()
    encrypted = {row["id"] for row in rows if row["encryption"]}
    restored = merge.restored_rows(model.volumes)
    for key, volume in merge.newest_rows(model.volumes).items():
        type_id = volume["type_id"]
        if key in restored and (type_id in encrypted) != (restored[key]["type_id"] in encrypted):
            tx.change(model.volumes, volume["id"], type_id=_keep_type(merge, tx, type_id))
    for row in tasks.queued(tx):  # retypes that have not finished
        _keep_type(merge, tx, row["changes"].get("type_id"))


def _keep_type(merge: Merge, tx: Transaction, type_id: str | None) -> str | None:
    """Insert a volume type if it is newer than the restored tables; return its id."""
    if type_id and not tx.find(model.types, type_id):
        row = merge.newest_rows(model.types)[(type_id,)]
        name = type_id if tx.where(model.types, name=row["name"]) else row["name"]
        qos_id = row["qos_id"] if tx.find(model.qos_specs, row["qos_id"]) else ""
        tx.insert(model.types, **row | {"name": name, "qos_id": qos_id})
    return type_id


def _mark_gone(
    tx: Transaction, table: Table, rows: Sequence[Json], intact: Collection[str]
) -> list[Json]:
    """Set the rows whose data is gone to `error`, and return them."""
    gone = [row for row in rows if row.get("disk_id") not in intact]
    no_disk = {"problem": _REASON} if table is model.backups else {"disk_id": "", "host": ""}
    for row in gone:
        if row.get("is_hidden") and not tx.count(model.snapshots, volume_id=row["id"]):
            tx.remove(table, row["id"])  # a deleted server's own disk, which nobody could delete
        else:
            tx.change(table, row["id"], status="error", deadline_ms=0, **no_disk)
            messages.record(tx, _KINDS[table][1], row["id"], row["project_id"], _REASON)
    return [row for row in gone if not row.get("is_hidden")]


def _created(merge: Merge, tx: Transaction) -> list[Difference]:
    tables = (model.volumes, model.snapshots)
    owned = {disk_id for table in tables for disk_id in tx.column(select(table.c.disk_id))}
    report = differences("volume backup", merge.created(model.backups), Fate.STORE, _BACKUP)
    for table in tables:
        for row in merge.created(table):
            if row["disk_id"] and row["disk_id"] not in owned:
                fate = Fate.STORE if row["host"].endswith("@store") else Fate.HOSTS
                report += differences(_KINDS[table][0], [row], fate, _CREATED)
    return report
