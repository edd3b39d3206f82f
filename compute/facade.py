"""The running compute service, as its API, its agents and other services use it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

import trio
from blake3 import blake3
from sqlalchemy import Connection
from starlette.requests import Request
from starlette.responses import Response

from atoll.agent.revisions import Version
from atoll.bus import Body
from atoll.crypto.cluster_secret import (
    Derived,
    Secret,
    versions_of,
)
from atoll.crypto.sealer import Sealer
from atoll.features import Announcement
from atoll.object_store import confirmed_time_s
from atoll.sql.runner import TransactionRunner
from atoll.sql.transaction import SYSTEM, Caller
from atoll.usage import Load, Usage
from atoll.web import ServiceContext
from atoll.world import Stream
from compute.clients.networks import Interfaces, Networks, Port
from compute.clients.volumes import Images
from compute.metadata.extension import MetadataExtension
from compute.protocol.features import THIS_RELEASE
from compute.protocol.reports import Report
from compute.service import desired_state, interfaces, samples, usage
from compute.service.bundle_key import BundleKey
from compute.service.hosts import reports
from compute.service.hosts.hosts import ReportMonitor
from compute.service.quotas import QUOTAS
from compute.service.transaction import Transaction
from compute.settings import ComputeSettings
from identity.facade import Identity
from volume.facade import Volumes

FIRST_REPORT_S = 30.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Clients:
    """The other services that the compute service calls."""

    identity: Identity
    images: Images
    volumes: Volumes
    networks: Networks
    guest_urls: Mapping[str, str] = field(default_factory=dict)


class Compute(TransactionRunner[Transaction]):
    """The running compute service.

    Attributes:
        cloud: the cloud's id.
        metadata_key: signs the metadata service's session tokens.
        console_keys: sign the URLs of consoles.
        bundle_key: decrypts the keys of EC2 bundles.
        nvram_sealer: encrypts servers' UEFI variables and TPM state.
        operations: calls other services' APIs on behalf of a user.
        contact: tracks whether this process has been receiving hosts' reports.
        guest_urls: name of a service, or "storage" → the URL at which guests reach it.
        metadata_extension: set by the EC2 service, if it runs.
        on_saga: called with a server's id after a saga for it was committed.
    """

    def __init__(
        self, context: ServiceContext, cloud: str, secret: Secret, clients: Clients
    ) -> None:
        """Open the service. All its keys are derived from the cloud's secret, or sealed with it."""
        super().__init__(context.database)
        self.cloud = cloud
        first = versions_of(secret).known[0]  # for what guests keep through a rotation
        purpose = "tokens with which guests ask for metadata"
        self.metadata_key = _derive(first, purpose)
        self.console_keys = Derived(secret, lambda version: _derive(version, purpose))
        self._secret = secret
        sealer = Sealer(secret, "atoll 2026 key of bundles", context.world.random)
        self.bundle_key = BundleKey(context.database, sealer, context.world.threads)
        self.nvram_sealer = Sealer(secret, "atoll 2026 NVRAM of servers", context.world.random)
        self.clients = clients
        self.operations = context.operations
        self.settings = context.config[ComputeSettings]
        self.guest_urls = clients.guest_urls
        self.metadata_extension: MetadataExtension | None = None
        self.on_saga: Callable[[str], None] = lambda _server_id: None
        self._context = context
        self._opened_s, self._has_heard = trio.current_time(), trio.Event()
        self.contact = ReportMonitor(self.now_ms())

    @property
    def authority_key(self) -> bytes:
        """Signs the certificates of x509 key pairs. It changes when a key rotation ends."""
        return _derive(versions_of(self._secret).accepted[0], "certificate authority of key pairs")

    def new_transaction(self, connection: Connection, caller: Caller) -> Transaction:
        """Return a transaction on a connection."""
        random = self._context.world.random
        return Transaction(
            connection=connection,
            random=random,
            now_ms=self.now_ms(),
            caller=caller,
            excused_ms=self._context.excused_ms(),
        )

    def committed(self, tx: Transaction) -> None:
        """Run the sagas that a transaction started."""
        for server_id in tx.started_sagas:
            self.on_saga(server_id)

    def now_ms(self) -> int:
        """Return the time, in milliseconds since 1970."""
        return self._context.world.clock.wall_ns() // 1_000_000

    def now_s(self) -> int:
        """Return the time, in seconds since 1970."""
        return self.now_ms() // 1000

    async def confirmed_ms(self) -> int:
        """Return the time on which a deletion may rest; see `confirmed_time_s`."""
        return int(1000 * await confirmed_time_s(self._context.store, self._context.world.clock))

    async def quotas(self, project_id: str) -> Mapping[str, int]:
        """Return a project's quota limits, including the defaults."""
        return {**QUOTAS, **await self.clients.identity.quotas("compute", project_id)}

    async def ports(
        self, server_ids: Collection[str], *, with_subnets: bool = False
    ) -> Mapping[str, Sequence[Port]]:
        """Return the ports of servers, each server's in the order of its interfaces."""
        pairs = await self.read(SYSTEM, interfaces.port_pairs, server_ids)
        ids = [port_id for _, port_id in pairs]
        ports = await self.clients.networks.ports(ids, with_subnets=with_subnets) if ids else {}
        by_server: dict[str, list[Port]] = {}
        for server_id, port_id in pairs:
            if port_id in ports:
                by_server.setdefault(server_id, []).append(ports[port_id])
        return by_server

    async def interfaces(self, server_id: str) -> Interfaces:
        """Return a server's port ids, for a request to the network service."""
        return await self.read(SYSTEM, interfaces.of_server, server_id)

    async def list_usage(self, deleted_since_ms: int) -> list[Usage]:
        """Return the usage of all servers, including those deleted since a time, for metering."""
        return await self.read(SYSTEM, usage.list_usage, deleted_since_ms)

    async def sample_load(self) -> list[Load]:
        """Poll the hosts for the load of all running servers, for metering."""
        by_host = await samples.poll(self.call_host, await self.read(SYSTEM, samples.live_hosts))
        return await self.read(SYSTEM, samples.attribute, by_host)

    async def wait_for_hosts(self) -> None:
        """Wait for the first report, if this process has only just started."""
        with trio.move_on_at(self._opened_s + FIRST_REPORT_S):
            await self._has_heard.wait()

    async def handle_report(self, report: Report, agent: Announcement = THIS_RELEASE) -> Body:
        """Record an agent's report, and return the changes to its host's desired state."""
        epoch = self._context.epoch
        known = Version(report.epoch, report.revision).resume_after(epoch, start=-1)

        def run(tx: Transaction) -> Body:
            reports.handle_report(tx, report, self.settings, known, agent)
            return desired_state.changes_since(tx, self.cloud, epoch, report.name, known)

        response = await self.write(SYSTEM, run)
        self.contact.record(self.now_ms())
        self._has_heard.set()
        return response

    async def call_host(self, host: str, request: Body, deadline_s: float) -> Body:
        """Send a request to a host's agent, and return its response.

        Raises:
            UnavailableError: the agent does not respond before the deadline.
        """
        return await self._context.bus.call(f"compute.{host}", request, deadline_s=deadline_s)


class ConsoleService(Protocol):
    """The console service, for a web application that embeds server consoles."""

    @property
    def has_libraries(self) -> bool:
        """Whether noVNC and xterm.js are installed."""

    def send(self, name: str) -> Response:
        """Return a console page, script or style sheet; raises `NotFoundError`."""

    def upgrade(self, request: Request, use: Callable[[Stream], Awaitable[None]]) -> Response:
        """Accept a WebSocket handshake; `use` then runs with the connection's byte stream."""

    async def connect(self, token: str, protocol: str, user: Stream) -> None:
        """Relay between a stream and a "serial" or "vnc" console until either side closes.

        Raises:
            Failure: the token is invalid or has expired, or the console is unreachable.
        """


def _derive(secret: bytes, purpose: str) -> bytes:
    return blake3(secret, derive_key_context=f"atoll 2026 {purpose}").digest()
