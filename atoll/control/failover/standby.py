"""The control process of a node in a cluster: standby, active, and standby again."""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from typing import Final

import trio

from atoll.bus import BusSettings
from atoll.bus.hub import Hub
from atoll.bus.memory import MemoryBus
from atoll.control.addresses import url_of_services
from atoll.control.chassis import Standby
from atoll.control.commit_log import FencedError, NotReadyError
from atoll.control.failover.candidacy import FOLLOW_S, Candidacy
from atoll.control.failover.election import Tenure
from atoll.control.failover.front import LocalServices
from atoll.control.failover.lease import Lease
from atoll.control.failover.node import ClusterNode, open_node
from atoll.control.location import SERVICE, Home, LocationRecords, bus_address
from atoll.control.observer import Observer, clear_duties
from atoll.control.serving import Running, load_services, open_running
from atoll.crypto.cluster_secret import ClusterSecret
from atoll.errors import OperatorError
from atoll.failures import Failure
from atoll.http import App, Arrival, Receive, Scope, Send
from atoll.log import get_logger
from atoll.registry import AGENTS, load, load_registry
from atoll.roles import ReadAgain, RoleContext
from atoll.sql import DatabaseSettings
from atoll.status import FAILOVER, NOTES
from atoll.together import first_error
from atoll.world.own_address import reachable

DRAIN_S: Final = 1.5
"""During a move, requests in progress get this long, because new ones wait meanwhile."""
HANDOVER_S: Final = 30.0
"""Services that have not closed this long after a request to move lose the lease."""
RETRY_S: Final = 2.0

log = get_logger(part="failover")


async def main(context: RoleContext, observer: Observer) -> None:
    """Run the services whenever this node holds the lease, until the role stops.

    Raises:
        RefusedError: a service's data does not fit this program.
        ConfigError: the operator's rules file cannot be used.
    """
    async with open_node(context) as node:
        await _Candidate(node, observer).run()


