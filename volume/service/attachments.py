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
from volume.errors import MissingError, StateError
from volume.model import attachments, volumes
from volume.service import backends, messages, orders, qos, types
from volume.service.orders import Purpose
from volume.service.volumes import backend_on, close, require
from volume.service.volumes import get as get_volume
from volume.service.work import Ref, Work
from volume.wanted import Close, Open

KIND = "Volume attachment"
CLOUD_MS_MAX = 24_000
"""A state that waits for a process of the cloud ends after so long."""
MOVING = ("attaching", "reserved", "detaching")


def of_volumes(work: Work, *volume_ids: str) -> list[Ref]:
    """Return the attachments of some volumes."""
    of_them = attachments.c.volume_id.in_(volume_ids)
    return work.rows(select(attachments).where(of_them).order_by(attachments.c.id))


def get(work: Work, attachment_id: str) -> Ref:
    """Return an attachment of a volume that the caller sees.

    Raises:
        MissingError: there is none.
    """
    found = work.find(attachments, attachment_id)
    volume = found and work.find(volumes, found["volume_id"])
    if not found or not volume or not work.can_see(volume):
        raise MissingError(KIND, attachment_id)
    return found


def reserve(work: Work, volume_id: str) -> None:
    """Keep a volume for whoever is about to attach it.

    Raises:
        MissingError: there is none.
        StateError: it is not available.
    """
    require("volume", get_volume(work, volume_id), "reserve", "available")
    work.change(volumes, volume_id, status="attaching", deadline_ms=work.client_deadline_ms)


def unreserve(work: Work, volume_id: str) -> None:
    """Let others have a volume that was reserved, and was not attached."""
    if get_volume(work, volume_id)["status"] == "attaching":
        settle(work, volume_id)


def create(
    work: Work,
    volume_id: str,
    attachment_id: str = "",
    *,
    server_id: str = "",
    mode: str | None = None,
    is_guarded: bool = False,
    is_beside: bool = False,
) -> Ref:
    """Reserve a volume for a server.

    Args:
        work: the transaction.
        volume_id: of the volume.
        attachment_id: that it is to have; empty for any.
        server_id: of the server.
        mode: "rw" or "ro"; None for what the volume allows.
        is_guarded: whether the service of servers asks, which alone may end it.
        is_beside: whether that server may have the volume already.

    Raises:
        MissingError: there is no such volume.
        InvalidError: somebody else has it, or it is read-only.
    """
    volume, others = get_volume(work, volume_id), of_volumes(work, volume_id)
    mode = mode or ("ro" if volume["is_read_only"] else "rw")
    if volume["is_read_only"] and mode != "ro":
        raise InvalidError(f"Invalid attaching mode '{mode}' for volume {volume_id}.")
    holders = {(one["server_id"], one["is_guarded"]) for one in others}
    is_moving = is_beside and server_id and holders == {(server_id, is_guarded)}
    may_share = others and (is_moving or types.is_multiattach(types.of(work, volume)))
    require("volume", volume, "reserve", *(("in-use", *MOVING) if may_share else ("available",)))
    if others and not may_share:
        raise StateError("volume", f"Volume {volume_id} has the attachment {others[0]['id']}.")
    made = work.create(
        attachments,
        id=attachment_id or work.new_id(),
        volume_id=volume_id,
        status="reserved",
        server_id=server_id,
        mode=mode,
        is_guarded=is_guarded,
        deadline_ms=work.client_deadline_ms,
    )
    settle(work, volume_id)
    return made


def serve(work: Work, attachment_id: str, host: str, device: str = "") -> None:
    """Have a volume served on a host for an attachment.

    Raises:
        MissingError: there is no such attachment.
        InvalidError: that host cannot serve the volume.
    """
    one = get(work, attachment_id)
    if one["is_served"]:
        if one["host"] != host:
            raise InvalidError(f"Attachment {attachment_id} is connected to {one['host']}.")
        return
    volume, known = get_volume(work, one["volume_id"]), backends.known(work)
    home, there = known[volume["host"]], known.get(backend_on(host, volume))
    if there is None and home.cluster:
        raise InvalidError(f"The host {host} serves no volumes of the back end {home.cluster}.")
    if there is None or there.pool != home.pool:
        raise InvalidError(
            f"Volume {volume['id']} lies on the host {home.host}, and only servers there can have "
            f"it; this one is on {host}."
        )
    values = {"host": host, "device": device, "is_served": True, "status": "attaching"}
    work.change(attachments, attachment_id, deadline_ms=work.now_ms + CLOUD_MS_MAX, **values)
    open_export(work, volume, one | values)
    _follow(work, volume["id"])


def open_export(work: Work, volume: Ref, one: Ref) -> None:
    """Have the host of an attachment serve the volume's disk, and tell where."""
    order = Open(
        disk_id=volume["disk_id"],
        export_id=one["id"],
        is_read_only=one["mode"] == "ro",
        is_beside=len(of_volumes(work, volume["id"])) > 1,
        limits=qos.limits_of(work, volume),
    )
    work.change(attachments, one["id"], uri="", problem="")
    orders.give(work, backend_on(one["host"], volume), order, one["id"], Purpose.ATTACH)


def await_client(work: Work, attachment_id: str) -> None:
    """Give a client that was told its export the time to attach it."""
    if get(work, attachment_id)["status"] != "attached":
        work.change(attachments, attachment_id, deadline_ms=work.client_deadline_ms)


def fence(work: Work, volume_id: str, server_id: str, host: str) -> None:
    """End a server's attachments of a volume from another host, without waiting for theirs."""
    volume = get_volume(work, volume_id)
    for one in work.where(attachments, volume_id=volume_id, server_id=server_id):
        detach(work, one["id"], is_owner=True)
    for row in orders.waiting(work):
        if isinstance(row["order"], Close) and row["order"].disk_id == volume["disk_id"]:
            orders.move(work, row, backend_on(host, volume))


