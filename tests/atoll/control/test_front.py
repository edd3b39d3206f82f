"""A node passes clients and agents to the active one, over real sockets in one process."""

import json
import socket
from contextlib import asynccontextmanager
from functools import partial
from types import SimpleNamespace

import pytest
import trio

from atoll.bus.credentials import issue
from atoll.bus.hub import Hub
from atoll.bus.memory import MemoryBus
from atoll.bus.remote import HubAddress, RemoteBus
from atoll.cluster import create_cluster, write_cluster
from atoll.config import Config
from atoll.control.failover import front
from atoll.control.failover.front import LocalServices
from atoll.control.failover.lease import Lease
from atoll.control.failover.node import ClusterNode
from atoll.control.failover.uplink import NODE_ROLE, Client, Uplink
from atoll.data_folder import DataFolder
from atoll.http import serve
from atoll.registry import AGENTS
from atoll.roles import RoleContext
from atoll.world import real_world
from storage.placement.node_file import NodeIdentity
from tests.atoll.control.lease_store import Link

pytestmark = pytest.mark.slow

WORLD = real_world()
CLUSTER = create_cluster(WORLD)
SECRET = bytes.fromhex(CLUSTER.token_secret)


class Nodes:
    """Three nodes, whose lease the test writes."""

    def __init__(self, folder, nursery):
        self._store, self._nursery = [], nursery
        self.all = [self._start(folder / name, number) for number, name in enumerate("abc")]

    def _start(self, data, number):
        DataFolder(data).run.mkdir(parents=True)
        write_cluster(WORLD.disk, data, CLUSTER)
        sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(2)]
        for sock in sockets:
            sock.setblocking(False)
        context = RoleContext(config=Config({}), data=data, world=WORLD, name="", sockets=sockets)
        store = SimpleNamespace(service=lambda _: Link(self._store))
        node = ClusterNode(context, store, NodeIdentity(data.name, number, "x:1", data.name))
        self._nursery.start_soon(node.election.run)
        self._nursery.start_soon(node.uplink.run, node.presence, context.ready)
        self._nursery.start_soon(node.front.serve_bus, node.bus_sockets)
        self._nursery.start_soon(node.front.serve_clients, node.client_sockets)
        return node

    def activate(self, node):
        """Start a new term, in which a node answers with its name. Earlier ones go on serving."""

        async def app(scope, receive, send):
            size, message = 0, {"more_body": True}
            while message.get("more_body"):
                message = await receive()
                size += len(message["body"])
            body = json.dumps([node.name, scope["client"][0], scope["scheme"], size]).encode()
            await send({"type": "http.response.start", "status": 200, "headers": []})
            await send({"type": "http.response.body", "body": body})

        async def answer(_message):
            return {"node": node.name}

        door, arrivals = trio.open_memory_channel(0)
        bus, options = MemoryBus(WORLD, 10), {"world": WORLD, "stopping": trio.Event()}
        self._nursery.start_soon(
            partial(serve, app, (), on_error=print, arrivals=arrivals, **options)
        )
        self._nursery.start_soon(bus.serve, "net", answer)
        hub = Hub(WORLD, bus.queues, SECRET, AGENTS)
        node.front.local = LocalServices(self._nursery, [door], hub)
        address = f"127.0.0.1:{node.bus_sockets[0].getsockname()[1]}"
        lease = Lease(term=len(self._store) + 1, holder=node.name, name=node.name, address=address)
        self._store.append(lease.encode())
        for one in self.all:
            one.election.hurry()


@asynccontextmanager
async def three_nodes(folder):
    with trio.fail_after(30):
        async with trio.open_nursery() as nursery:
            nodes = Nodes(folder, nursery)
            yield nodes, nursery
            nursery.cancel_scope.cancel()
    for node in nodes.all:
        node.client_sockets[0].close()


async def post(node, body=b"", source="127.0.0.9"):
    """Return the status and the body of the response."""
    head = b"POST / HTTP/1.0\r\ncontent-length: %d\r\n\r\n" % len(body)
    async with await trio.open_tcp_stream("127.0.0.1", node.port, local_address=source) as stream:
        await stream.send_all(head + body)
        response = b"".join([data async for data in stream])
    return int(response.split()[1]), json.loads(response.partition(b"\r\n\r\n")[2])


async def test_a_client_waits_for_the_active_node_and_keeps_its_address(tmp_path):
    async with three_nodes(tmp_path) as (nodes, nursery):
        active, standby, _ = nodes.all

        async def activate_later():
            await trio.sleep(0.1)
            nodes.activate(active)

        nursery.start_soon(activate_later)
        assert await post(standby, bytes(3 * 2**20)) == (200, ["a", "127.0.0.9", "http", 3 * 2**20])
        assert await post(active) == (200, ["a", "127.0.0.9", "http", 0])
        assert (await post(standby, source="127.254.1.2"))[1][1] == "169.254.1.2"


async def test_an_agent_leaves_an_earlier_term_that_still_answers(tmp_path):
    async with three_nodes(tmp_path) as (nodes, nursery):
        old, new, host = nodes.all
        nodes.activate(old)
        home = HubAddress(str(DataFolder(host.context.data).bus))
        bus = RemoteBus(WORLD, [home], partial(issue, SECRET, "net", "c"), 10)
        nursery.start_soon(bus.run)
        assert await bus.call("net", {}, deadline_s=10) == {"node": "a"}
        nodes.activate(new)
        while host.status()["active"] != "b":
            await trio.sleep(0.02)
        assert await bus.call("net", {}, deadline_s=10) == {"node": "b"}


async def test_only_nodes_of_the_cluster_can_vouch_for_a_client(tmp_path):
    async with three_nodes(tmp_path) as (nodes, _):
        nodes.activate(nodes.all[0])
        await nodes.all[1].election.read()
        for credential in (issue(bytes(32), NODE_ROLE, "b"), issue(SECRET, "net", "b")):
            uplink = Uplink(WORLD, nodes.all[1].election, lambda own=credential: own, None)
            with pytest.raises(ConnectionError):
                async with uplink.forward(Client("127.0.0.1", 1, 0, is_administrator=True)):
                    pass


async def test_clients_get_503_once_the_services_have_been_away_for_long(tmp_path, monkeypatch):
    monkeypatch.setattr(front, "START_WAIT_S", 0.1)
    async with three_nodes(tmp_path) as (nodes, _):
        status, body = await post(nodes.all[0])
        assert status == body["error"]["code"] == 503
