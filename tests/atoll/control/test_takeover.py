"""The control process of a standby, with stand-ins for the services and the lease's store."""

import json
import socket
from contextlib import ExitStack, asynccontextmanager
from types import SimpleNamespace

import pytest
import trio

from atoll.bus import entrance
from atoll.bus.credentials import issue
from atoll.cluster import create_cluster, write_cluster
from atoll.config import Config
from atoll.control.failover import candidacy, handover, node, standby
from atoll.control.failover.lease import Lease
from atoll.control.failover.uplink import NODE_ROLE, Client, Uplink
from atoll.control.observer import Observer
from atoll.control.serving import Running
from atoll.data_folder import DataFolder
from atoll.errors import OperatorError, RefusedError
from atoll.roles import RoleContext
from atoll.status import FAILOVER
from atoll.world import real_world
from storage.placement.node_file import NodeIdentity, write_node
from tests.atoll.control.lease_store import Link

pytestmark = pytest.mark.slow

WORLD = real_world()
CLUSTER = create_cluster(WORLD)
SECRET = bytes.fromhex(CLUSTER.token_secret)
NODE = NodeIdentity("2" * 32, 1, "127.0.0.1:1", "two")
ELSEWHERE = Lease(term=1, holder="1", name="one", address="", tables_on=NODE.node_id)


async def never():
    return False


def door(name):
    async def app(scope, _receive, send):
        body = json.dumps([name, scope["client"][0], scope["scheme"]]).encode()
        await send({"type": "http.response.start", "status": 200, "headers": []})
        await send({"type": "http.response.body", "body": body})

    return app


class Standby:
    """A node whose services open unless `refusal` is set."""

    def __init__(self, data, monkeypatch):
        self.leases, self.refusal, self.attempts = [ELSEWHERE.encode()], None, 0
        self.store = SimpleNamespace(service=lambda _: Link(self.leases), has_several_nodes=never)
        DataFolder(data).run.mkdir()
        write_cluster(WORLD.disk, data, CLUSTER)
        write_node(WORLD.disk, data, NODE)
        config = Config().replace("the test", {"control.admin_listen": "127.0.0.1:0"})
        self.context = RoleContext(config=config, data=data, world=WORLD, name="control")
        declared = SimpleNamespace(open=self._open_store, node_name=None)
        monkeypatch.setattr(node, "load", lambda _: declared)
        monkeypatch.setattr(standby, "load_services", lambda _: {})
        monkeypatch.setattr(standby, "open_running", self._open_services)
        monkeypatch.setattr(standby._Candidate, "_announce", lambda *_: trio.sleep(0))
        monkeypatch.setattr(candidacy, "FAILURE_PAUSE_S", 0.5)

    @asynccontextmanager
    async def _open_store(self, *_):
        yield self.store

    @asynccontextmanager
    async def _open_services(self, context, *_):
        self.attempts += 1
        if self.refusal:
            raise self.refusal
        idle = SimpleNamespace(status=dict)
        chassis = SimpleNamespace(epoch=1, bus=None, duties=idle, commit_log=idle)
        yield Running(chassis, [door("public"), door("admin")], context.metrics, {})

    @asynccontextmanager
    async def running(self):
        with trio.fail_after(20), ExitStack() as stack:
            for _ in range(3):
                sock = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
                sock.setblocking(False)
                self.context.sockets.append(sock)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(standby.main, self.context, Observer(self.context))
                yield
                nursery.cancel_scope.cancel()

    @property
    def lease(self):
        return Lease.decode(self.leases[-1])

    def release(self):
        released = {**json.loads(self.leases[-1]), "is_released": True}
        self.leases.append(json.dumps(released).encode())

    async def wait_for(self, condition):
        while not condition(view := self.context.status().get(FAILOVER, {})):
            await trio.sleep(0.02)
        return view

    def uplink(self):
        """Return another node's connection to this one."""
        return Uplink(WORLD, self, lambda: issue(SECRET, NODE_ROLE, "three"), None)


@pytest.fixture
def two(tmp_path, monkeypatch):
    return Standby(tmp_path, monkeypatch)


async def test_a_standby_that_cannot_open_the_services_stays_and_tries_again(two):
    two.refusal = RefusedError("the port for viewers is in use")
    two.context.ready()
    two.release()
    async with two.running():
        view = await two.wait_for(lambda view: "in use" in view.get("obstacle", ""))
        assert (two.attempts, two.lease.is_released, view["active"]) == (1, True, "")
        two.refusal = None
        await two.wait_for(lambda view: view["is_active"])
        assert two.attempts == 2


async def test_a_node_that_is_starting_reports_the_refusal(two):
    two.refusal = RefusedError("the port for viewers is in use")
    two.release()
    with pytest.raises(ExceptionGroup) as errors:
        async with two.running():
            await trio.sleep_forever()
    assert errors.group_contains(RefusedError)
    assert two.lease.is_released


async def test_forwarded_clients_keep_their_door_and_leave_capacity_for_agents(two, monkeypatch):
    async def forward(client, task_status):
        async with two.uplink().forward(client) as end:
            task_status.started(end.stream)
            await trio.sleep_forever()

    monkeypatch.setattr(entrance, "CONNECTIONS_MAX", 2)
    two.release()
    clients = {
        Client("192.0.2.1", 1, 0, is_administrator=False): ["public", "192.0.2.1", "http"],
        Client("192.0.2.2", 1, 0x304, is_administrator=False): ["public", "192.0.2.2", "https"],
        Client("192.0.2.3", 1, 0, is_administrator=True): ["admin", "192.0.2.3", "http"],
    }
    async with two.running(), trio.open_nursery() as nursery:
        await two.wait_for(lambda view: view.get("is_active"))
        streams = [await nursery.start(forward, client) for client in clients]
        for stream, expected in zip(streams, clients.values(), strict=True):
            await stream.send(b"GET / HTTP/1.0\r\n\r\n")
            response = b""
            while data := await stream.receive():
                response += data
            assert json.loads(response.partition(b"\r\n\r\n")[2]) == expected
        nursery.cancel_scope.cancel()


async def test_standby_on_and_off_do_not_leave_a_node_without_services(two, monkeypatch):
    async def check(*, is_standby):
        await handover.check_standby(WORLD, two.context.data, two.store, is_standby=is_standby)

    async def ask(*_):
        return {"roles": roles}

    roles = []
    monkeypatch.setattr(handover, "ask", ask)
    await check(is_standby=False)
    own = Lease(holder=NODE.node_id, name="two")
    two.leases.append(own.encode())
    await check(is_standby=True)
    with pytest.raises(OperatorError, match="no standby could take over"):
        await check(is_standby=False)

    two.leases.clear()
    await check(is_standby=True)
    roles.append({"role": "forwarder"})
    for is_standby in (True, False):
        with pytest.raises(OperatorError, match="upgrade that node first"):
            await check(is_standby=is_standby)