def record(
    work: Work, volume_id: str, *, server_id: str, host: str, device: str, mode: str | None
) -> None:
    """Take note that a client has attached a volume: one that is served, or by its own means.

    Raises:
        MissingError: there is no such volume.
        InvalidError: somebody else has it, or it is served in another mode.
    """
    unreserve(work, volume_id)
    served = work.where(attachments, volume_id=volume_id, is_served=True, is_guarded=False)
    waiting = [one for one in served if one["status"] == "attaching"] or [
        one
        for one in served
        if not one["server_id"] and not one["device"]  # see `end_late`
    ]
    one = waiting[0] if waiting else create(work, volume_id, mode=mode)
    if mode not in (None, one["mode"]):
        raise InvalidError(f"Invalid attaching mode '{mode}' for volume {volume_id}.")
    told = {"server_id": server_id, "device": device, "host": one["host"] or host}
    work.change(attachments, one["id"], **told)
    complete(work, one["id"])


def complete(work: Work, attachment_id: str) -> None:
    """Take note that a server has its volume."""
    one = get(work, attachment_id)
    if one["status"] != "attached":
        now = work.now()
        work.change(attachments, attachment_id, status="attached", attached_at=now, deadline_ms=0)
        _follow(work, one["volume_id"])


def begin_detaching(work: Work, volume_id: str) -> None:
    """Mark a volume as being detached.

    Raises:
        StateError: it is not attached.
    """
    require("volume", get_volume(work, volume_id), "detach", "in-use")
    work.change(volumes, volume_id, status="detaching", deadline_ms=work.now_ms + CLOUD_MS_MAX)


def roll_detaching(work: Work, volume_id: str) -> None:
    """Take that mark back."""
    if get_volume(work, volume_id)["status"] == "detaching":
        settle(work, volume_id)


def detach(work: Work, attachment_id: str, *, is_owner: bool = False) -> None:
    """End an attachment. Its export is closed before the volume is served to anybody else.

    Args:
        work: the transaction.
        attachment_id: of the attachment.
        is_owner: whether the service of servers itself asks, or somebody insists.

    Raises:
        MissingError: there is none.
        ConflictError: a server of this cloud has the volume.
    """
    one = get(work, attachment_id)
    if one["is_guarded"] and not is_owner:
        raise ConflictError(f"Detach volume from instance {one['server_id']} using the Compute API")
    close(work, get_volume(work, one["volume_id"]), one)
    work.remove(attachments, attachment_id)
    _follow(work, one["volume_id"])


def _follow(work: Work, volume_id: str) -> None:
    """Settle a volume whose attachments changed, unless it is getting another disk."""
    if not any(row["order"].makes for row in orders.of_subject(work, volume_id)):
        settle(work, volume_id)


def settle(work: Work, volume_id: str) -> None:
    """Give a volume the state that its attachments say, and to the back end that serves it."""
    volume, held = work.get(volumes, volume_id, "Volume"), of_volumes(work, volume_id)
    states = {one["status"] for one in held}
    order = (("attached", "in-use"), ("attaching", "attaching"), ("reserved", "reserved"))
    idle = "available" if volume["disk_id"] else "error"
    status = next((told for state, told in order if state in states), idle)
    serving = [backend_on(one["host"], volume) for one in held if one["is_served"]]
    host = serving[0] if serving and volume["host"] not in serving else volume["host"]
    work.change(volumes, volume_id, status=status, host=host, deadline_ms=0)


def late_exports(work: Work) -> list[tuple[str, str, str]]:
    """Return back end, disk and id of the exports whose clients did not complete them in time."""
    found = []
    for one in work.late(attachments):
        if one["uri"] and not one["is_guarded"]:
            volume = get_volume(work, one["volume_id"])
            found.append((backend_on(one["host"], volume), volume["disk_id"], one["id"]))
    return found


def end_late(work: Work, connected: Mapping[str, bool | None]) -> int:
    """Complete or end the attachments that nobody completed in time; return how many.

    What is served to a server of this cloud is that server's until somebody detaches it. So is
    what a client is connected to: its guest lives, whatever became of who attached it.

    Args:
        work: the transaction.
        connected: what hosts said of `late_exports`; None for no answer. One that is up is asked
            again, since a guest may live there. Meanwhile the volume is in `error`.
    """
    askable = {id_ for name, _, id_ in late_exports(work) if backends.get(work, name).is_up}
    count = 0
    for one in work.late(attachments):
        id_, may_wait = one["id"], work.now_ms < one["deadline_ms"] + liveness.VOLUME.down_ms
        if may_wait and id_ in askable and connected.get(id_) is None:
            if id_ in connected:
                _doubt(work, one)
            continue
        count += 1
        if one["is_guarded"] or connected.get(id_):
            complete(work, id_)
        else:
            detach(work, id_)
            reason = f"The attachment {id_} was not completed in time, and has ended."
            volume = get_volume(work, one["volume_id"])
            messages.tell(work, "VOLUME", volume, Purpose.ATTACH.value, reason)
    return count


def _doubt(work: Work, one: Ref) -> None:
    volume = get_volume(work, one["volume_id"])
    if volume["status"] == "attaching":
        work.change(volumes, volume["id"], status="error")
        reason = (
            f"The attachment {one['id']} was not completed in time, and the host {one['host']} "
            "does not tell whether a guest uses it."
        )
        messages.tell(work, "VOLUME", volume, Purpose.ATTACH.value, reason)
