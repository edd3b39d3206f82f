"""Whether this node could run the services, and what it would write into the lease."""

from __future__ import annotations

import math
from collections.abc import Iterable
from dataclasses import replace
from typing import Final

import trio

from atoll.control.backups.repository import Repository
from atoll.control.commit_log import CommitLog
from atoll.control.commit_log.lineage import read_lineage
from atoll.control.failover.lease import VERSION, Lease, Watch
from atoll.control.location import HERE, SERVICE, LocationRecords, Node, read_home
from atoll.crypto.cluster_secret import ClusterSecret
from atoll.errors import OperatorError
from atoll.failures import Failure
from atoll.object_store import ObjectStore
from atoll.roles import RoleContext
from atoll.saga.model import SCHEMA
from atoll.sql import DatabaseError, DatabaseSettings, Schema
from atoll.sql.opening import FOLDER
from atoll.world import DiskError

FOLLOW_S: Final = 1.0
FAILURE_PAUSE_S: Final = 10.0
"""A node that could not open the services lets the others try for this long."""
_NO_LOG: Final = "the store has no commit log"


class Candidacy:
    """Keeps a standby's tables current, and knows what would keep it from taking over.

    Args:
        template: this node's lease, without a term and revisions.
        schemas: the tables of the services that it would run.

    Attributes:
        failure: why the services did not open at the last attempt; empty if they did.
    """

    def __init__(
        self,
        context: RoleContext,
        store: ObjectStore,
        node: Node,
        template: Lease,
        schemas: Iterable[Schema],
    ) -> None:
        self.log = CommitLog(store, context.config, context.data, context.world)
        self._context = context
        self._account = store.service(SERVICE)
        self._node = node
        self._template = template
        self._revisions = {one.name: one.revisions for one in (SCHEMA, *schemas)}
        self._log_problem = "it has not read the commit log yet"
        self.failure = ""
        self._failed_s = -math.inf

    def record_failure(self, error: BaseException) -> None:
        """Record that the services could not run here."""
        self.failure, self._failed_s = f"its last attempt failed: {error}", trio.current_time()

    def lease_after(self, previous: Lease | None) -> Lease:
        """Return the lease to claim. It names the revisions before any table is migrated."""
        revisions = dict(previous.revisions) if previous else {}
        for name, known in self._revisions.items():
            if revisions.get(name, known[-1]) in known:
                revisions[name] = known[-1]
        return replace(self._template, revisions=revisions)

    def obstacle(self, lease: Lease | None) -> str:
        """Return why this node must not take over from a holder; empty if it may."""
        if lease is None or not lease.tables_on:
            return "no node has run the services under a lease yet"
        if lease.tables_on == self._node.node_id:
            return ""
        if lease.is_shared != self._template.is_shared:
            return f"its database.url differs from that of {lease.name}"
        if lease.version > VERSION or any(
            revision not in self._revisions.get(name, (revision,))
            for name, revision in lease.revisions.items()
        ):
            return "a newer version of Atoll has run the services; upgrade this node"
        return "" if lease.is_shared else self._log_problem

    async def may_claim(self, watch: Watch) -> bool:
        """Return whether this node should try to claim the lease as last read."""
        is_chosen = watch.lease and watch.lease.successor == self._node.node_id
        is_pausing = not is_chosen and trio.current_time() - self._failed_s < FAILURE_PAUSE_S
        if is_pausing or not watch.is_free_for(self._node.node_id):
            return False
        if watch.lease and watch.lease.tables_on and not self._has_lost_tables(watch.lease):
            return not self.obstacle(watch.lease)
        if self._template.is_shared:
            return True
        try:  # the node that created the cluster goes first
            return (self._node.number == 0 or watch.has_expired) and await self._may_be_first()
        except Failure:
            return False

    async def follow(self) -> None:
        """Apply the active node's commits to this node's tables, for ever."""
        while True:
            try:
                is_ready = await self.log.follow()
                self._log_problem = "" if is_ready else _NO_LOG
            except (DatabaseError, DiskError, OperatorError) as error:  # it must keep forwarding
                self._log_problem = f"it cannot follow the commit log: {error}"
            except Failure:
                pass  # the store is away, and the lease with it
            await trio.sleep(FOLLOW_S)

    def _has_lost_tables(self, lease: Lease) -> bool:
        """Return whether this node held the lease, and was emptied before it started the log."""
        wants_log = self._context.config[DatabaseSettings].copy_interval_s > 0
        return wants_log and lease.name == self._template.name and self.obstacle(lease) == _NO_LOG

    async def _may_be_first(self) -> bool:
        """Return whether this node has the cluster's newest tables, or the cluster has none."""
        if await self.log.is_ready():
            return True
        world, data = self._context.world, self._context.data
        copies = await Repository(self._account, ClusterSecret(data, world), world).names()
        lineage = await world.threads.run(read_lineage, data / FOLDER)
        if lineage is None:
            home = read_home(world.disk, data)
            return not copies and (home is None or home.url == HERE)
        newest = await LocationRecords(self._account).newest()
        return lineage.outranks_copies(copies) and (not newest or newest.epoch <= lineage.epoch)
