"""Attachments of volumes to servers.

An attachment is *served* once it has a host, which then opens an NBD export for it. One that a
client only records, with the legacy `os-attach` action, has no export.

A volume has several attachments only while its server migrates, or if its type is `multiattach`.
"""

from __future__ import annotations

from collections.abc import Mapping

from sqlalchemy import select

from atoll.agent import liveness
from atoll.failures import ConflictError, InvalidError
from volume.errors import MissingBackendError, NotFoundError, StateError
from volume.model import AttachmentRow, VolumeRow, attachments, volumes
from volume.protocol import Close, Open
from volume.service import backends, messages, qos, tasks, types
from volume.service.tasks import Purpose
from volume.service.transaction import Transaction
from volume.service.volumes import backend_on, close, require
from volume.service.volumes import get as get_volume

KIND = "Volume attachment"
CLOUD_MS_MAX = 24_000
"""The lifetime of a status that waits for one of the cloud's own processes."""
MOVING = ("attaching", "reserved", "detaching")


def of_volumes(tx: Transaction, *volume_ids: str) -> list[AttachmentRow]:
    """Return the attachments of some volumes."""
    if len(volume_ids) == 1:
        return tx.ordered(attachments, "id", volume_id=volume_ids[0])
    query = select(attachments).where(attachments.c.volume_id.in_(volume_ids))
    return tx.rows(query.order_by(attachments.c.id), AttachmentRow)


def get(tx: Transaction, attachment_id: str) -> AttachmentRow:
    """Return an attachment; raises NotFoundError unless the caller can see its volume."""
    attachment = tx.find(attachments, attachment_id)
    volume = tx.find(volumes, attachment["volume_id"]) if attachment else None
    if not attachment or not volume or not tx.can_see(volume):
        raise NotFoundError(KIND, attachment_id)
    return attachment


def reserve(tx: Transaction, volume_id: str) -> None:
    """Reserve a volume for a client that will attach it; raises StateError unless available."""
    require("volume", get_volume(tx, volume_id), "reserve", "available")
    tx.change(volumes, volume_id, status="attaching", deadline_ms=tx.client_deadline_ms)


def unreserve(tx: Transaction, volume_id: str) -> None:
    """Release a volume that was reserved but not attached."""
    if get_volume(tx, volume_id)["status"] == "attaching":
        update_status(tx, volume_id)


def create(
    tx: Transaction,
    volume_id: str,
    attachment_id: str = "",
    *,
    server_id: str = "",
    mode: str | None = None,
    is_guarded: bool = False,
    is_beside: bool = False,
) -> AttachmentRow:
    """Create an attachment, which reserves a volume for a server.

    Args:
        attachment_id: empty to generate one.
        mode: "rw" or "ro"; None for the most that the volume allows.
        is_guarded: whether the compute service is the caller. Only it may then detach the volume.
        is_beside: whether the same server may have an attachment already, as in a migration.

    Raises:
        InvalidError: the volume is attached already, or is read-only.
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
    attachment = tx.create(
        attachments,
        id=attachment_id or tx.new_id(),
        volume_id=volume_id,
        status="reserved",
        server_id=server_id,
        mode=mode,
        is_guarded=is_guarded,
        deadline_ms=tx.client_deadline_ms,
    )
    update_status(tx, volume_id)
    return attachment


def serve(tx: Transaction, attachment_id: str, host: str, device: str = "") -> None:
    """Ask a host to export an attachment's volume; raises InvalidError if the host cannot."""
    attachment = get(tx, attachment_id)
    if attachment["is_served"]:
        if attachment["host"] != host:
            raise InvalidError(f"Attachment {attachment_id} is connected to {attachment['host']}.")
        return
    volume, by_name = get_volume(tx, attachment["volume_id"]), backends.by_name(tx)
    owner, target = by_name[volume["host"]], by_name.get(backend_on(host, volume))
    if target is None and owner.cluster:
        raise MissingBackendError(f"Host {host} does not run the volume back end {owner.cluster}.")
    if target is None or target.pool != owner.pool:
        raise InvalidError(
            f"Volume {volume['id']} is stored on host {owner.host} and can be attached only to "
            f"servers on that host, not on {host}."
        )
    values = {"host": host, "device": device, "is_served": True, "status": "attaching"}
    tx.change(attachments, attachment_id, deadline_ms=tx.now_ms + CLOUD_MS_MAX, **values)
    open_export(tx, volume, get(tx, attachment_id))
    _refresh_status(tx, volume["id"])


