"""Attachments as things of their own: reserved, connected, completed, deleted.

`driver_volume_type` is "nbd": `uri` is an export on a Unix socket of the connector's host.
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
from volume.api.calls import action, caller_of, needs, operation, sees_all, told, transaction
from volume.api.listing import Lister, is_detailed
from volume.facade import Volumes
from volume.service import attachments
from volume.service.transaction import Transaction

_TABLE = model.attachments
LISTER = Lister(
    "attachments", _TABLE, ("volume_id", "status", "instance_id"), ("project_id",), "attached_at"
)
CONNECT_DEADLINE_S = attachments.CLOUD_MS_MAX / 1000 - 1


class Connector(Open):
    """Who connects: at least the host."""

    host: OptionalText = None
    mountpoint: OptionalText = None


class Connection(Closed):
    """A request to be connected."""

    connector: Connector | None = None


class NewAttachment(Connection):
    """A new attachment; without a connector it is reserved."""

    volume_uuid: Id
    instance_uuid: OptionalId = None
    mode: Literal["rw", "ro"] | None = None


async def connect(state: Volumes, call: Call[Any], find: Callable[[Transaction], Json]) -> Json:
    """Serve a volume to the connector of a request, and return the attachment.

    Args:
        state: the service.
        call: the request.
        find: returns or creates the attachment, in the transaction that has it served.

    Raises:
        InvalidError: the connector names no host, or one that cannot have the volume.
        UnavailableError: the volume cannot be served; nobody has it then.
    """
    caller, connector = caller_of(call), told(call).connector or Connector()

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


def connection_info(row: Json) -> Json:
    """Return how a volume is reached. The export of a server of this cloud is its secret."""
    if not row["uri"] or row["is_guarded"]:
        return {}
    data = {"uri": row["uri"], "access_mode": row["mode"], "encrypted": False}
    return {"driver_volume_type": "nbd", "attachment_id": row["id"], "data": data}


def _own(row: Json) -> Json:
    if row["is_guarded"]:
        raise ConflictError(f"Attachment {row['id']} can be changed only by the Compute API.")
    return row


def _brief(row: Json) -> Json:
    shown = {name: row[name] for name in ("id", "volume_id", "status")}
    return shown | {"instance": row["server_id"] or None}


def _show(row: Json) -> Json:
    return _brief(row) | {
        "attached_at": row["attached_at"] or None,
        "detached_at": None,
        "attach_mode": row["mode"],
        "connection_info": connection_info(row),
    }


@transaction
def list_attachments(tx: Transaction, call: Call[None]) -> ResponseBody:
    """List attachments."""
    seen = select(model.volumes.c.id).where(~model.volumes.c.is_hidden)
    asked = call.query.get("project_id")
    if project_id := asked if sees_all(tx, call) else tx.caller.project_id:
        seen = seen.where(model.volumes.c.project_id == project_id)
    show = _show if is_detailed(call) else _brief
    return LISTER.answer(tx, call, show, _TABLE.c.volume_id.in_(seen))


async def create_attachment(state: Volumes, call: Call[Any]) -> ResponseBody:
    """Attach a volume, or reserve it where no host is named yet."""
    asked: NewAttachment = told(call)

    def create(tx: Transaction) -> Json:
        needs(call, 54, mode=asked.mode)
        server_id = asked.instance_uuid or ""
        return attachments.create(
            tx, asked.volume_uuid, server_id=server_id, mode=asked.mode, is_beside=True
        )

    if asked.connector and asked.connector.model_fields_set:
        return await _connect(state, call, create)
    return {"attachment": _show(await state.write(caller_of(call), create))}


async def update_attachment(state: Volumes, call: Call[Any]) -> ResponseBody:
    """Connect a host to a volume that was reserved."""
    id_ = call.path["attachment_id"]
    return await _connect(state, call, lambda tx: attachments.get(tx, id_))


async def _connect(
    state: Volumes, call: Call[Any], find: Callable[[Transaction], Json]
) -> ResponseBody:
    row = await connect(state, call, find)
    if not call.at_least(44):  # such a client has no way to complete it
        await state.complete(row["id"])
        row = await state.read(SYSTEM, attachments.get, row["id"])
    return {"attachment": _show(row)}


@transaction
def get_attachment(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Show an attachment."""
    return {"attachment": _show(attachments.get(tx, call.path["attachment_id"]))}


@transaction
def complete_attachment(tx: Transaction, call: Call[Any]) -> None:
    """Take note that the server has the volume."""
    attachments.complete(tx, _own(attachments.get(tx, call.path["attachment_id"]))["id"])


@transaction
def delete_attachment(tx: Transaction, call: Call[None]) -> ResponseBody:
    """Detach a volume."""
    one = attachments.get(tx, call.path["attachment_id"])
    attachments.detach(tx, one["id"])
    return {"attachments": [_brief(row) for row in attachments.of_volumes(tx, one["volume_id"])]}


_ONE, _MAY = "attachments/{attachment_id}", "attach_volume"
_NEW, _CHANGES = enclosed("attachment", NewAttachment), enclosed("attachment", Connection)
ROUTES = (
    operation("GET attachments", list_attachments, "get_volume", since=27),
    operation("GET attachments/detail", list_attachments, "get_volume", since=27),
    operation("POST attachments", create_attachment, _MAY, _NEW, since=27),
    operation(f"GET {_ONE}", get_attachment, "get_volume", since=27),
    operation(f"PUT {_ONE}", update_attachment, _MAY, _CHANGES, since=27),
    operation(f"DELETE {_ONE}", delete_attachment, _MAY, since=27),
    action(_ONE, "os-complete", complete_attachment, _MAY, Nothing, 204, since=44),
)
