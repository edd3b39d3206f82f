"""What is done with a volume by its `action`, but for attaching it and for images."""

from __future__ import annotations

from typing import Any, Literal

from starlette.responses import Response

from atoll.failures import InvalidError
from atoll.web import Call
from volume import model
from volume.api.bodies import Closed, Id, Name, Nothing, OptionalText, Size
from volume.api.calls import action, charged, told, transaction
from volume.api.volumes import ONE
from volume.errors import StateError
from volume.service import attachments, disk_swap, reconcile, volumes
from volume.service.transaction import Transaction


class NewSize(Closed):
    """How large a volume is to be."""

    new_size: Size


class Bootable(Closed):
    """Whether servers can boot from a volume."""

    bootable: bool


class ReadOnly(Closed):
    """Whether servers can only read a volume."""

    readonly: bool


class Revert(Closed):
    """What a volume goes back to."""

    snapshot_id: Id


class Retype(Closed):
    """The type that a volume is to have."""

    new_type: Name
    migration_policy: Literal["never", "on-demand"] | None = None


class Migration(Closed):
    """Where a volume goes. It is always copied by its host, and locked meanwhile."""

    host: OptionalText = None
    cluster: OptionalText = None
    force_host_copy: bool = False
    lock_volume: bool = False


_Resting = Literal["available", "in-use", "error", "error_deleting", "maintenance"]
_Passing = Literal["creating", "deleting", "attaching", "detaching", "reserved"]


class VolumeStatus(Closed):
    """States that an administrator gives."""

    status: Literal[_Resting, _Passing] | None = None
    attach_status: Literal["attached", "detached"] | None = None
    migration_status: Literal["none", "error", "success"] | None = None


@charged(model.volumes, "volume_id")
def extend(tx: Transaction, call: Call[Any]) -> None:
    """Let a volume grow; from 3.42 on also one in use."""
    volumes.extend(tx, call.path["volume_id"], told(call).new_size, may_be_used=call.at_least(42))


@transaction
def set_bootable(tx: Transaction, call: Call[Any]) -> Response:
    """Say whether servers can boot from a volume."""
    volume = volumes.get(tx, call.path["volume_id"])
    tx.change(model.volumes, volume["id"], is_bootable=told(call).bootable)
    return Response()


@transaction
def set_read_only(tx: Transaction, call: Call[Any]) -> None:
    """Say whether servers can only read a volume."""
    volume = volumes.get(tx, call.path["volume_id"])
    volumes.require("volume", volume, "update readonly flag", "available")
    tx.change(model.volumes, volume["id"], is_read_only=told(call).readonly)


@transaction
def revert(tx: Transaction, call: Call[Any]) -> None:
    """Make a volume what its latest snapshot is."""
    disk_swap.revert(tx, call.path["volume_id"], told(call).snapshot_id)


@charged(model.volumes, "volume_id")
def retype(tx: Transaction, call: Call[Any]) -> None:
    """Give a volume another type."""
    may_migrate = told(call).migration_policy == "on-demand"
    disk_swap.retype(tx, call.path["volume_id"], told(call).new_type, may_migrate=may_migrate)


@transaction
def migrate(tx: Transaction, call: Call[Any]) -> None:
    """Move a volume to another back end."""
    asked: Migration = told(call)
    if bool(asked.host) == bool(asked.cluster):
        raise InvalidError("One and only one of cluster and host must be set.")
    disk_swap.migrate(tx, call.path["volume_id"], asked.host or asked.cluster or "")


@transaction
def reset_status(tx: Transaction, call: Call[Any]) -> None:
    """Set the state of a volume by hand."""
    asked: VolumeStatus = told(call)
    volume = volumes.get(tx, call.path["volume_id"])
    held = attachments.of_volumes(tx, volume["id"])
    if not asked.model_dump(exclude_none=True):
        raise InvalidError("Must specify 'status', 'attach_status' or 'migration_status'.")
    if asked.attach_status == "attached" and not held:
        raise StateError("volume", "It has no attachment.")
    if asked.attach_status == "detached":
        for one in held:
            attachments.detach(tx, one["id"], is_owner=True)
    if asked.status:
        reconcile.reset(tx, model.volumes, volume, asked.status)
    if state := asked.migration_status:
        tx.change(model.volumes, volume["id"], migration_status="" if state == "none" else state)


@transaction
def force_delete(tx: Transaction, call: Call[Any]) -> None:
    """Delete a volume whatever its state; who has it loses it."""
    volumes.delete(tx, call.path["volume_id"], is_forced=True)


ROUTES = (
    action(ONE, "os-extend", extend, "extend_volume", NewSize),
    action(ONE, "os-set_bootable", set_bootable, "update_volume", Bootable, 200),
    action(ONE, "os-update_readonly_flag", set_read_only, "update_volume", ReadOnly),
    action(ONE, "revert", revert, "revert_volume", Revert, since=40),
    action(ONE, "os-retype", retype, "retype_volume", Retype),
    action(ONE, "os-migrate_volume", migrate, "migrate_volume", Migration),
    action(ONE, "os-reset_status", reset_status, "reset_status", VolumeStatus),
    action(ONE, "os-force_delete", force_delete, "force_delete", Nothing),
)
