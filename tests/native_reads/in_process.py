"""An HTTP server with a native front in the test's own event loop, and grants that last."""

import socket
import ssl
from contextlib import ExitStack, asynccontextmanager, suppress
from unittest.mock import patch

import trio

from atoll.metrics.table import LATENCY_BOUNDS_S
from native.front import Front, Outcome
from storage.processes.native_front.fast_path import NativeFastPath
from storage.processes.native_front.table import NativeGrants
from storage.proxy.engine import Attributes
from storage.s3.access.grant import Grant
from tests.atoll.http.test_http_server import serving
from tests.storage.node.native_nodes import WORLD, Member, running_nodes

DEADLINE_S = 20


def read(tenant, name="small", method="HEAD"):
    """Return a request under a tenant's grant. Python answers it if there is no such tenant."""
    return f"{method} /bucket/{name} HTTP/1.1\r\nHost: {tenant}\r\n\r\n".encode()


async def respond(_scope, _receive, send):
    await send({"type": "http.response.start", "status": 204, "headers": []})
    await send({"type": "http.response.body"})


async def when_possible(function, *arguments):
    with trio.fail_after(DEADLINE_S):
        while True:
            with suppress(BlockingIOError, ssl.SSLWantReadError):
                return function(*arguments)
            await trio.lowlevel.checkpoint()


async def heads(sock, count=1):
    """Receive the heads of some responses."""
    received = b""
    while received.count(b"\r\n\r\n") < count:
        received += (data := await when_possible(sock.recv, 4096))
        assert data
    return received.split(b"\r\n\r\n")[:count]


def number_of(head):
    """Return the position of a response among all native ones; None if it is Python's."""
    _, found, rest = head.partition(b"x-amz-request-id: NATIVE")
    return int(rest.split()[0], 16) if found else None


class Worker:
    """The tenants "a" and "b" may read a bucket with the object "small"."""

    def __init__(self, member, bucket, secure, stack):
        self.member, self.bucket, self.port, self._stack = member, bucket, 0, stack
        self.front = Front(
            member.native.handle,
            headers=b"",
            id_prefix=b"NATIVE",
            reserved=(),
            process="",
            logs_json=False,
            slow_s=1,
            bounds_s=LATENCY_BOUNDS_S,
            log=print,
        )
        self.grants = NativeGrants(self.front)
        self.fast_path = NativeFastPath(self.front, member, self.grants, secure)
        for tenant in "ab":
            assert self.grant(tenant)

    def grant(self, tenant):
        """Install a grant for requests that name the tenant as their host; None if that fails."""
        grant = Grant(
            credential=b"",
            signing_key=b"",
            token=b"",
            host=tenant.encode(),
            is_virtual_host=False,
            needs_tls=False,
            container=self.bucket,
            is_versioned=False,
            prefix="",
            may_read_versions=False,
            user="",
            tenant=tenant,
        )
        is_installed = self.grants.install(grant, WORLD.clock.monotonic_s() + 3600)
        return grant if is_installed else None

    async def put(self, name, data):
        await self.member.put(self.bucket, name, data, Attributes("text/plain", {}, {}))

    def count(self, outcome):
        return self.front.outcomes()[Outcome[outcome]]

    def connect(self):
        sock = self._stack.enter_context(socket.socket())
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 32768)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sock.connect(("127.0.0.1", self.port))
        sock.setblocking(False)
        return sock

    async def lent(self, tenant, sock=None):
        """Return a connection that the front has."""
        sock = sock or self.connect()
        sock.send(read(tenant))
        assert number_of(*await heads(sock)), self.front.outcomes()
        return sock


@asynccontextmanager
async def running_worker(folder, app=respond, secure=None, **options):
    with patch.object(Member, "poll", lambda _: trio.sleep_forever()):  # the front polls
        async with running_nodes(folder) as (member,):
            listener, stack = socket.create_server(("127.0.0.1", 0), backlog=256), ExitStack()
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 32768)
            worker = Worker(member, await member.container(), secure, stack)
            await worker.put("small", b"small")
            async with serving(app, listener, fast_path=worker.fast_path, **options) as server:
                worker.port = server.port
                await trio.testing.wait_all_tasks_blocked()
                with stack:
                    yield worker
