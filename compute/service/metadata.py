"""Server metadata: key-value pairs that users set and guests can read."""

from __future__ import annotations

from collections.abc import Mapping

from compute.errors import NotFoundError
from compute.service import servers
from compute.service.transaction import Transaction


def item(metadata: Mapping[str, str], key: str) -> str:
    """Return the value of a metadata key.

    Raises:
        NotFoundError: the key does not exist.
    """
    if key not in metadata:
        raise NotFoundError("Metadata item was not found")
    return metadata[key]


def change(
    tx: Transaction, server_id: str, items: Mapping[str, str], *, replaces: bool = False
) -> Mapping[str, str]:
    """Set keys of a server's metadata, and return all of it. `replaces` deletes the other keys.

    Raises:
        QuotaError: the result would exceed the quota `metadata_items`.
    """
    server = servers.find_unlocked(tx, server_id)
    after = {**({} if replaces else server["metadata"]), **items}
    tx.check_quota("metadata_items", len(after), 0)
    servers.change(tx, server_id, metadata=after)
    return after


def remove(tx: Transaction, server_id: str, key: str) -> None:
    """Delete a key of a server's metadata; raises as `item` does."""
    metadata = servers.find_unlocked(tx, server_id)["metadata"]
    item(metadata, key)
    rest = {name: metadata[name] for name in metadata if name != key}
    servers.change(tx, server_id, metadata=rest)
