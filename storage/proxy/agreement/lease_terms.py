"""Decides when access keys and unreplicated containers may be leased, and who waits for that.

Releases up to 0.4.0 lease neither, and change them without waiting. So these leases need the
cluster feature `GRANTS`.
"""

from __future__ import annotations

from collections.abc import Callable

from atoll.features import FeatureGate
from storage.model.features import GRANTS
from storage.proxy.agreement.context import EngineContext
from storage.proxy.agreement.lease_notice import LeaseNotice
from storage.proxy.agreement.leases import run_out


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

    def begin(self) -> bool:
        """Return whether the reads that begin now may be relied on for `LEASE_S`.

        A node that has all devices takes itself for the whole cluster, and waits only for its own
        leases. So no other node may hold one: none without devices, and none while rings change.
        """
        return (
            self.notice is not None
            and not self._placement.is_changing
            and self._features().is_active(GRANTS)
            and any(replica.is_local for replica in self._replicas.values())
            and self.notice.announce()
        )

    async def run_out(self, *, is_replicated_container: bool = False) -> None:
        """Wait until no process relies on a record that was replaced before now.

        This waits even while the feature is inactive here, because other nodes may know better.

        Args:
            is_replicated_container: such records are always leased, without an announcement.
        """
        if is_replicated_container:
            await run_out()
        elif self.notice is None:
            return
        elif all(replica.is_local for replica in self._replicas.values()):
            await self.notice.run_out()
        else:
            await run_out()
