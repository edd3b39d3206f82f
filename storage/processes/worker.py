"""The worker role: serves clients on the shared port, through the devices of its own node."""

from __future__ import annotations

import math
from collections.abc import Awaitable, Mapping
from dataclasses import replace
from functools import partial
from typing import Final

import trio

from atoll.access_log import open_access_log
from atoll.config import (
    DeviceSettings,
    LogSettings,
    MetricsSettings,
    ProcessSettings,
    ServerSettings,
    SupervisorSettings,
)
from atoll.control.addresses import DASHBOARD, local_services
from atoll.control.location import has_home
from atoll.crypto.node_tls import NodesSettings
from atoll.data_folder import DataFolder
from atoll.freed_memory import share_one_heap
from atoll.hosting import host
from atoll.http import Message, Receive, Scope, Send
from atoll.http.admission import Admission
from atoll.jobs.job import Site
from atoll.jobs.serving import serve_jobs
from atoll.large_pages import extend_heap
from atoll.log import get_logger
from atoll.roles import RoleContext
from atoll.status import MEASURES, NOTES
from atoll.ticking import is_idle
from atoll.world import Listener, Stream, wall_s
from atoll.world.direct import DirectDisk, SpareMemory
from atoll.world.real import SocketListener
from native.front import STATUSES, Tally
from storage.administration.calls import administration_handlers
from storage.auth.audit import TRAIL, AuditTrail
from storage.auth.key_usage import SERVICE as KEY_USAGE
from storage.auth.key_usage import KeyUsage
from storage.auth.keys import AccessKey
from storage.data_folder import StorageFolder
from storage.device.probe import fail_deadly
from storage.fleet.mover import ring_handlers
from storage.fleet.recovery import recovery_handlers
from storage.fleet.remote_replacement import replacement_handlers
from storage.formation.member import serve_inquiry
from storage.metrics import (
    HEDGED_READS,
    METHODS,
    OPERATIONS,
    OTHER_METHOD,
    OTHER_OPERATION,
    RECEIVED_BYTES,
    REQUEST_SECONDS,
    REQUESTS,
    REQUESTS_SHED,
    S3_REQUESTS,
    SENT_BYTES,
)
from storage.model.container import ContainerRecord
from storage.node.enrollment import serve_enrollment
from storage.node.key_delivery import delivery_handlers
from storage.node.measures import latency_measures
from storage.node.node import Node, node_handlers, open_node
from storage.node.read_channels import ReadChannels, divert_read_channel
from storage.node.readiness import Readiness
from storage.node.report import ask_supervisor
from storage.node.running import Running
from storage.node.startup import NO_MAJORITY, catch_up
from storage.placement.epochs import Epochs
from storage.processes.doors import Doors
from storage.processes.feature_duty import survey
from storage.processes.front import is_monitoring
from storage.processes.native_front.opening import NativeFront, open_native_front
from storage.proxy.engine import Engine
from storage.proxy.registers.reachable import for_reader
from storage.rpc.server import RpcServer
from storage.rpc.settings import RpcSettings
from storage.rpc.tls import native_tls
from storage.s3.access_logs.gatherer import Gatherer
from storage.s3.access_logs.spool import Spool
from storage.s3.grants.granter import Granter
from storage.s3.settings import S3Settings
from storage.services.opening import Accounts
from storage.services.served import ServedRequests, account_of
from storage.traffic import Traffic, describe_swift

log = get_logger()


