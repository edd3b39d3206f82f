"""Which id a resource gets when the one that was asked for belongs to something else.

Tenants choose the ids of their own resources and of images, so an id alone never proves that two
things are the same. The one that comes second gets an alias, and is still found by its own id.
Aliases have a prefix that no other id keeps, so nobody can take one in advance.
"""

from __future__ import annotations

from typing import Final
from uuid import UUID, uuid5

from sqlalchemy import select

from atoll.usage import Usage
from metering import model
from metering.service.transaction import Transaction, chunks, is_counted, resource_id_of

ALIAS_PREFIX: Final = "a11a5000"
_CHOSEN_BY_USERS: Final = frozenset({"image"})
"""Types whose API lets the client choose the id."""
_NAMESPACE: Final = UUID("7c1d52e6-5b0a-4f6e-8d27-3e9a41c6b7f5")


def alias_of(owner: str, name: str) -> str:
    """Return the alias of an id; the owner is a project, or the type of what the cloud counts."""
    return ALIAS_PREFIX + str(uuid5(_NAMESPACE, f"{owner}\0{name}"))[len(ALIAS_PREFIX) :]


def counted_ids(tx: Transaction, usages: list[Usage]) -> list[str]:
    """Return the id of the resource, and so of the tally, under which each thing is counted."""
    pairs = [(resource_id_of(one.id), alias_of(one.kind, one.id)) for one in usages]
    tallies, table = model.tallies, model.resources
    kinds: dict[str, str] = {}
    holders: dict[str, str | None] = {}  # the id in its service; None for a tenant's resource
    for ids in chunks([id_ for pair in pairs for id_ in pair]):
        found = select(tallies.c.resource_id, tallies.c.kind).where(tallies.c.resource_id.in_(ids))
        kinds.update((row.resource_id, row.kind) for row in tx.connection.execute(found))
        columns = table.c["id", "original_resource_id", "created_by_user_id"]
        for row in tx.rows(select(*columns).where(table.c.id.in_(ids))):
            holders[row["id"]] = row["original_resource_id"] if is_counted(row) else None

    def is_free(usage: Usage, id_: str) -> bool:
        # An id that the cloud issued displaces a tenant's resource; one that a user chose must not.
        is_held = usage.kind in _CHOSEN_BY_USERS and holders.get(id_, usage.id) != usage.id
        is_counted_otherwise = kinds.get(id_, usage.kind) != usage.kind
        return not (is_held or is_counted_otherwise or id_.startswith(ALIAS_PREFIX))

    return [
        own if alias not in kinds and is_free(usage, own) else alias
        for usage, (own, alias) in zip(usages, pairs, strict=True)
    ]
