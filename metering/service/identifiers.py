"""Alias ids for resources whose own id is already in use.

Tenants choose the ids of their Gnocchi resources and of images, so equal ids do not prove that two
resources are the same. The second one gets an alias, and can still be looked up by its own id. An
id that starts with the alias prefix is always aliased itself, so nobody can reserve an alias.
"""

from __future__ import annotations

from typing import Final
from uuid import UUID, uuid5

from sqlalchemy import select

from atoll.usage import Usage
from metering import model
from metering.service.transaction import Transaction, chunks, is_cloud_owned, resource_id_of

ALIAS_PREFIX: Final = "a11a5000"
_CHOSEN_BY_USERS: Final = frozenset({"image"})
"""Types whose API lets the client choose the id."""
_NAMESPACE: Final = UUID("7c1d52e6-5b0a-4f6e-8d27-3e9a41c6b7f5")


def alias_of(owner: str, name: str) -> str:
    """Derive a substitute for a resource id that is taken. `owner` is a project id or a type."""
    return ALIAS_PREFIX + str(uuid5(_NAMESPACE, f"{owner}\0{name}"))[len(ALIAS_PREFIX) :]


def counted_ids(tx: Transaction, usages: list[Usage]) -> list[str]:
    """Return for each usage the id of the Gnocchi resource and tally that it is recorded under."""
    pairs = [(resource_id_of(one.id), alias_of(one.kind, one.id)) for one in usages]
    tallies, table = model.tallies, model.resources
    kinds: dict[str, str] = {}
    holders: dict[str, str | None] = {}  # the id in its service; None for a tenant's resource
    for ids in chunks([id_ for pair in pairs for id_ in pair]):
        query = select(tallies.c.resource_id, tallies.c.kind).where(tallies.c.resource_id.in_(ids))
        kinds.update((row.resource_id, row.kind) for row in tx.connection.execute(query))
        for row in tx.where(table, table.c.id.in_(ids)):
            holders[row["id"]] = row["original_resource_id"] if is_cloud_owned(row) else None

    def is_free(usage: Usage, id_: str) -> bool:
        # An id that the cloud issued displaces a tenant's resource; one that a user chose must not.
        is_held = usage.kind in _CHOSEN_BY_USERS and holders.get(id_, usage.id) != usage.id
        is_counted_otherwise = kinds.get(id_, usage.kind) != usage.kind
        return not (is_held or is_counted_otherwise or id_.startswith(ALIAS_PREFIX))

    return [
        own if alias not in kinds and is_free(usage, own) else alias
        for usage, (own, alias) in zip(usages, pairs, strict=True)
    ]
