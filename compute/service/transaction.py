"""The transaction of the compute service."""

from __future__ import annotations

from dataclasses import dataclass, field

from atoll.agent.loop import wake_up
from atoll.quotas import check_quota
from atoll.sql import notify, transaction
from compute import model
from compute.errors import QuotaError
from compute.protocol.desired_state import CHANGED


@dataclass(kw_only=True, eq=False)
class Transaction(transaction.Transaction):
    """A transaction. `changed` holds the ids of the servers that it changes.

    Attributes:
        hosts: names of the hosts whose desired state changed.
        started_sagas: ids of the servers for which a saga was started.
        excused_ms: how much of a host's silence does not count; see `atoll.agent.contact`.
    """

    hosts: set[str] = field(default_factory=set)
    started_sagas: set[str] = field(default_factory=set)
    excused_ms: int = 0

    def revision(self) -> int:
        """Return the revision of the hosts' desired state."""
        return max((int(row["revision"]) for row in self.where(model.progress)), default=0)

    def next_revision(self) -> int:
        """Increment that revision, and return it."""
        revision = self.revision() + 1
        if not self.update_by(model.progress, "id", 1, revision=revision):
            self.insert(model.progress, id=1, revision=revision)
        return revision

    def check_quota(self, name: str, amount: int, used: int) -> None:
        """Raise `QuotaError` if `used` plus `amount` exceeds the project's limit."""
        check_quota(self.caller.quotas, name, lambda: used, QuotaError, amount)

    def finish(self) -> None:
        """Notify the hosts whose desired state changed."""
        if self.hosts:
            notify(self.connection, CHANGED, wake_up(self.hosts))
