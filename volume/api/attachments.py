"""The attachments API (microversion 3.27): create, connect, complete and delete.

The `driver_volume_type` is "nbd", and `uri` names an export on a Unix socket of the connector's
host.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Literal

from sqlalchemy import select

from atoll.failures import ConflictError, Failure, InvalidError
from atoll.json_types import Json
from atoll.sql.transaction import SYSTEM
from atoll.web import Call, ResponseBody, enclosed
from volume import model
from volume.api.bodies import Closed, Id, Nothing, Open, OptionalId, OptionalText
from volume.api.calls import (
    action,
    body_of,
    caller_of,
    needs,
    operation,
    pick,
    sees_all,
    transaction,
)
from volume.api.listing import Lister, is_detailed
from volume.facade import Volumes
from volume.model import AttachmentRow
from volume.service import attachments
from volume.service.transaction import Transaction

_TABLE = model.attachments
LISTER = Lister(
    "attachments",
    _TABLE,
    ("volume_id", "status", "instance_id", "attach_status"),
    also=("project_id",),
    newest="attached_at",
    admin_filters=("attached_host", "attach_mode", "mountpoint"),
)
CONNECT_DEADLINE_S = attachments.CLOUD_MS_MAX / 1000 - 1


class Connector(Open):
    """The client that connects. Only `host` is required."""

    host: OptionalText = None
    mountpoint: OptionalText = None


class Connection(Closed):
    """The body of an attachment update."""

    connector: Connector | None = None


class NewAttachment(Connection):
    """A new attachment. Without a connector, it only reserves the volume."""

    volume_uuid: Id
    instance_uuid: OptionalId = None
    mode: Literal["rw", "ro"] | None = None


async def connect(
    state: Volumes, call: Call[Any], find: Callable[[Transaction], AttachmentRow]
) -> AttachmentRow:
    """Export a volume to the request's connector, and return the attachment.

    Args:
        find: returns or creates the attachment, in the transaction that requests the export.

    Raises:
        InvalidError: the connector names no host, or one that cannot export the volume.
        UnavailableError: the export failed; the attachment is then deleted.
    """
    caller, connector = caller_of(call), body_of(call).connector or Connector()

    def serve(tx: Transaction) -> str:
        id_: str = _own(find(tx))["id"]
        if not connector.host:
            raise InvalidError("Invalid input received: Connector must have a host.")
        attachments.serve(tx, id_, connector.host, connector.mountpoint or "")
        return id_

    attachment_id = await state.write(caller, serve)
    try:
        await state.served(attachment_id, CONNECT_DEADLINE_S)
    except Failure:
        await state.detach(attachment_id)
        raise
    await state.write(caller, attachments.await_client, attachment_id)
    return await state.read(caller, attachments.get, attachment_id)


def connection_info(row: AttachmentRow) -> Json:
    """Return an attachment's connection info. It is secret if the compute service attached."""
    if not row["uri"] or row["is_guarded"]:
        return {}
    data = {"uri": row["uri"], "access_mode": row["mode"], "encrypted": False}
    return {"driver_volume_type": "nbd", "attachment_id": row["id"], "data": data}


def _own(row: AttachmentRow) -> AttachmentRow:
    if row["is_guarded"]:
        raise ConflictError(f"Attachment {row['id']} can be changed only by the Compute API.")
    return row


def _brief(row: AttachmentRow) -> Json:
    view = pick(row, "id", "volume_id", "status")
    return view | {"instance": row["server_id"] or None}


def _show(row: AttachmentRow) -> Json:
    return _brief(row) | {
        "attached_at": row["attached_at"] or None,
        "detached_at": None,
        "attach_mode": row["mode"],
        "connection_info": connection_info(row),
    }


@transaction
def list_attachments(tx: Transaction, call: Call[None]) -> ResponseBody:
    """List attachments."""
    visible = select(model.volumes.c.id).where(~model.volumes.c.is_hidden)
    requested = call.query.get("project_id")
    if project_id := requested if sees_all(tx, call) else tx.caller.project_id:
        visible = visible.where(model.volumes.c.project_id == project_id)
    show = _show if is_detailed(call) else _brief
    return LISTER.answer(tx, call, show, _TABLE.c.volume_id.in_(visible))


async def create_attachment(state: Volumes, call: Call[Any]) -> ResponseBody:
    """Create an attachment. Without a connector, it only reserves the volume."""
    params: NewAttachment = body_of(call)

    def create(tx: Transaction) -> AttachmentRow:
        needs(call, 54, mode=params.mode)
        server_id = params.instance_uuid or ""
        return attachments.create(
            tx, params.volume_uuid, server_id=server_id, mode=params.mode, is_beside=True
        )

    if params.connector and params.connector.model_fields_set:
        return await _connect(state, call, create)
    return {"attachment": _show(await state.write(caller_of(call), create))}


async def update_attachment(state: Volumes, call: Call[Any]) -> ResponseBody:
    """Connect a host to a reserved volume."""
    id_ = call.path["attachment_id"]
    return await _connect(state, call, lambda tx: attachments.get(tx, id_))


async def _connect(
    state: Volumes, call: Call[Any], find: Callable[[Transaction], AttachmentRow]
) -> ResponseBody:
    row = await connect(state, call, find)
    if not call.at_least(44):  # older clients cannot send os-complete
        await state.complete(row["id"])
        row = await state.read(SYSTEM, attachments.get, row["id"])
    return {"attachment": _show(row)}


@transaction
def get_attachment(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Show an attachment."""
    return {"attachment": _show(attachments.get(tx, call.path["attachment_id"]))}


@transaction
def complete_attachment(tx: Transaction, call: Call[Any]) -> None:
    """Mark an attachment as complete."""
    attachments.complete(tx, _own(attachments.get(tx, call.path["attachment_id"]))["id"])


@transaction
def delete_attachment(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Detach a volume."""
    attachment = attachments.get(tx, call.path["attachment_id"])
    attachments.detach(tx, attachment["id"])
    return {
        "attachments": [_brief(row) for row in attachments.of_volumes(tx, attachment["volume_id"])]
    }


_ONE, _PERMISSION = "attachments/{attachment_id}", "attach_volume"
_NEW, _CHANGES = enclosed("attachment", NewAttachment), enclosed("attachment", Connection)
ROUTES = (
    operation("GET attachments", list_attachments, "get_volume", since=27),
    operation("GET attachments/detail", list_attachments, "get_volume", since=27),
    operation("POST attachments", create_attachment, _PERMISSION, _NEW, since=27),
    operation(f"GET {_ONE}", get_attachment, "get_volume", since=27),
    operation(f"PUT {_ONE}", update_attachment, _PERMISSION, _CHANGES, since=27),
    operation(f"DELETE {_ONE}", delete_attachment, _PERMISSION, since=27),
    action(_ONE, "os-complete", complete_attachment, _PERMISSION, Nothing, 204, since=44),
)
