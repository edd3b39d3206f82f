"""The bridge, with nodes that fail at any byte, hang, or are slow."""

import random
import ssl
from contextlib import aclosing, suppress
from unittest.mock import AsyncMock, Mock

import pytest
import trio

from atoll.crypto.certificates import memory_file
from atoll.crypto.cluster_secret import Versions
from atoll.world import real_world
from atoll.world.real_network import stream_pair
from atoll.world.tls import secure
from storage.csi.bridge import Bridge
from storage.csi.fallback import LoopDevice
from storage.csi.in_flight import InFlight
from storage.csi.upstream import Target, Upstream
from storage.volume.errors import MissingError
from storage.volume.hosting.failover_certificate import authorities_of, issue_chain
from storage.volume.model import FAILOVER_TLS_NAME
from storage.volume.nbd.client import ExportError
from storage.volume.nbd.wire import NO_EXPORT, REQUEST, REQUEST_MAGIC, Command, Errno, simple_reply
from storage.volume.remote.protocol import TokenError
from tests.distinct import distinct_bytes


def request(command, cookie, length=0):
    data = distinct_bytes(length, cookie) if command == Command.WRITE else b""
    return REQUEST.pack(REQUEST_MAGIC, 0, command, cookie, 0, length) + data


@pytest.mark.parametrize("seed", range(20))
def test_each_request_gets_one_whole_reply_wherever_connections_break(seed):
    rng, in_flight, unanswered = random.Random(seed), InFlight(), {}
    for cookie in range(32):
        command = rng.choice([Command.READ, Command.WRITE, Command.TRIM])
        length, error = rng.randrange(1, 50), rng.choice([0, 0, Errno.EIO])
        data = distinct_bytes(length, -cookie) if command == Command.READ and not error else b""
        unanswered[request(command, cookie, length)] = simple_reply(cookie, error) + data
    for byte in b"".join(unanswered):
        in_flight.add_requests(bytes([byte]))
    while unanswered:
        assert in_flight.take_unsent() == b"".join(unanswered)
        order = rng.sample(list(unanswered), len(unanswered))
        sent, cut = b"".join(map(unanswered.get, order))[: rng.randrange(200)], rng.randrange(99)
        received = in_flight.add_replies(sent[:cut]) + in_flight.add_replies(sent[cut:])
        while received:
            reply = unanswered.pop(order.pop(0))
            assert received.startswith(reply)
            del received[: len(reply)]
        in_flight.restart()
    assert in_flight.size_bytes == 0


@pytest.mark.parametrize("invalid", [simple_reply(1), simple_reply(2), bytes(16)])
def test_an_invalid_reply_loses_no_request(invalid):
    in_flight = InFlight()
    in_flight.add_requests(request(Command.FLUSH, 1))
    with pytest.raises(ConnectionError):
        in_flight.add_replies(simple_reply(1) + invalid)
    assert in_flight.fail() == simple_reply(1, Errno.EIO)


class SlowNodes(Upstream):
    """Each connection answers after the next of some delays. Then no node is left."""

    def __init__(self, nursery, delays_s, greets):
        super().__init__(None, None, Target("disk", "", "", []))
        self.nursery, self.delays_s, self.greets = nursery, list(delays_s), greets

    async def connect(self):
        if not self.delays_s:
            return await trio.sleep(60)
        near, far = stream_pair()
        self.nursery.start_soon(self.answer, far, self.delays_s.pop(0))
        return near

    async def answer(self, stream, delay_s):
        async with aclosing(stream):
            assert await stream.receive() == request(Command.WRITE, 1, 512)
            await trio.sleep(delay_s)
            with suppress(ConnectionError):
                await stream.send(simple_reply(1))

    async def is_responsive(self):
        return self.greets

    async def watch(self):
        pass