class _Candidate:
    def __init__(self, node: ClusterNode, observer: Observer) -> None:
        self._node = node
        self._context = context = node.context
        self._observer = observer
        self._is_shared = bool(context.config[DatabaseSettings].url)
        host = bus_address(context.config, node.identity).rpartition(":")[0]
        self._bus = reachable(f"{host}:{node.bus_sockets[0].getsockname()[1]}")
        template = Lease(
            holder=node.identity.node_id,
            name=node.name,
            address=self._bus,
            tables_on=node.identity.node_id,
            is_shared=self._is_shared,
        )
        schemas = [one.schema for one in load_services(context).values() if one.schema]
        self._candidacy = Candidacy(context, node.store, node.identity, template, schemas)
        self._running: Running | None = None
        self._reloads: list[ReadAgain] = []

    async def run(self) -> None:
        context = self._context
        context.status = self._status
        context.reloads.append(self._reload)
        async with trio.open_nursery() as nursery:
            if self._is_shared:
                nursery.start_soon(self._advertise)
                await self._serve(None)
            else:
                nursery.start_soon(self._start_without_services)
                while tenure := await self._stand_by():
                    await self._be_active(tenure)
            nursery.cancel_scope.cancel()

    async def _be_active(self, tenure: Tenure) -> None:
        try:
            async with self._node.election.hold(tenure, self._node.describe, handover_s=HANDOVER_S):
                await self._serve(tenure)
        except* FencedError:
            log.warning("another process has taken over the commit log")
        except* OperatorError as errors:
            # Once it is up, this node's agents and clients depend on its forwarding.
            error = first_error(errors)
            if not (self._context.is_ready.is_set() or isinstance(error, NotReadyError)):
                raise
            log.error("this node cannot run the services", errors)
            self._candidacy.record_failure(error)

    async def _start_without_services(self) -> None:
        """Let `atoll up` return on the first node of a cold start, which has no quorum yet."""
        while not self._node.front.has_given_up:
            await trio.sleep(0.5)
        self._context.ready()

    async def _advertise(self) -> None:
        """Hold the lease when it is free, only so that nodes without services can forward."""
        while tenure := await self._stand_by():
            async with self._node.election.hold(tenure, self._node.describe):
                await _first(tenure.must_hand_over, self._context.stopping)

    async def _stand_by(self) -> Tenure | None:
        """Return once this node has claimed the lease; None if the role stops first."""
        node, candidacy, tenure = self._node, self._candidacy, None
        election = node.election
        async with trio.open_nursery() as nursery:
            if not self._is_shared:
                nursery.start_soon(candidacy.follow)
            while not self._context.stopping.is_set():
                node.is_candidate = not candidacy.obstacle(election.lease)
                if await candidacy.may_claim(election.watch):
                    if tenure := await election.claim(
                        node.describe(candidacy.lease_after(election.lease))
                    ):
                        break
                    await election.read()
                await _first(election.update, self._context.stopping, limit_s=FOLLOW_S)
            nursery.cancel_scope.cancel()
        return tenure

    async def _serve(self, tenure: Tenure | None) -> None:
        """Run the services until the role stops or they must be handed over."""
        front, started_s = self._node.front, trio.current_time()
        context = replace(self._context, stopping=trio.Event(), reloads=self._reloads)
        paused_s = tenure.paused_s if tenure else 0.0
        standby = Standby(self._node.store, self._candidacy.log, front.node_urls, paused_s)
        front.is_opening = True
        try:
            async with (
                open_running(context, self._node.port, standby) as self._running,
                trio.open_nursery() as connections,
            ):
                self._candidacy.failure = ""
                opened_s = round(trio.current_time() - started_s, 3)
                log.info("this node runs the services", opened_s=opened_s)
                if tenure:
                    connections.start_soon(self._announce, self._running.chassis.epoch)
                try:
                    await self._serve_clients(context, self._running, tenure, connections)
                finally:
                    front.local = None
                connections.cancel_scope.cancel()
        finally:
            front.is_opening, self._running = False, None
            self._reloads.clear()
            clear_duties(self._context.metrics)
            log.info("services stopped on this node")

    async def _serve_clients(
        self,
        context: RoleContext,
        running: Running,
        tenure: Tenure | None,
        connections: trio.Nursery,
    ) -> None:
        serve = partial(load(load_registry(context.registry).ASGI_SERVER), context, sockets=())
        stopping, doors = self._context.stopping, []
        async with trio.open_nursery() as serving:
            for app in running.doors:
                door, arrivals = trio.open_memory_channel[Arrival](0)
                doors.append(door)
                options = {"on_response": self._observer.on_response, "arrivals": arrivals}
                serving.start_soon(
                    partial(serve, _leased(app, tenure) if tenure else app, **options)
                )
            self._node.front.local = LocalServices(connections, doors, self._hub(running))
            self._node.front.is_opening = False
            context.ready()
            await _first(stopping, tenure.must_hand_over if tenure else stopping)
            context.stopping.set()
            if not stopping.is_set():
                serving.cancel_scope.relative_deadline = DRAIN_S

    def _hub(self, running: Running) -> Hub | None:
        bus, world = running.chassis.bus, self._context.world
        if not isinstance(bus, MemoryBus):
            return None
        return Hub(world, bus.queues, ClusterSecret(self._context.data, world), AGENTS)

    async def _announce(self, epoch: int) -> None:
        """Record the location for nodes that were set up with a fixed address."""
        config = self._context.config
        bus = self._bus if config[BusSettings].listen else ""
        here = Home(epoch, url_of_services(config, self._node.port), bus)
        records = LocationRecords(self._node.store.service(SERVICE))
        while True:
            try:
                newest = await records.newest()
                if newest != here and (newest or self._node.identity.number):
                    await records.announce(here)
            except Failure:
                await trio.sleep(RETRY_S)
            else:
                return

    async def _reload(self) -> None:
        for read_again in tuple(self._reloads):
            await read_again()

    def _status(self) -> Mapping[str, object]:
        node, view = self._node, self._node.status()
        if not view["is_active"] and node.election.watch.has_read:
            view["obstacle"] = (
                self._candidacy.obstacle(node.election.lease) or self._candidacy.failure
            )
        status = {**self._observer.status(), FAILOVER: view}
        if not view["active"] and not node.front.is_opening:
            reason = view["problem"] or view.get("obstacle") or "a standby is about to take over"
            status[NOTES] = [f"No node runs the services yet: {reason}"]
        return {**status, **(self._running.status() if self._running else {})}


def _leased(app: App, tenure: Tenure) -> App:
    """Check the lease for each request: after a freeze, a task runs up to its next checkpoint."""

    async def answer(scope: Scope, receive: Receive, send: Send) -> None:
        if not tenure.is_valid:
            await trio.sleep_forever()
        await app(scope, receive, send)

    return answer


async def _first(*events: trio.Event, limit_s: float = math.inf) -> None:
    """Wait for the first of several events."""

    async def wait(event: trio.Event) -> None:
        await event.wait()
        nursery.cancel_scope.cancel()

    async with trio.open_nursery() as nursery:
        nursery.cancel_scope.relative_deadline = limit_s
        for event in events:
            nursery.start_soon(wait, event)