def open_export(tx: Transaction, volume: VolumeRow, attachment: AttachmentRow) -> None:
    """Queue the task that opens an attachment's export. Its outcome fills in the `uri`."""
    task = Open(
        disk_id=volume["disk_id"],
        export_id=attachment["id"],
        is_read_only=attachment["mode"] == "ro",
        is_beside=len(of_volumes(tx, volume["id"])) > 1,
        limits=qos.limits_of(tx, volume),
    )
    tx.change(attachments, attachment["id"], uri="", problem="")
    tasks.enqueue(
        tx, backend_on(attachment["host"], volume), task, attachment["id"], Purpose.ATTACH
    )


def await_client(tx: Transaction, attachment_id: str) -> None:
    """Restart the deadline of a client that has received the export's address."""
    if get(tx, attachment_id)["status"] != "attached":
        tx.change(attachments, attachment_id, deadline_ms=tx.client_deadline_ms)


def fence(tx: Transaction, volume_id: str, server_id: str, host: str) -> None:
    """Detach a volume from a server. `host` fences the exports, as the old host may be dead."""
    volume = get_volume(tx, volume_id)
    for attachment in tx.where(attachments, volume_id=volume_id, server_id=server_id):
        detach(tx, attachment["id"], is_owner=True)
    for row in tasks.queued(tx):
        if isinstance(row["task"], Close) and row["task"].disk_id == volume["disk_id"]:
            tasks.move(tx, row, backend_on(host, volume))


def record(
    tx: Transaction, volume_id: str, *, server_id: str, host: str, device: str, mode: str | None
) -> None:
    """Record that a client has attached a volume, through its export or by other means.

    Raises:
        InvalidError: the volume is attached already, or is exported in another mode.
    """
    unreserve(tx, volume_id)
    served = tx.where(attachments, volume_id=volume_id, is_served=True, is_guarded=False)
    waiting = [one for one in served if one["status"] == "attaching"] or [
        one
        for one in served
        if not one["server_id"] and not one["device"]  # see `expire_late`
    ]
    attachment = waiting[0] if waiting else create(tx, volume_id, mode=mode)
    if mode not in (None, attachment["mode"]):
        raise InvalidError(f"Invalid attaching mode '{mode}' for volume {volume_id}.")
    host = attachment["host"] or host
    tx.change(attachments, attachment["id"], server_id=server_id, device=device, host=host)
    complete(tx, attachment["id"])


def complete(tx: Transaction, attachment_id: str) -> None:
    """Mark an attachment as attached."""
    attachment = get(tx, attachment_id)
    if attachment["status"] != "attached":
        now = tx.now()
        tx.change(attachments, attachment_id, status="attached", attached_at=now, deadline_ms=0)
        _refresh_status(tx, attachment["volume_id"])


def begin_detaching(tx: Transaction, volume_id: str) -> None:
    """Set a volume's status to "detaching"; raises StateError unless it is in use."""
    require("volume", get_volume(tx, volume_id), "detach", "in-use")
    tx.change(volumes, volume_id, status="detaching", deadline_ms=tx.now_ms + CLOUD_MS_MAX)


def roll_detaching(tx: Transaction, volume_id: str) -> None:
    """Undo `begin_detaching`."""
    if get_volume(tx, volume_id)["status"] == "detaching":
        update_status(tx, volume_id)


