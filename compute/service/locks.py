"""Server locks, which prevent changes by anyone but an administrator."""

from __future__ import annotations

from atoll.failures import ForbiddenError
from compute.service import actions, servers
from compute.service.transaction import Transaction

OWNER, ADMIN = "owner", "admin"


def lock(tx: Transaction, server_id: str, reason: str = "") -> None:
    """Lock a server. An administrator's existing lock is not replaced."""
    server = servers.find(tx, server_id)
    if server["locked_by"] != ADMIN:
        locked_by = ADMIN if tx.caller.is_admin else OWNER
        servers.change(tx, server_id, locked_by=locked_by, locked_reason=reason)
        actions.record(tx, server, "lock")


def unlock(tx: Transaction, server_id: str) -> None:
    """Unlock a server.

    Raises:
        ForbiddenError: an administrator locked it, and the caller is not an administrator.
    """
    server = servers.find(tx, server_id)
    if server["locked_by"] == ADMIN and not tx.caller.is_admin:
        raise ForbiddenError(f"Instance {server_id} was locked by an administrator.")
    servers.change(tx, server_id, locked_by="", locked_reason="")
    actions.record(tx, server, "unlock")
