"""Locks, by which people keep themselves and others from changing a server."""

from __future__ import annotations

from atoll.failures import ForbiddenError
from compute.service import actions, servers
from compute.service.transaction import Transaction

OWNER, ADMIN = "owner", "admin"


def lock(tx: Transaction, server_id: str, reason: str = "") -> None:
    """Have nothing done to a server. What an administrator locked stays theirs."""
    server = servers.find(tx, server_id)
    if server["locked_by"] != ADMIN:
        locked_by = ADMIN if tx.caller.is_admin else OWNER
        servers.change(tx, server_id, locked_by=locked_by, locked_reason=reason)
        actions.record(tx, server, "lock")


def unlock(tx: Transaction, server_id: str) -> None:
    """Let things be done to a server again.

    Raises:
        ForbiddenError: an administrator locked it, and the caller is none.
    """
    server = servers.find(tx, server_id)
    if server["locked_by"] == ADMIN and not tx.caller.is_admin:
        raise ForbiddenError(f"Instance {server_id} was locked by an administrator.")
    servers.change(tx, server_id, locked_by="", locked_reason="")
    actions.record(tx, server, "unlock")
