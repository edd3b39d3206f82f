"""What every node of a cluster runs: a view of the lease, and a front that forwards."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from typing import Final

import trio

from atoll.bus.credentials import issue
from atoll.config import ServerSettings
from atoll.control.addresses import origin_of, url_of_services
from atoll.control.failover.election import Election
from atoll.control.failover.front import Front
from atoll.control.failover.lease import Lease
from atoll.control.failover.uplink import NODE_ROLE, Presence, Uplink
from atoll.control.location import SERVICE, Node, name_of, read_node
from atoll.control.settings import ControlSettings
from atoll.crypto.cluster_secret import ClusterSecret, Derived
from atoll.crypto.node_tls import NodesSettings
from atoll.errors import RefusedError
from atoll.failures import Failure
from atoll.metrics.table import (
    CONTROL_ACTIVE,
    CONTROL_STANDBY_MISSING,
    CONTROL_STANDBYS,
    CONTROL_UNREACHABLE,
)
from atoll.object_store import ObjectStore, StoreDeclaration
from atoll.registry import load, load_registry
from atoll.roles import RoleContext
from atoll.status import FAILOVER

CLUSTER_INTERVAL_S: Final = 5.0


class ClusterNode:
    """What every node of a cluster runs, whether or not it may run the services.

    Attributes:
        is_candidate: whether it could take over now.
    """

    def __init__(self, context: RoleContext, store: ObjectStore, identity: Node) -> None:
        config, world = context.config, context.world
        self.context, self.store, self.identity = context, store, identity
        self.name = name_of(identity)
        self.port: int = context.sockets[0].getsockname()[1]
        self.is_candidate = self._has_several_nodes = False
        self.election = Election(store.service(SERVICE))
        secret = ClusterSecret(context.data, world)
        credential = Derived(secret, lambda version: issue(version, NODE_ROLE, self.name))
        tls = config[NodesSettings].client(world.clock)
        self.uplink = Uplink(world, self.election, lambda: credential.current, tls)
        self.front = Front(context, self.uplink)
        doors = 2 if config[ControlSettings].admin_listen else 1
        self.client_sockets = context.sockets[:doors]
        self.bus_sockets = context.sockets[doors:]
        store_url = origin_of(config, config[ServerSettings].listen)
        self._urls = url_of_services(config, self.port), store_url

    async def follow_cluster(
        self, read_name: Callable[[ObjectStore], Awaitable[str]] | None
    ) -> None:
        """Notice for ever when nodes join, or `atoll node rename` changes this one's name."""
        while True:
            with suppress(Failure):
                self._has_several_nodes = await self.store.has_several_nodes()
                self.name = (read_name and await read_name(self.store)) or self.name
            await trio.sleep(CLUSTER_INTERVAL_S)

    def describe(self, lease: Lease) -> Lease:
        """Return this node's own lease with the current names."""
        return replace(lease, name=self.name, standbys=self.standbys())

    def presence(self) -> Presence:
        """Return how this node introduces itself to the active one."""
        is_standby = self.is_candidate and not self.context.stopping.is_set()
        return Presence(self.identity.node_id, self.name, is_standby, *self._urls)

    def standbys(self) -> Mapping[str, str]:
        """Return ID → name of the nodes that could take over from this one."""
        peers = self.front.local.peers if self.front.local else ()
        return {peer.node_id: peer.name for peer in peers if peer.is_standby}

    def status(self) -> dict[str, object]:
        """Return this node's view, for `atoll status`, and update its gauges."""
        lease, is_local = self.election.lease, self.front.local is not None
        standbys = self.standbys() if is_local or lease is None else lease.standbys
        active = self.name if is_local else lease.name if lease and self.uplink.is_up else ""
        problem, is_shared = "" if active else self._problem(), bool(lease and lease.is_shared)
        lacks_standby = is_local and self._has_several_nodes and not (standbys or is_shared)
        for metric, value in (
            (CONTROL_ACTIVE, is_local),
            (CONTROL_STANDBYS, len(standbys)),
            (CONTROL_STANDBY_MISSING, lacks_standby),
            (CONTROL_UNREACHABLE, bool(problem)),
        ):
            self.context.metrics.gauge(metric)[()] = float(value)
        return {
            "active": active,
            "is_active": is_local,
            "standbys": sorted(standbys.values()),
            "term": lease.term if lease else 0,
            "is_shared": is_shared,
            "problem": problem,
        }

    def _problem(self) -> str:
        """Return why no node is known to run the services; empty if there is no lease."""
        lease = self.election.lease
        if self.front.is_opening:
            return f"{self.name} is starting them"
        if self.election.problem or lease is None:
            return self.election.problem
        if lease.is_released:
            return f"{lease.name} has stopped them, and no standby has taken over"
        if not lease.address:
            return f"{lease.name} is in progress"
        return f"{lease.name} does not answer at {lease.address}: {self.uplink.problem}"


@asynccontextmanager
async def open_node(context: RoleContext) -> AsyncIterator[ClusterNode]:
    """Watch the lease and forward connections. The block's end waits for the role to stop.

    Raises:
        RefusedError: the data folder does not belong to a cluster.
    """
    identity = read_node(context.world.disk, context.data)
    if identity is None:
        raise RefusedError(f"{context.data}: this is not a node of a cluster")
    declared: StoreDeclaration = load(load_registry(context.registry).STORE)
    async with (
        declared.open(context.world, context.data, context.config) as store,
        trio.open_nursery() as background,
    ):
        node = ClusterNode(context, store, identity)
        background.start_soon(node.election.run)
        background.start_soon(node.follow_cluster, declared.node_name)
        background.start_soon(node.uplink.run, node.presence, context.ready)
        background.start_soon(node.front.serve_bus, node.bus_sockets)
        async with trio.open_nursery() as clients:
            clients.start_soon(node.front.serve_clients, node.client_sockets)
            yield node
        background.cancel_scope.cancel()


async def forward(context: RoleContext) -> None:
    """The role `forwarder`: answer on the services' port of a node that does not run them."""
    async with open_node(context) as node:
        context.status = lambda: {FAILOVER: node.status()}
        context.ready()
