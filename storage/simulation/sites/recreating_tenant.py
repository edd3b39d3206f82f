"""A tenant with a third bucket, which it deletes and creates again together with its only object.

Only an empty bucket can be deleted, so the tenant's model of objects holds whatever the outcome.
"""

from __future__ import annotations

from contextlib import suppress

from storage.simulation.checker import payload_bytes
from storage.simulation.cluster import Cluster
from storage.simulation.procedure import FAILURES
from storage.simulation.tenant import PAUSE_S_MAX, SIZES, Slot, Tenant, Write

SLOT = Slot("sites-recreated", "a")
SHARE = 0.1
"""The share of the other writes that also go to that bucket."""


class RecreatingTenant(Tenant):
    """The client of `Failover`."""

    _is_due = False

    async def write(self, cluster: Cluster, count: int, pause_s_max: float = PAUSE_S_MAX) -> None:
        """Delete or create the bucket, and then make random writes."""
        self._is_due = count > 0
        await super().write(cluster, count + self._is_due, pause_s_max)

    def _draw(self) -> Write:
        if not self._is_due and self._random.random() >= SHARE:
            return super()._draw()
        self._is_due = False
        earlier = [write for write in self.writes if write.slots == (SLOT,)]
        if earlier and earlier[-1].payload:
            return Write((SLOT,), None)
        payload = f"{SLOT.bucket}.{len(self._payloads)}-{SIZES[-1]}"
        self._payloads[payload_bytes(payload)] = payload
        return Write((SLOT,), payload)

    async def _apply(self, cluster: Cluster, write: Write) -> None:
        if write.slots != (SLOT,):
            await super()._apply(cluster, write)
        elif write.payload:
            await self._send(cluster, "PUT", f"/{SLOT.bucket}", "")
            await super()._apply(cluster, write)
        else:
            await super()._apply(cluster, write)
            with suppress(*FAILURES):  # the object's deletion is acknowledged in any case
                await self._send(cluster, "DELETE", f"/{SLOT.bucket}", "")
