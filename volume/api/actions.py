"""The actions of a volume. Those for attaching are in `connections`, for images in `images`."""

from __future__ import annotations

from typing import Any, Literal

from starlette.responses import Response

from atoll.failures import InvalidError
from atoll.web import Call
from volume import model
from volume.api.bodies import Closed, Id, Name, Nothing, OptionalText, Size
from volume.api.calls import action, body_of, caller_of, charged, payer, transaction
from volume.api.volumes import ONE
from volume.errors import StateError
from volume.facade import Volumes
from volume.service import attachments, disk_swap, live_migration, reconcile, volumes
from volume.service.transaction import Transaction


class NewSize(Closed):
    """The body of `os-extend`."""

    new_size: Size


class ExtensionResult(Closed):
    """The body of `os-extend_volume_completion`."""

    error: bool = False


class Reimage(Closed):
    """The body of `os-reimage`."""

    image_id: Id
    reimage_reserved: bool = False


class Bootable(Closed):
    """The body of `os-set_bootable`."""

    bootable: bool


class ReadOnly(Closed):
    """The body of `os-update_readonly_flag`."""

    readonly: bool


class Revert(Closed):
    """The body of `revert`."""

    snapshot_id: Id


class Retype(Closed):
    """The body of `os-retype`."""

    new_type: Name
    migration_policy: Literal["never", "on-demand"] | None = None


class Migration(Closed):
    """The destination of a migration. The host always copies the volume, which is locked."""

    host: OptionalText = None
    cluster: OptionalText = None
    force_host_copy: bool = False
    lock_volume: bool = False


_Stable = Literal["available", "in-use", "error", "error_deleting", "maintenance"]
_Transitional = Literal["creating", "deleting", "attaching", "detaching", "reserved"]


class VolumeStatus(Closed):
    """The statuses that an administrator sets."""

    status: Literal[_Stable, _Transitional] | None = None
    attach_status: Literal["attached", "detached"] | None = None
    migration_status: Literal["none", "error", "success"] | None = None


@charged(model.volumes, "volume_id")
def extend(tx: Transaction, call: Call[Any]) -> None:
    """Extend a volume; from microversion 3.42 also one that is in use."""
    volumes.extend(
        tx, call.path["volume_id"], body_of(call).new_size, may_be_used=call.at_least(42)
    )


@transaction
def complete_extension(tx: Transaction, call: Call[Any]) -> None:
    """Answer 400, as no extension waits for the compute service: back ends extend in place."""
    volume_id = volumes.get(tx, call.path["volume_id"])["id"]
    raise StateError("volume", f"Volume {volume_id} is not being extended by the compute service.")


async def reimage(state: Volumes, call: Call[Any]) -> None:
    """Replace the content of a volume with an image."""
    params: Reimage = body_of(call)
    caller, volume_id = caller_of(call), call.path["volume_id"]
    await state.read(caller, volumes.get, volume_id)
    call.require("image:get_image")
    image = await state.images.get(caller.project_id, params.image_id)
    if snapshot_id := image.root_snapshot_id():
        raise InvalidError(f"Image {image.id} has no data; it refers to snapshot {snapshot_id}.")
    states = ("reserved",) if params.reimage_reserved else ()
    await state.write(caller, disk_swap.reimage, volume_id, image, *states)


@transaction
def set_bootable(tx: Transaction, call: Call[Any]) -> Response:
    """Set whether a volume is bootable."""
    volume = volumes.get(tx, call.path["volume_id"])
    tx.change(model.volumes, volume["id"], is_bootable=body_of(call).bootable)
    return Response()


@transaction
def set_read_only(tx: Transaction, call: Call[Any]) -> None:
    """Set whether a volume is read-only."""
    volume = volumes.get(tx, call.path["volume_id"])
    volumes.require("volume", volume, "update readonly flag", "available")
    tx.change(model.volumes, volume["id"], is_read_only=body_of(call).readonly)


@transaction
def revert(tx: Transaction, call: Call[Any]) -> None:
    """Revert a volume to its latest snapshot."""
    disk_swap.revert(tx, call.path["volume_id"], body_of(call).snapshot_id)


async def retype(state: Volumes, call: Call[Any]) -> None:
    """Change the type of a volume."""
    params: Retype = body_of(call)
    caller = await payer(state, call, model.volumes, "volume_id")
    arguments = call.path["volume_id"], params.new_type
    may_migrate = params.migration_policy == "on-demand"
    if migration := await state.write(
        caller, disk_swap.retype, *arguments, may_migrate=may_migrate
    ):
        await state.start_swap(caller, migration)


async def migrate(state: Volumes, call: Call[Any]) -> None:
    """Migrate a volume to another back end."""
    params: Migration = body_of(call)
    caller, destination = caller_of(call), params.host or params.cluster or ""
    if bool(params.host) == bool(params.cluster):
        raise InvalidError("One and only one of cluster and host must be set.")
    if migration := await state.write(
        caller, disk_swap.migrate, call.path["volume_id"], destination
    ):
        await state.start_swap(caller, migration)


@transaction
def reset_status(tx: Transaction, call: Call[Any]) -> None:
    """Reset the status of a volume."""
    params: VolumeStatus = body_of(call)
    volume = volumes.get(tx, call.path["volume_id"])
    live_migration.check_not_running(tx, volume["id"])
    attached = attachments.of_volumes(tx, volume["id"])
    if not params.model_dump(exclude_none=True):
        raise InvalidError("Must specify 'status', 'attach_status' or 'migration_status'.")
    if params.attach_status == "attached" and not attached:
        raise StateError("volume", "The volume has no attachment.")
    if params.attach_status == "detached":
        for attachment in attached:
            attachments.detach(tx, attachment["id"], is_owner=True)
    if params.status:
        reconcile.reset(tx, model.volumes, volume, params.status)
    if state := params.migration_status:
        tx.change(model.volumes, volume["id"], migration_status="" if state == "none" else state)


@transaction
def force_delete(tx: Transaction, call: Call[Any]) -> None:
    """Delete a volume in any status, even if it is attached."""
    volumes.delete(tx, call.path["volume_id"], is_forced=True)


ROUTES = (
    action(ONE, "os-extend", extend, "extend_volume", NewSize),
    action(
        ONE,
        "os-extend_volume_completion",
        complete_extension,
        "complete_extension",
        ExtensionResult,
        since=71,
    ),
    action(ONE, "os-reimage", reimage, "reimage_volume", Reimage, since=68),
    action(ONE, "os-set_bootable", set_bootable, "update_volume", Bootable, 200),
    action(ONE, "os-update_readonly_flag", set_read_only, "update_volume", ReadOnly),
    action(ONE, "revert", revert, "revert_volume", Revert, since=40),
    action(ONE, "os-retype", retype, "retype_volume", Retype),
    action(ONE, "os-migrate_volume", migrate, "migrate_volume", Migration),
    action(ONE, "os-reset_status", reset_status, "reset_status", VolumeStatus),
    action(ONE, "os-force_delete", force_delete, "force_delete", Nothing),
)
