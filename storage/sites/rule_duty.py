"""The keeper's work for the replication rules of buckets, besides the delivery of events."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

import trio

from atoll.ticking import rest
from atoll.world import wall_s
from storage.duties.failures import WHOLE_DUTY, isolate
from storage.duties.leader import is_leader
from storage.model.reserved import DEFERRED_REPLICATION, SYSTEM_ACCOUNT
from storage.node.node import Node
from storage.s3.events.delivery import UNROUTED
from storage.s3.replication.deferred import DeferredChanges
from storage.s3.replication.replicator import LANE, Replicator
from storage.s3.replication.targets import StoredTargets
from storage.s3.settings import S3Settings
from storage.sites.lag import Lag

INTERVAL_S_MAX: Final = 5.0
_ANY_TARGET: Final = "a keeper's event queue"
"""The subject of a lag whose events have not been routed to a destination yet."""


class RuleDuty:
    """Follows the stored targets, sends deferred changes, and measures the lag."""

    def __init__(self, node: Node, settings: S3Settings, count: Callable[[str, int], None]) -> None:
        targets = StoredTargets(node.store, node.secret)
        self.replicator = Replicator(
            node.store.world,
            node.store,
            settings,
            count,
            stored=targets,
            request=node.epochs.request,
        )
        self._node = node
        self._interval_s = min(settings.replication_interval_s, INTERVAL_S_MAX)
        self._deferred = DeferredChanges(node.store, node.epochs.request)
        self._deferred_count = 0
        self._oldest_s: dict[str, float] = {}

    async def run(self) -> None:
        """Work until cancelled. Destinations do not delay each other."""
        node, sending = self._node, set[str]()
        name_hash = node.store.hasher(SYSTEM_ACCOUNT, DEFERRED_REPLICATION)

        async def send(arn: str) -> None:
            with isolate(f"the deferred changes for {arn}"):
                await self._deferred.send(arn, self.replicator.replay)
            sending.remove(arn)

        async with trio.open_nursery() as nursery:
            while True:
                with isolate(WHOLE_DUTY):
                    await self.replicator.refresh_targets()
                    leads = is_leader(node.placement.container(name_hash), node.replicas)
                    survey = await self._deferred.survey() if leads else (0, {})
                    self._deferred_count, self._oldest_s = survey
                for arn in self._oldest_s.keys() - sending:
                    sending.add(arn)
                    nursery.start_soon(send, arn)
                await rest(self._interval_s)

    def lag(self, lanes: Mapping[str, Any]) -> Lag | None:
        """Return the lag, given `Delivery.status`; None if nothing is due."""
        now_s = wall_s(self._node.store.world.clock)
        queued = {name[len(LANE) :]: lane for name, lane in lanes.items() if name.startswith(LANE)}
        if UNROUTED in lanes and self.replicator.has_targets:
            queued[_ANY_TARGET] = lanes[UNROUTED]
        lags = [(lane["lag_s"], arn) for arn, lane in queued.items()]
        lags += [(now_s - oldest_s, arn) for arn, oldest_s in self._oldest_s.items()]
        if not lags:
            return None
        lag_s, arn = max(lags)
        backlog = self._deferred_count + sum(lane["waiting"] for lane in queued.values())
        is_known = arn == _ANY_TARGET or self.replicator.knows(arn)
        return Lag("rules", arn, backlog, lag_s, "" if is_known else "there is no such target")