async def main(context: RoleContext) -> None:
    """Serve clients until stopped, then finish the running requests.

    Raises:
        RefusedError: the files of the node contradict each other.
    """
    world, config = context.world, context.config
    server = config[ServerSettings]
    front_sockets, node_listeners = context.sockets[:1], map(SocketListener, context.sockets[1:])
    share_one_heap()
    await fail_deadly(context)
    if config[ProcessSettings].large_pages:
        extend_heap()
    direct = DirectDisk(has_memory=SpareMemory(world.clock).is_ample)
    disk = direct if config[DeviceSettings].direct_writes else world.disk
    async with open_node(replace(world, disk=disk), context.data, config) as node:
        trail = AuditTrail(node.store, node.epochs, world)
        site, usage = _site(context, node), None
        services = (ADMIN, METERING, DASHBOARD) if has_home(config) else local_services(config)
        if ADMIN in services or DASHBOARD in services:
            usage = KeyUsage(site.store.service(KEY_USAGE), world.clock)
        doors = Doors(context, node, usage)
        front = CountedDoors(doors, node.epochs, trail)
        spool = Spool(world, StorageFolder(context.data).access_logs, context.index, server.workers)
        access_logs = Gatherer(world, node.store, config[S3Settings].region, spool)
        served = ServedRequests(node.store, f"{node.identity.node_id}-{context.index}")
        admission = Admission(is_monitoring, identify=doors.tenant_of)
        observer = _Observer(context, access_logs, served, node, usage, admission, doors.grants)
        native = observer.native = open_native_front(context, node, doors.ids, observer.access_log)
        context.status = observer.status
        context.status_pause = node.follower.shorten
        async with trio.open_nursery() as nursery:
            nursery.start_soon(observer.access_log.run)
            nursery.start_soon(access_logs.run, config[S3Settings].access_log_interval_s)
            nursery.start_soon(node.store.quotas.run)
            if METERING in services:
                nursery.start_soon(served.run)
            if ADMIN in services:
                nursery.start_soon(trail.run)
            if usage is not None:
                nursery.start_soon(usage.run)
            if native is not None:
                nursery.start_soon(native.run, doors.grants)
            for listener in node_listeners:
                nursery.start_soon(_serve_nodes, context, node, listener, native)
            await catch_up(node, config[SupervisorSettings].ready_deadline_s / 3, context.stopping)
            await nursery.start(serve_jobs, site, context.name)
            await nursery.start(doors.follow_site)
            await _provide_buckets(context, node, doors, nursery)
            context.ready()
            await host(
                context,
                front,
                front_sockets,
                on_response=observer.on_response,
                lends=False,
                admission=admission,
                fast_path=None if native is None else native.fast_path,
            )
            await trail.flush(LAST_AUDIT_S)
            if usage is not None:
                with trio.move_on_after(LAST_AUDIT_S):
                    await usage.flush()
            nursery.cancel_scope.cancel()


METERING: Final = "metering"
"""The service that wants to know how many requests each account was served."""
ADMIN: Final = "admin"
"""The service that collects audit records."""
LAST_AUDIT_S: Final = 1.0
_READING: Final = frozenset(("GET", "HEAD"))


class CountedDoors:
    """Registers each request with the epoch of the rings that it began with.

    A read is unregistered when its response begins. From then on it only reads payloads, which
    never change. So a download that takes hours does not delay a change of the rings.
    """

    def __init__(self, doors: Doors, epochs: Epochs, trail: AuditTrail | None) -> None:
        self._doors = doors
        self._trail = trail
        self._epochs = epochs

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Answer one request."""
        method, entry = scope.get("method"), _Entry(self._epochs, send)
        scope[TRAIL] = self._trail
        for_reader.set(method in _READING)
        try:
            await self._doors.app(scope, receive, entry.send_read if method == "GET" else send)
        finally:
            entry.end()


class _Entry:
    """The registration of one request."""

    def __init__(self, epochs: Epochs, send: Send) -> None:
        self._epochs = epochs
        self._send = send
        self._epoch: int | None = epochs.begin()

    def send_read(self, message: Message) -> Awaitable[None]:
        self.end()
        return self._send(message)

    def end(self) -> None:
        if self._epoch is not None:
            self._epochs.end(self._epoch)
            self._epoch = None


def _site(context: RoleContext, node: Node) -> Site:
    """Return this worker as the jobs of services see it."""

    async def engine() -> Engine:
        return node.store

    return Site(context.config, context.data, context.world, Accounts(engine, epochs=node.epochs))


async def _provide_buckets(
    context: RoleContext, node: Node, doors: Doors, nursery: trio.Nursery
) -> None:
    """Create the configured buckets. A node that starts before the others does that later."""
    deadline_s = context.config[SupervisorSettings].ready_deadline_s
    with trio.move_on_after(deadline_s / 6 if node.identity.address else math.inf):
        await doors.provide_buckets()
        return
    nursery.start_soon(doors.provide_buckets)


async def _serve_nodes(
    context: RoleContext, node: Node, listener: Listener, native: NativeFront | None
) -> None:
    """Serve this node's devices to the other nodes."""
    channels = None if native is None else native.channels
    await node_server(context, node, RpcSettings(), channels).serve(listener, context.stopping)


