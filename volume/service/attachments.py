"""Volumes in servers.

An attachment is served once it has a host: that host then has an export for it. One that is only
recorded, as clients of the old way may ask, is served to nobody.

A volume has several attachments only while its server moves, or if its type is `multiattach`.
"""

from __future__ import annotations

from collections.abc import Mapping

from sqlalchemy import select

from atoll.agent import liveness
from atoll.failures import ConflictError, InvalidError
from atoll.json_types import Json
from volume.errors import MissingError, StateError
from volume.model import attachments, volumes
from volume.protocol import Close, Open
from volume.service import backends, messages, qos, tasks, types
from volume.service.tasks import Purpose
from volume.service.transaction import Transaction
from volume.service.volumes import backend_on, close, require
from volume.service.volumes import get as get_volume

KIND = "Volume attachment"
CLOUD_MS_MAX = 24_000
"""A state that waits for a process of the cloud ends after so long."""
MOVING = ("attaching", "reserved", "detaching")


def of_volumes(tx: Transaction, *volume_ids: str) -> list[Json]:
    """Return the attachments of some volumes."""
    of_them = attachments.c.volume_id.in_(volume_ids)
    return tx.rows(select(attachments).where(of_them).order_by(attachments.c.id))


def get(tx: Transaction, attachment_id: str) -> Json:
    """Return an attachment of a volume that the caller sees.

    Raises:
        MissingError: there is none.
    """
    found = tx.find(attachments, attachment_id)
    volume = found and tx.find(volumes, found["volume_id"])
    if not found or not volume or not tx.can_see(volume):
        raise MissingError(KIND, attachment_id)
    return found


def reserve(tx: Transaction, volume_id: str) -> None:
    """Keep a volume for whoever is about to attach it.

    Raises:
        MissingError: there is none.
        StateError: it is not available.
    """
    require("volume", get_volume(tx, volume_id), "reserve", "available")
    tx.change(volumes, volume_id, status="attaching", deadline_ms=tx.client_deadline_ms)


def unreserve(tx: Transaction, volume_id: str) -> None:
    """Let others have a volume that was reserved, and was not attached."""
    if get_volume(tx, volume_id)["status"] == "attaching":
        settle(tx, volume_id)


def create(
    tx: Transaction,
    volume_id: str,
    attachment_id: str = "",
    *,
    server_id: str = "",
    mode: str | None = None,
    is_guarded: bool = False,
    is_beside: bool = False,
) -> Json:
    """Reserve a volume for a server.

    Args:
        tx: the transaction.
        attachment_id: that it is to have; empty for any.
        mode: "rw" or "ro"; None for what the volume allows.
        is_guarded: whether the service of servers asks, which alone may end it.
        is_beside: whether that server may have the volume already.

    Raises:
        MissingError: there is no such volume.
        InvalidError: somebody else has it, or it is read-only.
    """
    volume, others = get_volume(tx, volume_id), of_volumes(tx, volume_id)
    mode = mode or ("ro" if volume["is_read_only"] else "rw")
    if volume["is_read_only"] and mode != "ro":
        raise InvalidError(f"Invalid attaching mode '{mode}' for volume {volume_id}.")
    holders = {(one["server_id"], one["is_guarded"]) for one in others}
    is_moving = is_beside and server_id and holders == {(server_id, is_guarded)}
    may_share = others and (is_moving or types.is_multiattach(types.of(tx, volume)))
    require("volume", volume, "reserve", *(("in-use", *MOVING) if may_share else ("available",)))
    if others and not may_share:
        raise StateError("volume", f"Volume {volume_id} has the attachment {others[0]['id']}.")
    made = tx.create(
        attachments,
        id=attachment_id or tx.new_id(),
        volume_id=volume_id,
        status="reserved",
        server_id=server_id,
        mode=mode,
        is_guarded=is_guarded,
        deadline_ms=tx.client_deadline_ms,
    )
    settle(tx, volume_id)
    return made


