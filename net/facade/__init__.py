"""The running network service, as its API, its agents and other services use it."""

from __future__ import annotations

from collections.abc import Mapping

import trio
from sqlalchemy import Connection

from atoll.agent.loop import wake_up
from atoll.crypto.cluster_secret import Secret
from atoll.crypto.sealer import Sealer
from atoll.sql import notify
from atoll.sql.runner import TransactionRunner
from atoll.sql.transaction import SYSTEM, Caller
from atoll.usage import Usage
from atoll.web import ServiceContext
from atoll.world import wall_ms
from identity.facade import Identity
from net.service import floating_ips
from net.service.cloud_access import CloudAccess
from net.service.extensions import metering
from net.service.hosts.delivery import commit_changes, is_pending
from net.service.transaction import SEALED_CONTEXT, Transaction
from net.service.usage import list_balancers
from net.settings import Lan

CHANGED = "net.changed"
SYNC_TIMEOUT_S, POLL_S = 5.0, 0.05


class _NotifyingTransaction(Transaction):
    """A transaction that notifies agents on commit. A subclass, to avoid an import cycle."""

    def finish(self) -> None:
        commit_changes(self)
        if self.woken:
            notify(self.connection, CHANGED, wake_up(self.woken))


class Net(TransactionRunner[Transaction]):
    """The running network service.

    Attributes:
        cloud: the cloud's id.
        epoch: increases each time the tables are restored from a backup.
        identity: supplies the projects' quotas.
        bus: carries messages to agents and to the compute service.
        unsupported: why this machine cannot run networks; empty if it can.
        store: the object store from which load balancers' certificates are read.
        last_heard_s: host → the time of its agent's last message to this process, on trio's clock.
        cloud_access: how guests reach the cloud's APIs; None if they may not.
        guest_urls: name of a service, or "storage" → the URL at which guests reach it.
        lan: the part of the LAN that floating IPs come from, if any.
    """

    def __init__(
        self,
        cloud: str,
        secret: Secret,
        context: ServiceContext,
        identity: Identity,
        unsupported: str,
    ) -> None:
        super().__init__(context.database)
        self.cloud = cloud
        self.epoch = context.epoch
        self.identity = identity
        self.bus = context.bus
        self.unsupported = unsupported
        self.store = context.store
        self.last_heard_s: dict[str, float] = {}
        self.cloud_access: CloudAccess | None = None
        self.guest_urls: Mapping[str, str] = {}
        self.lan: Lan | None = None
        self._world = context.world
        self._sealer = Sealer(secret, SEALED_CONTEXT, context.world.random)

    def new_transaction(self, connection: Connection, caller: Caller) -> Transaction:
        """Return a transaction on a connection."""
        return _NotifyingTransaction(
            connection=connection,
            random=self._world.random,
            now_ms=wall_ms(self._world.clock),
            caller=caller,
            epoch=self.epoch,
            sealer=self._sealer,
        )

    def url_for_guests(self, name: str) -> str:
        """Return the URL at which guests reach a service or "storage"; empty if they cannot."""
        return self.guest_urls.get(name, "")

    async def floating_ip_usage(self) -> list[Usage]:
        """Return the usage of all floating IPs, for metering."""
        return await self.read(SYSTEM, floating_ips.list_usage)

    async def load_balancer_usage(self) -> list[Usage]:
        """Return the usage of all load balancers, for metering."""
        return await self.read(SYSTEM, list_balancers)

    async def metering_label_usage(self) -> list[Usage]:
        """Return the traffic that each metering label has counted on each router."""
        return await self.read(SYSTEM, metering.list_usage)

    async def quotas(self, project_id: str) -> Mapping[str, int]:
        """Return a project's network quotas, by resource."""
        return await self.identity.quotas("network", project_id)

    async def wait_for_hosts(self, id_: str) -> None:
        """Wait up to `SYNC_TIMEOUT_S` until hosts have applied a router's or network's changes."""
        with trio.move_on_after(SYNC_TIMEOUT_S):
            await self.until(lambda tx: not is_pending(tx, id_), about=id_, poll_s=POLL_S)
