"""User messages, which explain why an asynchronous operation failed."""

from __future__ import annotations

from sqlalchemy import delete

from volume.model import VolumeRow, messages
from volume.service.transaction import Transaction

DAYS_KEPT = 30
_DAY_MS = 24 * 3600 * 1000


def record(
    tx: Transaction,
    kind: str,
    resource_id: str,
    project_id: str,
    text: str,
    request_id: str = "",
) -> None:
    """Store a message for a project.

    Args:
        kind: "VOLUME", "VOLUME_SNAPSHOT" or "VOLUME_BACKUP".
        text: the operation and why it failed, as in "create volume: ...".
        request_id: the request that started the operation; by default the caller's.
    """
    tx.insert(
        messages,
        id=tx.new_id(),
        project_id=project_id,
        request_id=request_id or tx.caller.request_id,
        resource_type=kind,
        resource_uuid=resource_id,
        event_id=f"VOLUME_{kind}_001_001",
        text=text,
        created_at=tx.now(),
    )


def record_for_volume(tx: Transaction, volume: VolumeRow, action: str, reason: str) -> None:
    """Store a message about a volume for its project."""
    record(tx, "VOLUME", volume["id"], volume["project_id"], f"{action}: {reason}")


def delete_expired(tx: Transaction) -> None:
    """Delete the messages that are older than `DAYS_KEPT`."""
    before = tx.now(-DAYS_KEPT * _DAY_MS)
    tx.connection.execute(delete(messages).where(messages.c.created_at < before))


def latest(tx: Transaction, resource_id: str) -> str:
    """Return the text of a resource's latest message."""
    rows = sorted(tx.where(messages, resource_uuid=resource_id), key=lambda one: one["created_at"])
    return rows[-1]["text"] if rows else "The operation failed, and its message was deleted."
