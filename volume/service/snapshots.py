"""Snapshots: each is a disk of its own, a clone of the volume as it was."""

from __future__ import annotations

from collections.abc import Mapping

from sqlalchemy import select

from atoll.json_types import Json
from volume.errors import StateError
from volume.model import snapshots
from volume.protocol import GIB, Clone
from volume.service import backends, tasks, usage, volumes
from volume.service.tasks import Purpose
from volume.service.transaction import Transaction

KIND = "Snapshot"


def get(tx: Transaction, snapshot_id: str) -> Json:
    """Return a snapshot that the caller sees.

    Raises:
        MissingError: there is none.
    """
    return tx.get(snapshots, snapshot_id, KIND)


def of_project(tx: Transaction) -> list[Json]:
    """Return the snapshots of the caller's project."""
    mine = select(snapshots).where(snapshots.c.project_id == tx.caller.project_id)
    return tx.rows(mine.order_by(snapshots.c.created_at, snapshots.c.id))


def create(
    tx: Transaction,
    volume_id: str,
    name: str | None = None,
    description: str | None = None,
    metadata: Mapping[str, str] | None = None,
    *,
    is_forced: bool = False,
    snapshot_id: str = "",
    frozen_id: str = "",
) -> Json:
    """Begin to make a snapshot of a volume.

    Args:
        tx: the transaction.
        name: for people.
        description: for people.
        metadata: for people and programs.
        is_forced: whether the volume may be in use.
        snapshot_id: that it is to have; empty for any.
        frozen_id: a disk that stands in for the volume's.

    Raises:
        MissingError: there is no such volume.
        StateError: it is in use, or not made yet.
        TooLargeError: the project may have no more.
        NoHostError: its back end has no room.
    """
    states = ("available", "in-use") if is_forced else ("available",)
    volume = volumes.require("volume", volumes.get(tx, volume_id), "take a snapshot", *states)
    size_gib, host = volume["size_gib"], backends.worker(tx, volume["host"])
    usage.check(tx, volume["type_id"], snapshots=1, gigabytes=size_gib)
    backends.check_clone(tx, host, size_gib)
    id_ = snapshot_id or tx.new_id()
    clone = Clone(disk_id=id_, size_bytes=size_gib * GIB, source_id=frozen_id or volume["disk_id"])
    tasks.give(tx, host, clone, id_, Purpose.SNAPSHOT)
    return tx.create(
        snapshots,
        id=id_,
        project_id=volume["project_id"],
        name=name,
        description=description,
        status="creating",
        size_gib=size_gib,
        metadata=dict(metadata or {}),
        volume_id=volume_id,
        disk_id=id_,
        host=host,
    )


def delete(
    tx: Transaction, snapshot_id: str, *, is_forced: bool = False, keeps_disk: bool = False
) -> None:
    """Delete a snapshot; volumes that were made of it stay.

    Raises:
        MissingError: there is none.
        InvalidError: it is not made yet, is part of a group's, or its back end is frozen.
    """
    snapshot = get(tx, snapshot_id)
    if not is_forced:
        if snapshot["status"] not in ("available", "error") or snapshot["group_snapshot_id"]:
            raise StateError(
                "snapshot",
                "Snapshot status must be available or error and must not be part of a group.",
            )
        backends.check_thawed(tx, snapshot["host"])
    if not keeps_disk:
        tasks.end_disk(tx, snapshot)
    tx.remove(snapshots, snapshot_id)
