"""What users say of their servers: keys and values that guests can read, too."""

from __future__ import annotations

from collections.abc import Mapping

from compute.errors import NotFoundError
from compute.service import servers
from compute.service.transaction import Transaction


def item(found: Mapping[str, str], key: str) -> str:
    """Return the value of a key.

    Raises:
        NotFoundError: there is none.
    """
    if key not in found:
        raise NotFoundError("Metadata item was not found")
    return found[key]


def change(
    tx: Transaction, server_id: str, items: Mapping[str, str], *, replaces: bool = False
) -> Mapping[str, str]:
    """Set keys of a server's metadata; return all of it.

    Args:
        tx: the transaction.
        items: what is said now.
        replaces: whether nothing else is.

    Raises:
        QuotaError: it would be more than a server may have.
    """
    server = servers.find_unlocked(tx, server_id)
    after = {**({} if replaces else server["metadata"]), **items}
    tx.check_quota("metadata_items", len(after), 0)
    servers.change(tx, server_id, metadata=after)
    return after


def remove(tx: Transaction, server_id: str, key: str) -> None:
    """Forget a key of a server's metadata; raises as `item` does."""
    found = servers.find_unlocked(tx, server_id)["metadata"]
    item(found, key)
    rest = {name: found[name] for name in found if name != key}
    servers.change(tx, server_id, metadata=rest)
