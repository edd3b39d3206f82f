"""The keys of tokens, and revoked tokens."""

from __future__ import annotations

from collections.abc import Sequence

from sqlalchemy import delete, insert, select

from identity.model.tokens import revocations, token_keys
from identity.roster.entries import EntryKind
from identity.service.transaction import Transaction
from identity.tokens.encryption import new_key, rotate

KEYS_AT_FIRST = 2


def keys(tx: Transaction) -> tuple[str, ...]:
    """Return the keys, the staged one first and the current one last; none before `rotate_keys`."""
    rows = tx.connection.execute(select(token_keys).order_by(token_keys.c.place))
    return tuple(tx.sealer.open(row.sealed_key, _about(row.place)).decode() for row in rows)


def rotate_keys(tx: Transaction) -> None:
    """Make the staged key the current one, stage a new key, and delete the oldest."""
    if current := keys(tx):
        _put_keys(tx, rotate(current, new_key(tx.random), tx.settings.token_keys_max))
    else:
        replace_keys(tx)


def replace_keys(tx: Transaction) -> None:
    """Replace all keys at once, which invalidates every token."""
    _put_keys(tx, [new_key(tx.random) for _ in range(KEYS_AT_FIRST)])


def _put_keys(tx: Transaction, new_keys: Sequence[str]) -> None:
    tx.connection.execute(delete(token_keys))
    rows = [
        {"place": position, "sealed_key": tx.sealer.seal(key.encode(), _about(position))}
        for position, key in enumerate(new_keys)
    ]
    tx.connection.execute(insert(token_keys), rows)
    tx.stale.add(EntryKind.TOKEN_KEYS)


def _about(position: int) -> bytes:
    return b"token key %d" % position


def use_once(tx: Transaction, id_: str, expires_s: int) -> bool:
    """Revoke something that is valid for a single use; return whether it was unused."""
    used = select(revocations.c.audit_id).where(revocations.c.audit_id == id_)
    if tx.connection.scalar(used) is not None:
        return False
    revoke(tx, id_, expires_s)
    return True


def revoke(tx: Transaction, audit_id: str, expires_s: int) -> None:
    """Revoke a token, or a whole chain of tokens by the audit id of the first.

    Args:
        expires_s: when the last of these tokens expires.
    """
    outdated = revocations.c.expires_s < tx.now_s - tx.settings.expired_token_window_s
    gone = tx.connection.scalars(select(revocations.c.audit_id).where(outdated)).all()
    tx.stale.update(EntryKind.REVOCATION + one for one in (*gone, audit_id))
    tx.connection.execute(
        delete(revocations).where(outdated | (revocations.c.audit_id == audit_id))
    )
    tx.connection.execute(insert(revocations).values(audit_id=audit_id, expires_s=expires_s))
