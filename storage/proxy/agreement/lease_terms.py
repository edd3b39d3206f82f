"""Decides when access keys and unreplicated records may be leased, and who waits for that.

Releases up to 0.4.0 lease neither, and change them without waiting. So these leases need the
cluster feature `GRANTS`.
"""

from __future__ import annotations

from collections.abc import Callable

from atoll.features import FeatureGate
from storage.model.features import GRANTS
from storage.proxy.agreement.context import EngineContext
from storage.proxy.agreement.lease_notice import Leased, LeaseNotice
from storage.proxy.agreement.leases import GRANT_S, run_out


class LeaseTerms:
    """The terms as one process sees them.

    Attributes:
        notice: the node sets it. A store that belongs to no node has no such leases.
    """

    def __init__(self, context: EngineContext, features: Callable[[], FeatureGate]) -> None:
        self.notice: LeaseNotice | None = None
        self._features = features
        self._placement = context.placement
        self._replicas = context.voters.replicas

    def begin(self, kind: Leased = Leased.KEYS) -> bool:
        """Return whether reads of a kind of record that begin now may be relied on for `GRANT_S`.

        A node that has all devices takes itself for the whole cluster, and waits only for its own
        leases. So no other node may hold one: none without devices, and none while rings change.
        """
        return (
            self.notice is not None
            and not self._placement.is_changing
            and self._features().is_active(GRANTS)
            and any(replica.is_local for replica in self._replicas.values())
            and self.notice.announce(kind)
        )

    def begin_grants(self) -> bool:
        """Do `begin` for the records that a grant rests on."""
        return self.begin(Leased.KEYS) and self.begin(Leased.BUCKETS)

    async def run_out(self, kind: Leased = Leased.KEYS, *, is_replicated: bool = False) -> None:
        """Wait until no process relies on a record that was replaced before now.

        This waits even while the feature is inactive here, because other nodes may know better.

        Args:
            is_replicated: whether it is the record of a container with several voters. Those are
                always leased, without an announcement.
        """
        if is_replicated:
            await run_out(GRANT_S)
        elif self.notice is None:
            return
        elif all(replica.is_local for replica in self._replicas.values()):
            await self.notice.run_out(kind)
        else:
            await run_out(GRANT_S)
