"""The legacy actions for attaching a volume: reserve, initialize the connection, and attach."""

from __future__ import annotations

from typing import Any, Literal

from atoll.failures import InvalidError
from atoll.web import Call, ResponseBody
from volume.api.attachments import Connection, connect, connection_info
from volume.api.bodies import Nothing, Open, OptionalId, OptionalText
from volume.api.calls import action, body_of, transaction
from volume.api.volumes import ONE
from volume.errors import StateError
from volume.facade import Volumes
from volume.model import AttachmentRow
from volume.service import attachments, volumes
from volume.service.transaction import Transaction


class Attach(Open):
    """The body of `os-attach`."""

    instance_uuid: OptionalId = None
    host_name: OptionalText = None
    mountpoint: OptionalText = None
    mode: Literal["rw", "ro"] | None = None


class Detach(Open):
    """The body of `os-detach`."""

    attachment_id: OptionalId = None


@transaction
def reserve(tx: Transaction, call: Call[Any]) -> None:
    """Reserve a volume for attaching."""
    attachments.reserve(tx, call.path["volume_id"])


@transaction
def unreserve(tx: Transaction, call: Call[Any]) -> None:
    """Release a reserved volume."""
    attachments.unreserve(tx, call.path["volume_id"])


async def initialize(state: Volumes, call: Call[Any]) -> ResponseBody:
    """Export a volume to a host, and return the connection info."""

    def find(tx: Transaction) -> AttachmentRow:
        attachments.unreserve(tx, call.path["volume_id"])
        served = _connected(tx, call)
        return served[0] if served else attachments.create(tx, call.path["volume_id"])

    return {"connection_info": connection_info(await connect(state, call, find))}


@transaction
def attach(tx: Transaction, call: Call[Any]) -> None:
    """Mark a volume as attached."""
    params: Attach = body_of(call)
    if not (params.instance_uuid or params.host_name):
        raise InvalidError("Invalid request to attach volume: name an instance or a host.")
    attachments.record(
        tx,
        call.path["volume_id"],
        server_id=params.instance_uuid or "",
        host=params.host_name or "",
        device=params.mountpoint or "",
        mode=params.mode,
    )


@transaction
def begin_detaching(tx: Transaction, call: Call[Any]) -> None:
    """Mark a volume as being detached."""
    attachments.begin_detaching(tx, call.path["volume_id"])


@transaction
def roll_detaching(tx: Transaction, call: Call[Any]) -> None:
    """Roll back `os-begin_detaching`."""
    attachments.roll_detaching(tx, call.path["volume_id"])


@transaction
def terminate(tx: Transaction, call: Call[Any]) -> None:
    """Close a volume's export to a host."""
    for attachment in _connected(tx, call):
        attachments.detach(tx, attachment["id"])


@transaction
def detach(tx: Transaction, call: Call[Any]) -> None:
    """Mark a volume as detached."""
    if len(ids := _named(tx, call)) > 1:
        raise StateError(
            "volume", "The volume has more than one attachment; name the attachment_id."
        )
    for id_ in ids:
        attachments.detach(tx, id_)


@transaction
def force_detach(tx: Transaction, call: Call[Any]) -> None:
    """Detach a volume by force, unless the compute service attached it."""
    for id_ in _named(tx, call):
        attachments.detach(tx, id_)


def _attachments(tx: Transaction, call: Call[Any]) -> list[AttachmentRow]:
    return attachments.of_volumes(tx, volumes.get(tx, call.path["volume_id"])["id"])


def _connected(tx: Transaction, call: Call[Any]) -> list[AttachmentRow]:
    """Return the attachments that are exported to the connector's host, or to any host."""
    host = body_of(call).connector and body_of(call).connector.host
    return [
        one for one in _attachments(tx, call) if one["is_served"] and host in (None, one["host"])
    ]


def _named(tx: Transaction, call: Call[Any]) -> list[str]:
    """Return the id of the attachment that the request names, or else those of all the volume's."""
    ids, requested = [one["id"] for one in _attachments(tx, call)], body_of(call).attachment_id
    if ids and requested and requested not in ids:
        raise StateError("volume", f"The volume has no attachment {requested}.")
    return [id_ for id_ in ids if requested in (None, id_)]


_PERMISSION = "attach_volume"
ROUTES = (
    action(ONE, "os-reserve", reserve, _PERMISSION, Nothing),
    action(ONE, "os-unreserve", unreserve, _PERMISSION, Nothing),
    action(ONE, "os-initialize_connection", initialize, _PERMISSION, Connection, 200),
    action(ONE, "os-attach", attach, _PERMISSION, Attach),
    action(ONE, "os-begin_detaching", begin_detaching, _PERMISSION, Nothing),
    action(ONE, "os-roll_detaching", roll_detaching, _PERMISSION, Nothing),
    action(ONE, "os-terminate_connection", terminate, _PERMISSION, Connection),
    action(ONE, "os-detach", detach, _PERMISSION, Detach),
    action(ONE, "os-force_detach", force_detach, "force_detach", Detach),
)
