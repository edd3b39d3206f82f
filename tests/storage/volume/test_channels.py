"""A channel connects only the two nodes of a call, and under TLS only certified ones."""

import socket
from contextlib import aclosing, asynccontextmanager
from types import SimpleNamespace

import pytest
import trio
import trustme

from atoll.crypto import cluster_secret
from atoll.crypto.node_tls import NodesSettings
from atoll.world import real_world
from atoll.world.real import SocketStream
from storage.model.features import NAMES, VOLUME_CHANNELS
from storage.rpc.connection import Reply
from storage.volume import channels
from storage.volume.hosting.links import Links
from tests.native.test_connection import native_tls
from tests.rotation import RETIRED, KeyFolder

WORLD = real_world()


@pytest.fixture(autouse=True)
def patient(monkeypatch):
    monkeypatch.setattr(channels, "HANDSHAKE_S", 60)


@asynccontextmanager
async def greeter(client_tls=None, server_tls=None, edit=lambda ticket: ticket):
    """Yield a function that returns what a new channel's service sends, or None."""

    async def dial(_):
        near, far = map(SocketStream, socket.socketpair())
        nursery.start_soon(both.serve, far, server_tls)
        return near

    async def call(_, method, arguments):
        return Reply(edit((await cluster.methods[method](b"", *arguments)).value))

    async def connect(node):
        return await channels.connect(SimpleNamespace(connect=dial), node, client_tls)

    async def greet(service="greet"):
        if stream := await both.open("node", service, b"hello"):
            async with aclosing(stream):
                return await stream.receive()
        return None

    cluster = SimpleNamespace(methods={}, call=call, connect=connect)
    both = channels.Channels(cluster, WORLD.random)
    both.services["greet"] = lambda stream, text: stream.send(text)
    async with trio.open_nursery() as nursery:
        yield greet


async def test_both_sides_need_a_certificate_of_the_authority():
    ours, other = trustme.CA(), trustme.CA()
    good, foreign = native_tls(ours, ours), native_tls(other, ours)
    for client, server in (good, good), (foreign, good), (good, foreign), (good, None):
        async with greeter(client, server) as greet:
            assert await greet() == (b"hello" if client is server else None)


@pytest.mark.parametrize("half", range(2))
async def test_both_sides_need_their_half_of_the_ticket(half):
    async with greeter(edit=lambda ticket: [ticket[half]] * 2) as greet:
        assert await greet() is None


async def test_a_ticket_is_valid_once_and_for_a_known_service():
    first = {}
    async with greeter(edit=lambda ticket: first.setdefault(0, ticket)) as greet:
        assert [await greet("other"), await greet(), await greet()] == [None, b"hello", None]


async def test_an_older_node_gets_no_channel(tmp_path):
    links, hello = Links(WORLD, None, NodesSettings()), SimpleNamespace(features=NAMES)
    links._peers["node"] = [SimpleNamespace(hello=hello)] * 2
    links._addresses["node"] = address = f"{tmp_path}/node"
    async with aclosing(await WORLD.network.listen(address)) as listener:
        await (await links.connect("node")).aclose()
        async with aclosing(await listener.accept()) as accepted:
            assert await accepted.receive() == b"ATOLLCHN\x01\0\0\0"
        hello.features -= {VOLUME_CHANNELS.name}
        assert await links.connect("node") is None


async def test_a_rotation_ends_an_open_channel(tmp_path, monkeypatch):
    async def call(_, method, arguments):
        return await cluster.methods[method](b"", *arguments)

    async def connect(_):
        return await channels.connect(WORLD.network, address, None)

    monkeypatch.setattr(cluster_secret, "rest", lambda _: trio.sleep(0.01))
    folder, address = KeyFolder(tmp_path), f"{tmp_path}/node"
    peers = SimpleNamespace(identity=None, secret=folder.secret, known={})
    links = Links(WORLD, SimpleNamespace(peers=peers), NodesSettings())
    cluster = SimpleNamespace(methods={}, call=call, connect=connect)
    both = channels.Channels(cluster, WORLD.random)
    both.services["idle"] = lambda _: trio.sleep_forever()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(links.run, await WORLD.network.listen(address), {}, both)
        async with aclosing(await both.open("node", "idle")) as stream:
            folder.enter(RETIRED)
            with trio.fail_after(60):
                assert await stream.receive() == b""
        nursery.cancel_scope.cancel()
