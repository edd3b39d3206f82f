"""The old way to attach a volume: reserve, initialize the connection, attach, and back."""

from __future__ import annotations

from typing import Any, Literal

from atoll.failures import InvalidError
from atoll.json_types import Json
from atoll.web import Call, ResponseBody
from volume.api.attachments import Connection, connect, connection_info
from volume.api.bodies import Nothing, Open, OptionalId, OptionalText
from volume.api.calls import action, told, transaction
from volume.api.volumes import ONE
from volume.errors import StateError
from volume.facade import Volumes
from volume.service import attachments, volumes
from volume.service.transaction import Transaction


class Attach(Open):
    """That a volume was attached."""

    instance_uuid: OptionalId = None
    host_name: OptionalText = None
    mountpoint: OptionalText = None
    mode: Literal["rw", "ro"] | None = None


class Detach(Open):
    """That a volume was detached."""

    attachment_id: OptionalId = None


@transaction
def reserve(tx: Transaction, call: Call[Any]) -> None:
    """Keep a volume for a server that is about to have it."""
    attachments.reserve(tx, call.path["volume_id"])


@transaction
def unreserve(tx: Transaction, call: Call[Any]) -> None:
    """Let others have a volume that was reserved."""
    attachments.unreserve(tx, call.path["volume_id"])


async def initialize(state: Volumes, call: Call[Any]) -> ResponseBody:
    """Serve a volume to a host, and tell how it is reached."""

    def find(tx: Transaction) -> Json:
        attachments.unreserve(tx, call.path["volume_id"])
        served = _connected(tx, call)
        return served[0] if served else attachments.create(tx, call.path["volume_id"])

    return {"connection_info": connection_info(await connect(state, call, find))}


@transaction
def attach(tx: Transaction, call: Call[Any]) -> None:
    """Take note that a volume was attached."""
    asked: Attach = told(call)
    if not (asked.instance_uuid or asked.host_name):
        raise InvalidError("Invalid request to attach volume: name an instance or a host.")
    attachments.record(
        tx,
        call.path["volume_id"],
        server_id=asked.instance_uuid or "",
        host=asked.host_name or "",
        device=asked.mountpoint or "",
        mode=asked.mode,
    )


@transaction
def begin_detaching(tx: Transaction, call: Call[Any]) -> None:
    """Mark a volume as being detached."""
    attachments.begin_detaching(tx, call.path["volume_id"])


@transaction
def roll_detaching(tx: Transaction, call: Call[Any]) -> None:
    """Take back that a volume is being detached."""
    attachments.roll_detaching(tx, call.path["volume_id"])


@transaction
def terminate(tx: Transaction, call: Call[Any]) -> None:
    """Serve a volume to a host no longer."""
    for one in _connected(tx, call):
        attachments.detach(tx, one["id"])


@transaction
def detach(tx: Transaction, call: Call[Any]) -> None:
    """Take note that a volume was detached."""
    if len(ids := _named(tx, call)) > 1:
        raise StateError("volume", "It has more than one attachment; name the attachment_id.")
    for id_ in ids:
        attachments.detach(tx, id_)


@transaction
def force_detach(tx: Transaction, call: Call[Any]) -> None:
    """Take a volume from whoever has it, but for a server of this cloud."""
    for id_ in _named(tx, call):
        attachments.detach(tx, id_)


def _held(tx: Transaction, call: Call[Any]) -> list[Json]:
    return attachments.of_volumes(tx, volumes.get(tx, call.path["volume_id"])["id"])


def _connected(tx: Transaction, call: Call[Any]) -> list[Json]:
    """Return the attachments that are served to the request's host, or to any if it names none."""
    host = told(call).connector and told(call).connector.host
    return [one for one in _held(tx, call) if one["is_served"] and host in (None, one["host"])]


def _named(tx: Transaction, call: Call[Any]) -> list[str]:
    """Return the attachment that a request names, or all. Its connection may have ended it."""
    ids, wanted = [one["id"] for one in _held(tx, call)], told(call).attachment_id
    if ids and wanted and wanted not in ids:
        raise StateError("volume", f"It has no attachment {wanted}.")
    return [id_ for id_ in ids if wanted in (None, id_)]


_MAY = "attach_volume"
ROUTES = (
    action(ONE, "os-reserve", reserve, _MAY, Nothing),
    action(ONE, "os-unreserve", unreserve, _MAY, Nothing),
    action(ONE, "os-initialize_connection", initialize, _MAY, Connection, 200),
    action(ONE, "os-attach", attach, _MAY, Attach),
    action(ONE, "os-begin_detaching", begin_detaching, _MAY, Nothing),
    action(ONE, "os-roll_detaching", roll_detaching, _MAY, Nothing),
    action(ONE, "os-terminate_connection", terminate, _MAY, Connection),
    action(ONE, "os-detach", detach, _MAY, Detach),
    action(ONE, "os-force_detach", force_detach, "force_detach", Detach),
)
