"""Tells owners why something failed that nobody waited for."""

from __future__ import annotations

from sqlalchemy import delete

from atoll.json_types import Json
from volume.model import messages
from volume.service.transaction import Transaction

DAYS_KEPT = 30
_DAY_MS = 24 * 3600 * 1000


def tell(
    tx: Transaction, kind: str, thing: Json, action: str, reason: str, request_id: str = ""
) -> None:
    """Keep a message.

    Args:
        tx: the transaction.
        kind: of the thing: "VOLUME", "VOLUME_SNAPSHOT" or "VOLUME_BACKUP".
        thing: a row with its id and project.
        action: what was tried: "create volume".
        reason: why it failed.
        request_id: that began it, if that is not the caller's.
    """
    tx.insert(
        messages,
        id=tx.new_id(),
        project_id=thing["project_id"],
        request_id=request_id or tx.caller.request_id,
        resource_type=kind,
        resource_uuid=thing["id"],
        event_id=f"VOLUME_{kind}_001_001",
        text=f"{action}: {reason}",
        created_at=tx.now(),
    )


def forget_old(tx: Transaction) -> None:
    """Delete messages after a while."""
    before = tx.now(-DAYS_KEPT * _DAY_MS)
    tx.connection.execute(delete(messages).where(messages.c.created_at < before))


def latest(tx: Transaction, resource_id: str) -> str:
    """Return why something failed last."""
    told = sorted(tx.where(messages, resource_uuid=resource_id), key=lambda one: one["created_at"])
    return told[-1]["text"] if told else "It failed, and the message was deleted."
