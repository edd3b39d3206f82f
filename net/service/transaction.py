"""The transaction of the network service."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from sqlalchemy import (
    ColumnElement,
    Table,
    update,
)

from atoll.crypto.sealer import Sealer
from atoll.json_types import Json
from atoll.quotas import check_quota
from atoll.sql import transaction
from net import model
from net.errors import OverQuota, PolicyNotAuthorized

SEALED_CONTEXT = "atoll load balancer certificates 1"


@dataclass(kw_only=True, eq=False)
class Transaction(transaction.Transaction):
    """A transaction that also records which desired state it changes.

    Attributes:
        epoch: increases each time the tables are restored from a backup.
        sealer: encrypts the private keys of load balancers.
        touched: id → kind of each network, router and load balancer whose desired state changed.
        woken: names of the hosts to notify.
        gone_ports: id → network id of each guest port that was deleted.
    """

    ORDER = ("created_at", "id")

    epoch: int
    sealer: Sealer
    touched: dict[str, str] = field(default_factory=dict)
    woken: set[str] = field(default_factory=set)
    gone_ports: dict[str, str] = field(default_factory=dict)

    @property
    def now_s(self) -> float:
        """The transaction's time, in seconds since 1970."""
        return self.now_ms / 1000

    def touch(self, kind: str, *ids: str | None) -> None:
        """Mark networks, routers or load balancers as changed, so that their hosts resync."""
        self.touched.update(dict.fromkeys(filter(None, ids), kind))

    def check_admin(self, what: str) -> None:
        """Raise 403 for the action `what` unless the caller is an administrator."""
        if not self.caller.is_admin:
            raise PolicyNotAuthorized(what)

    def check_admin_fields(
        self, action: str, old: Mapping[str, object], new: Json, *names: str
    ) -> None:
        """Raise 403 if a caller who is not an administrator changes one of the named fields."""
        for name in names:
            if name in new and (new[name] or None) != (old.get(name) or None):
                self.check_admin(f"{action}:{model.ALIASES.get(name, name)}")

    def owns(self, row: Mapping[str, object]) -> bool:
        """Return whether the caller may change a resource."""
        return self.caller.is_admin or row["project_id"] == self.caller.project_id

    def check_quota(self, resource: str, table: Table, project_id: str, added: int = 1) -> None:
        """Raise `OverQuota` unless a project may have `added` more rows in a table."""

        def count() -> int:
            return self.count(table, project_id=project_id) + added - 1

        check_quota(self.caller.quotas, resource, count, lambda *_: OverQuota([resource]))

    def next_revision(self) -> int:
        """Return the first desired-state revision that will include this transaction (from 1)."""
        return max((int(row["revision"]) for row in self.where(model.progress)), default=0) + 1

    def revise(self, table: Table, condition: ColumnElement[bool], **values: object) -> None:
        """Update the matching rows, set `updated_at`, and increment their revision numbers."""
        revision = {"updated_at": self.now(), "revision_number": table.c.revision_number + 1}
        self.execute(update(table).where(condition).values(**values, **revision))