def serve(tx: Transaction, attachment_id: str, host: str, device: str = "") -> None:
    """Have a volume served on a host for an attachment.

    Raises:
        MissingError: there is no such attachment.
        InvalidError: that host cannot serve the volume.
    """
    one = get(tx, attachment_id)
    if one["is_served"]:
        if one["host"] != host:
            raise InvalidError(f"Attachment {attachment_id} is connected to {one['host']}.")
        return
    volume, known = get_volume(tx, one["volume_id"]), backends.known(tx)
    home, there = known[volume["host"]], known.get(backend_on(host, volume))
    if there is None and home.cluster:
        raise InvalidError(f"The host {host} serves no volumes of the back end {home.cluster}.")
    if there is None or there.pool != home.pool:
        raise InvalidError(
            f"Volume {volume['id']} lies on the host {home.host}, and only servers there can have "
            f"it; this one is on {host}."
        )
    values = {"host": host, "device": device, "is_served": True, "status": "attaching"}
    tx.change(attachments, attachment_id, deadline_ms=tx.now_ms + CLOUD_MS_MAX, **values)
    open_export(tx, volume, one | values)
    _follow(tx, volume["id"])


def open_export(tx: Transaction, volume: Json, one: Json) -> None:
    """Have the host of an attachment serve the volume's disk, and tell where."""
    order = Open(
        disk_id=volume["disk_id"],
        export_id=one["id"],
        is_read_only=one["mode"] == "ro",
        is_beside=len(of_volumes(tx, volume["id"])) > 1,
        limits=qos.limits_of(tx, volume),
    )
    tx.change(attachments, one["id"], uri="", problem="")
    tasks.give(tx, backend_on(one["host"], volume), order, one["id"], Purpose.ATTACH)


def await_client(tx: Transaction, attachment_id: str) -> None:
    """Give a client that was told its export the time to attach it."""
    if get(tx, attachment_id)["status"] != "attached":
        tx.change(attachments, attachment_id, deadline_ms=tx.client_deadline_ms)


def fence(tx: Transaction, volume_id: str, server_id: str, host: str) -> None:
    """End a server's attachments of a volume from another host, without waiting for theirs."""
    volume = get_volume(tx, volume_id)
    for one in tx.where(attachments, volume_id=volume_id, server_id=server_id):
        detach(tx, one["id"], is_owner=True)
    for row in tasks.waiting(tx):
        if isinstance(row["order"], Close) and row["order"].disk_id == volume["disk_id"]:
            tasks.move(tx, row, backend_on(host, volume))


def record(
    tx: Transaction, volume_id: str, *, server_id: str, host: str, device: str, mode: str | None
) -> None:
    """Take note that a client has attached a volume: one that is served, or by its own means.

    Raises:
        MissingError: there is no such volume.
        InvalidError: somebody else has it, or it is served in another mode.
    """
    unreserve(tx, volume_id)
    served = tx.where(attachments, volume_id=volume_id, is_served=True, is_guarded=False)
    waiting = [one for one in served if one["status"] == "attaching"] or [
        one
        for one in served
        if not one["server_id"] and not one["device"]  # see `end_late`
    ]
    one = waiting[0] if waiting else create(tx, volume_id, mode=mode)
    if mode not in (None, one["mode"]):
        raise InvalidError(f"Invalid attaching mode '{mode}' for volume {volume_id}.")
    told = {"server_id": server_id, "device": device, "host": one["host"] or host}
    tx.change(attachments, one["id"], **told)
    complete(tx, one["id"])


def complete(tx: Transaction, attachment_id: str) -> None:
    """Take note that a server has its volume."""
    one = get(tx, attachment_id)
    if one["status"] != "attached":
        now = tx.now()
        tx.change(attachments, attachment_id, status="attached", attached_at=now, deadline_ms=0)
        _follow(tx, one["volume_id"])


def begin_detaching(tx: Transaction, volume_id: str) -> None:
    """Mark a volume as being detached.

    Raises:
        StateError: it is not attached.
    """
    require("volume", get_volume(tx, volume_id), "detach", "in-use")
    tx.change(volumes, volume_id, status="detaching", deadline_ms=tx.now_ms + CLOUD_MS_MAX)