@pytest.mark.parametrize(
    ("delays_s", "greets", "duration_s", "error"),
    [
        pytest.param([9999, 0], False, 2, 0, id="hung"),
        pytest.param([20], True, 20, 0, id="slow"),
        pytest.param([9999, 0], True, 30, 0, id="stalled"),
        pytest.param([100] * 3, True, 30 + 60 + 100, 0, id="throttled"),
        pytest.param([], False, 3610, Errno.EIO, id="unreachable"),
    ],
)
async def test_how_long_a_write_waits(autojump_clock, delays_s, greets, duration_s, error):
    device, far = stream_pair()
    async with aclosing(device), trio.open_nursery() as nursery:
        nursery.start_soon(Bridge(SlowNodes(nursery, delays_s, greets)).serve, far)
        await device.send(request(Command.WRITE, 1, 512))
        assert await device.receive() == simple_reply(1, error)
        assert duration_s <= trio.current_time() < duration_s + 6
        nursery.cancel_scope.cancel()


async def test_after_an_hour_writes_fail_quickly_until_a_node_returns(autojump_clock):
    device, far = stream_pair()
    async with aclosing(device), trio.open_nursery() as nursery:
        nursery.start_soon(Bridge(nodes := SlowNodes(nursery, [], greets=False)).serve, far)
        for _ in range(3):
            await device.send(request(Command.WRITE, 1, 512))
            assert await device.receive() == simple_reply(1, Errno.EIO)
        assert trio.current_time() < 3800
        nodes.delays_s = [9999, 0]  # a failover is hidden again
        await trio.sleep(100)
        await device.send(request(Command.WRITE, 1, 512))
        assert await device.receive() == simple_reply(1)
        nursery.cancel_scope.cancel()


async def test_a_full_bridge_notices_that_its_device_has_closed(autojump_clock, monkeypatch):
    monkeypatch.setattr("storage.csi.bridge.IN_FLIGHT_BYTES_MAX", 100)
    device, far = stream_pair()
    async with aclosing(device):
        await device.send(request(Command.WRITE, 1, 512))
    async with trio.open_nursery() as nursery:
        with trio.fail_after(10):
            assert not await Bridge(SlowNodes(nursery, [1], greets=True)).serve(far)


@pytest.mark.parametrize(
    "lookup",
    [TokenError("revoked"), MissingError("no volume"), Mock(attachments=[])],
    ids=["revoked token", "another pool", "another pool with that name"],
)
async def test_an_attachment_has_ended_only_once_a_node_refuses_it(autojump_clock, lookup):
    network = Mock(connect=AsyncMock(side_effect=[ConnectionError(), ExportError(NO_EXPORT)]))
    client = Mock(get=AsyncMock(side_effect=[lookup] * 2))
    upstream = Upstream(network, client, Target("disk", "", "", ["node"]))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(upstream.watch)
        for is_revoked in (False, True):
            await upstream.connect()
            await trio.sleep(10)
            assert upstream.is_revoked == is_revoked


async def test_a_stopping_connector_serves_io_until_a_resize_ends(autojump_clock, monkeypatch):
    class Resizing(LoopDevice):
        async def _start(self, nursery):
            nursery.start_soon(self.bridge.serve, far)

        async def _set_size(self, size_bytes):
            connector.cancel_scope.cancel()
            await kernel.send(request(Command.WRITE, 1, 512))
            replies.append(await kernel.receive())

    monkeypatch.setattr("storage.csi.mounts.size_of", lambda _: 0)
    (kernel, far), replies = stream_pair(), []
    async with aclosing(kernel), trio.open_nursery() as cluster, trio.open_nursery() as connector:
        nodes = SlowNodes(cluster, [1], greets=True)
        nodes.size_bytes = 512
        await connector.start((device := Resizing(Bridge(nodes), None, "", is_read_only=False)).run)
        await device.resize(512)
    assert replies == [simple_reply(1)]


@pytest.mark.parametrize("trusted", range(4))
async def test_an_authority_from_before_key_rotations_is_enough(trusted):
    keys = tuple(distinct_bytes(32, number) for number in range(4))
    authorities = authorities_of("cluster", Versions(keys[-1], keys[-1:], keys))
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    client.load_verify_locations(cadata=authorities[trusted].public_pem.decode())
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    with memory_file(issue_chain(real_world(), authorities, [FAILOVER_TLS_NAME])) as path:
        server.load_cert_chain(path)
    near, far = stream_pair()
    async with aclosing(near), aclosing(far), trio.open_nursery() as nursery:
        nursery.start_soon(lambda: secure(far, server, server_side=True))
        await secure(near, client, hostname=FAILOVER_TLS_NAME)