def detach(tx: Transaction, attachment_id: str, *, is_owner: bool = False) -> None:
    """Delete an attachment. Its export is closed before the volume is exported again.

    Args:
        is_owner: whether the compute service is the caller, or an administrator resets the status.

    Raises:
        ConflictError: the compute service created the attachment, and `is_owner` is false.
    """
    attachment = get(tx, attachment_id)
    if attachment["is_guarded"] and not is_owner:
        raise ConflictError(
            f"Detach volume from instance {attachment['server_id']} using the Compute API"
        )
    close(tx, get_volume(tx, attachment["volume_id"]), attachment)
    tx.remove(attachments, attachment_id)
    _refresh_status(tx, attachment["volume_id"])


def _refresh_status(tx: Transaction, volume_id: str) -> None:
    """Update a volume's status after its attachments changed, unless its disk is being replaced."""
    if not any(row["task"].creates for row in tasks.of_subject(tx, volume_id)):
        update_status(tx, volume_id)


def update_status(tx: Transaction, volume_id: str) -> None:
    """Derive a volume's status from its attachments, and assign it to the exporting back end."""
    volume, current = tx.get(volumes, volume_id, "Volume"), of_volumes(tx, volume_id)
    states = {one["status"] for one in current}
    ranking = (("attached", "in-use"), ("attaching", "attaching"), ("reserved", "reserved"))
    idle = "available" if volume["disk_id"] else "error"
    status = next((derived for state, derived in ranking if state in states), idle)
    serving = [backend_on(one["host"], volume) for one in current if one["is_served"]]
    host = serving[0] if serving and volume["host"] not in serving else volume["host"]
    tx.change(volumes, volume_id, status=status, host=host, deadline_ms=0)


def late_exports(tx: Transaction) -> list[tuple[str, str, str]]:
    """Return back end, disk id and attachment id of the exports that clients left incomplete."""
    exports = []
    for attachment in tx.late(attachments):
        if attachment["uri"] and not attachment["is_guarded"]:
            volume = get_volume(tx, attachment["volume_id"])
            exports.append(
                (backend_on(attachment["host"], volume), volume["disk_id"], attachment["id"])
            )
    return exports


def expire_late(tx: Transaction, connected: Mapping[str, bool | None]) -> int:
    """Complete or delete the attachments that are past their deadline; return their number.

    An attachment of the compute service is completed. So is one whose export has a client, because
    a guest is using it even if the API client has died.

    Args:
        connected: for each of `late_exports`, whether it has a client; None if its host did not
            respond. A host that is up is asked again, and the volume is in `error` meanwhile.
    """
    reachable = {id_ for name, _, id_ in late_exports(tx) if backends.get(tx, name).is_up}
    count = 0
    for attachment in tx.late(attachments):
        id_ = attachment["id"]
        may_wait = tx.now_ms < attachment["deadline_ms"] + liveness.VOLUME.down_ms
        if may_wait and id_ in reachable and connected.get(id_) is None:
            if id_ in connected:
                _mark_unconfirmed(tx, attachment)
            continue
        count += 1
        if attachment["is_guarded"] or connected.get(id_):
            complete(tx, id_)
        else:
            detach(tx, id_)
            reason = f"Attachment {id_} was not completed in time and has been deleted."
            volume = get_volume(tx, attachment["volume_id"])
            messages.record_for_volume(tx, volume, Purpose.ATTACH.value, reason)
    return count


def _mark_unconfirmed(tx: Transaction, attachment: AttachmentRow) -> None:
    volume = get_volume(tx, attachment["volume_id"])
    if volume["status"] == "attaching":
        tx.change(volumes, volume["id"], status="error")
        reason = (
            f"Attachment {attachment['id']} was not completed in time, and host "
            f"{attachment['host']} does not report whether a guest uses it."
        )
        messages.record_for_volume(tx, volume, Purpose.ATTACH.value, reason)
