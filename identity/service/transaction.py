"""Identity's transaction, and access to the resources that are stored as rows.

A service function acts only through its `Transaction`, because it runs again if it loses a
conflict. It adds the roster entries that it makes outdated to `Transaction.stale`.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

from sqlalchemy import Connection, insert, select

from atoll.crypto.sealer import Sealer
from atoll.json_types import Json
from atoll.sql import TableOperations, transaction
from identity.driver.by_domain import DirectoriesByDomain
from identity.errors import ConflictError, NotFoundError, duplicate
from identity.model.tokens import changes, revisions
from identity.service.records import RecordT
from identity.settings import IdentitySettings

ID_SIZE_BYTES: Final = 16
REVISIONS_KEPT: Final = 10_000
"""A roster that is more revisions behind is written in full."""


@dataclass(kw_only=True, eq=False)
class Transaction(transaction.Transaction):
    """A transaction on identity's tables and directories.

    Attributes:
        directory: users and groups.
        settings: identity's settings.
        sealer: encrypts stored secrets.
        now_s: the transaction's time in seconds since 1970, more precise than `now_ms`.
        stale: the roster's entries that the transaction makes outdated, as kind and id.
    """

    directory: DirectoriesByDomain
    settings: IdentitySettings
    sealer: Sealer
    now_s: float
    now_ms: int = field(init=False)
    stale: set[str] = field(default_factory=set)

    def __post_init__(self) -> None:
        """Derive the time in milliseconds."""
        self.now_ms = int(self.now_s * 1000)

    def finish(self) -> None:
        """Log the stale roster entries under a new revision."""
        if not self.stale:
            return
        latest = self.connection.scalar(select(revisions.c.latest))
        revision = (latest or 0) + 1
        if latest is None:
            self.insert(revisions, id=1, latest=revision)
        else:
            self.update(revisions, latest=revision)
        rows = [{"revision": revision, "entry": entry} for entry in sorted(self.stale)]
        self.execute(insert(changes), rows)
        if revision % 100 == 0:
            self.delete(changes, changes.c.revision <= revision - REVISIONS_KEPT)

    def new_id(self) -> str:
        """Return a new unique id, without dashes as in Keystone."""
        return self.random.randbytes(ID_SIZE_BYTES).hex()


@dataclass(frozen=True, slots=True)
class ResourceTable(TableOperations[Transaction, RecordT]):
    """A resource type that has its own table.

    Attributes:
        roster: the letter of its entries in the roster, if it has any.
        is_one_entry: whether one entry without an id contains all resources of the kind.
    """

    roster: str = ""
    is_one_entry: bool = False

    def connection(self, tx: Transaction) -> Connection:
        """Return the connection of a transaction."""
        return tx.connection

    def new_id(self, tx: Transaction) -> str:
        """Return a new unique id."""
        return tx.new_id()

    def missing(self, resource_id: str) -> NotFoundError:
        """Return the error for an id that does not exist."""
        return NotFoundError(self.name, resource_id)

    def taken(self, ref: Json) -> ConflictError:
        """Return the error for a name that already exists."""
        return duplicate(self.name, ref.get("name") or ref["id"], ref.get("domain_id"))

    def in_use(self, resource_id: str) -> ConflictError:
        """Return the error for a resource that others refer to."""
        return ConflictError(self.name, f"{resource_id} is in use")

    def touch(self, tx: Transaction, resource_id: str) -> None:
        """Mark the resource's entry in the roster as outdated."""
        if self.roster:
            tx.stale.add(self.roster + ("" if self.is_one_entry else resource_id))