def node_server(
    context: RoleContext, node: Node, settings: RpcSettings, channels: ReadChannels | None = None
) -> RpcServer:
    """Return the server for the calls of other nodes, and for their native reads."""
    ask = ask_supervisor(context.world, DataFolder(context.data))
    handlers = node_handlers(node, context.world, ask, partial(survey, node))
    handlers |= delivery_handlers(context.world, context.data)
    running = Running(context.world, context.data, context.config, node)
    handlers |= replacement_handlers(running) | recovery_handlers(running)
    handlers |= administration_handlers(running) | ring_handlers(context.world, node)
    tls = native_tls(context.config[NodesSettings], context.world.clock)
    divert = partial(_divert, context, node, channels)
    return RpcServer(context.world, node.peers.identity, handlers, settings, tls, divert)


async def _divert(
    context: RoleContext, node: Node, channels: ReadChannels | None, stream: Stream
) -> bool:
    if await divert_read_channel(channels, stream):
        return True
    if await serve_inquiry(context.world, context.config, node, stream):
        return True
    return await serve_enrollment(context.world, context.data, stream)


class _Observer:
    """Counts and logs responses; uses plain integers, because every request pays the cost."""

    def __init__(
        self,
        context: RoleContext,
        access_logs: Gatherer,
        served: ServedRequests,
        node: Node,
        usage: KeyUsage | None,
        admission: Admission,
        grants: Granter,
    ) -> None:
        self._grants = grants
        self._usage = usage
        name, started_s = f"{node.identity.node_id}-{context.index}", wall_s(context.world.clock)
        self._traffic = Traffic(name, started_s, trio.current_time())
        self._node = node
        self._readiness = Readiness(node) if node.identity.address and not context.index else None
        self._epochs = node.epochs
        self._access_logs = access_logs
        self._served = served
        self._clock = node.clock
        self._requests = context.metrics.counter(REQUESTS)
        self._s3_requests = context.metrics.counter(S3_REQUESTS)
        self._hedges = context.metrics.counter(HEDGED_READS)
        self._shed = context.metrics.counter(REQUESTS_SHED)
        self._seconds = context.metrics.histogram(REQUEST_SECONDS)
        self._received = context.metrics.counter(RECEIVED_BYTES)
        self._sent = context.metrics.counter(SENT_BYTES)
        self._is_counting = context.config[MetricsSettings].enabled
        self._is_logging = context.config[LogSettings].access
        self._answered: dict[tuple[str, int], int] = {}
        self._s3_answered: dict[tuple[str, int], int] = {}
        self._received_bytes = 0
        self._sent_bytes = 0
        self._admission = admission
        self.access_log = open_access_log(context.world.clock, context.name)
        self.native: NativeFront | None = None

    def status(self) -> Mapping[str, object]:
        """Pass the counts to the metrics, return them for `atoll status`; runs once a second."""
        if self.native is not None:
            for bucket, tally in self.native.collect():
                self._count_native(bucket, tally)
        if self._is_counting:
            for (method, status), count in self._answered.items():
                self._requests[method, str(status)] = count
            for (operation, hundreds), count in self._s3_answered.items():
                self._s3_requests[operation, f"{hundreds}xx"] = count
            self._hedges[()] = self._node.latencies.hedged_reads
            self._shed[()] = self._admission.shed_count
            self._received[()] = self._received_bytes
            self._sent[()] = self._sent_bytes
        is_cut_off = self._readiness is not None and not self._readiness.is_ready()
        return {
            **({NOTES: [NO_MAJORITY]} if is_cut_off else {}),
            "requests": sum(self._answered.values()),
            "received_bytes": self._received_bytes,
            "sent_bytes": self._sent_bytes,
            MEASURES: {
                "traffic": self._traffic.report(),
                **self._traffic.rates(trio.current_time()),
                **latency_measures(self._node),
            },
            "rings": self._epochs.oldest,
            "clock_ahead_s": self._clock.drift_ms / 1000,
            "timestamps_ahead_s": self._clock.ahead_ms / 1000,
        }

    def _count_native(self, bucket: ContainerRecord, tally: Tally) -> None:
        """Count what `on_response` would have counted. The native front has logged it already."""
        method, sent = tally.method, tally.sent_bytes
        operation = f"{method.title()}Object"
        for status, count in zip(STATUSES, tally.statuses, strict=True):
            if count:
                self._answered[method, status] = self._answered.get((method, status), 0) + count
                self._count_s3(operation, status, count)
        self._sent_bytes += sent
        self._traffic.merge(tally.histogram, sent, operation, bucket.name)
        if self._is_counting:
            self._seconds.merge(tally.histogram, tally.duration_s, method, operation)
        self._served.count(bucket.account, 0, sent, sum(tally.statuses))

    def _count_s3(self, operation: str, status: int, count: int) -> None:
        kind = operation, status // 100
        self._s3_answered[kind] = self._s3_answered.get(kind, 0) + count

    def on_response(
        self, scope: Scope, status: int, sent: int, received: int, duration_s: float
    ) -> None:
        """Count and log a response; see `atoll.http.OnResponse`."""
        method = scope["method"]
        kind = (method if method in METHODS else OTHER_METHOD), status
        self._answered[kind] = self._answered.get(kind, 0) + 1
        self._received_bytes += received
        self._sent_bytes += sent
        request = scope["atoll"].pop("s3", None) if "atoll" in scope else None
        name: str = OTHER_OPERATION
        key: AccessKey | None = None
        if request is not None:  # removed from the scope, because it refers back to the scope
            self._access_logs.record(request, status, sent, duration_s)
            operation = getattr(request, "operation", None)  # unset if no route matched
            if operation is not None and operation.name in OPERATIONS:
                name = operation.name
            self._count_s3(name, status, 1)
            key = request.access_key
            if status < 400 and method in _READING:
                self._grants.offer(request, sent)
        elif "atoll" in scope:  # S3 Control and MinIO's admin API
            key = scope["atoll"].pop("key", None)
        if self._usage is not None and key is not None and key.issued_s is None:
            self._usage.record(key.identity.account, key.access_key, "s3")
        if request is not None:
            label = OTHER_OPERATION if operation is None else operation.name
            self._traffic.count(status, sent, received, duration_s, label, request.address.bucket)
        elif not is_monitoring(scope):
            label, container = describe_swift(kind[0], scope["path"])
            self._traffic.count(status, sent, received, duration_s, label, container)
        if self._is_counting:
            self._seconds.observe(duration_s, kind[0], name)
        if status < 400:
            bucket = None if request is None else request.container
            account = account_of(scope["raw_path"]) if bucket is None else bucket.account
            if account:
                self._served.count(account, received, sent)
        # Successful health checks and scrapes alone must not keep the log's disk from sleeping.
        if self._is_logging and not (is_idle() and status < 400 and is_monitoring(scope)):
            self.access_log.record_response(scope, status, sent, received, duration_s)