def roll_detaching(tx: Transaction, volume_id: str) -> None:
    """Take that mark back."""
    if get_volume(tx, volume_id)["status"] == "detaching":
        settle(tx, volume_id)


def detach(tx: Transaction, attachment_id: str, *, is_owner: bool = False) -> None:
    """End an attachment. Its export is closed before the volume is served to anybody else.

    Args:
        tx: the transaction.
        is_owner: whether the service of servers itself asks, or somebody insists.

    Raises:
        MissingError: there is none.
        ConflictError: a server of this cloud has the volume.
    """
    one = get(tx, attachment_id)
    if one["is_guarded"] and not is_owner:
        raise ConflictError(f"Detach volume from instance {one['server_id']} using the Compute API")
    close(tx, get_volume(tx, one["volume_id"]), one)
    tx.remove(attachments, attachment_id)
    _follow(tx, one["volume_id"])


def _follow(tx: Transaction, volume_id: str) -> None:
    """Settle a volume whose attachments changed, unless it is getting another disk."""
    if not any(row["order"].makes for row in tasks.of_subject(tx, volume_id)):
        settle(tx, volume_id)


def settle(tx: Transaction, volume_id: str) -> None:
    """Give a volume the state that its attachments say, and to the back end that serves it."""
    volume, held = tx.get(volumes, volume_id, "Volume"), of_volumes(tx, volume_id)
    states = {one["status"] for one in held}
    order = (("attached", "in-use"), ("attaching", "attaching"), ("reserved", "reserved"))
    idle = "available" if volume["disk_id"] else "error"
    status = next((told for state, told in order if state in states), idle)
    serving = [backend_on(one["host"], volume) for one in held if one["is_served"]]
    host = serving[0] if serving and volume["host"] not in serving else volume["host"]
    tx.change(volumes, volume_id, status=status, host=host, deadline_ms=0)


def late_exports(tx: Transaction) -> list[tuple[str, str, str]]:
    """Return back end, disk and id of the exports whose clients did not complete them in time."""
    found = []
    for one in tx.late(attachments):
        if one["uri"] and not one["is_guarded"]:
            volume = get_volume(tx, one["volume_id"])
            found.append((backend_on(one["host"], volume), volume["disk_id"], one["id"]))
    return found


def end_late(tx: Transaction, connected: Mapping[str, bool | None]) -> int:
    """Complete or end the attachments that nobody completed in time; return how many.

    What is served to a server of this cloud is that server's until somebody detaches it. So is
    what a client is connected to: its guest lives, whatever became of who attached it.

    Args:
        tx: the transaction.
        connected: what hosts said of `late_exports`; None for no answer. One that is up is asked
            again, since a guest may live there. Meanwhile the volume is in `error`.
    """
    askable = {id_ for name, _, id_ in late_exports(tx) if backends.get(tx, name).is_up}
    count = 0
    for one in tx.late(attachments):
        id_, may_wait = one["id"], tx.now_ms < one["deadline_ms"] + liveness.VOLUME.down_ms
        if may_wait and id_ in askable and connected.get(id_) is None:
            if id_ in connected:
                _doubt(tx, one)
            continue
        count += 1
        if one["is_guarded"] or connected.get(id_):
            complete(tx, id_)
        else:
            detach(tx, id_)
            reason = f"The attachment {id_} was not completed in time, and has ended."
            volume = get_volume(tx, one["volume_id"])
            messages.tell(tx, "VOLUME", volume, Purpose.ATTACH.value, reason)
    return count


def _doubt(tx: Transaction, one: Json) -> None:
    volume = get_volume(tx, one["volume_id"])
    if volume["status"] == "attaching":
        tx.change(volumes, volume["id"], status="error")
        reason = (
            f"The attachment {one['id']} was not completed in time, and the host {one['host']} "
            "does not tell whether a guest uses it."
        )
        messages.tell(tx, "VOLUME", volume, Purpose.ATTACH.value, reason)
