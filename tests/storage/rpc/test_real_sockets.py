"""The same over TCP and TLS: certificates of the cluster's authority, on both sides."""

from __future__ import annotations

import random
import socket
from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path
from unittest.mock import Mock

import pytest
import trio
import trustme
from trio.testing import wait_all_tasks_blocked

from atoll.crypto.node_tls import client_tls, server_tls
from atoll.world import real_world
from atoll.world.real import SocketStream
from atoll.world.simulated import simulated_world
from atoll.world.tls import secure
from benchmarks.load import free_port
from native.connection import NativeTls
from storage.rpc.errors import NotSentError
from storage.rpc.handshake import ANOTHER_KEY
from storage.rpc.hello import handshake_key
from storage.rpc.message import CALL, PING, encode
from storage.rpc.server import RpcServer
from storage.rpc.wire import Wire
from tests.distinct import distinct_bytes
from tests.storage.rpc.rpc_pair import identity, pair, short

Files = tuple[Path, Path, Path]


def free_address() -> str:
    return f"127.0.0.1:{free_port()}"


@pytest.fixture(scope="module")
def issue(tmp_path_factory: pytest.TempPathFactory) -> Callable[[trustme.CA, trustme.CA], Files]:
    def files(signer: trustme.CA, trusted: trustme.CA) -> Files:
        folder = tmp_path_factory.mktemp("tls")
        leaf = signer.issue_cert("node.cluster.example")
        leaf.cert_chain_pems[0].write_to_path(folder / "certificate.pem")
        leaf.private_key_pem.write_to_path(folder / "key.pem")
        trusted.cert_pem.write_to_path(folder / "authority.pem")
        return folder / "certificate.pem", folder / "key.pem", folder / "authority.pem"

    return files


@pytest.fixture(scope="module")
def authority() -> trustme.CA:
    return trustme.CA()


async def test_tcp() -> None:
    async with pair(real_world(), address=free_address()) as made:
        with trio.fail_after(10):
            for size in (0, 100, 3_000_000):
                reply = await made.peer.call("echo_later", (size,), 5.0, distinct_bytes(size))
                assert (reply.value, bytes(reply.data)) == ((size,), distinct_bytes(size))


async def test_the_kernel_may_queue_large_frames() -> None:
    async with pair(real_world(), address=free_address()) as nodes:
        sock = (await nodes.peer.bulk(5.0))._wire._socket._sock
        assert sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_NOTSENT_LOWAT) == 0


@pytest.fixture
def tcp():
    """Yield a plain socket, and the stream at its other end."""
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        socket.create_connection(server.getsockname()) as sender,
        server.accept()[0] as receiver,
    ):
        sender.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        yield sender, SocketStream(receiver)


async def test_a_large_frame_in_many_packets_wakes_its_receiver_once(tcp) -> None:
    sender, stream = tcp
    wire, data = Wire(stream, 2**20), random.Random(1).randbytes(100_000)
    frame = b"".join(encode(CALL, 1, None, data, 2**20))
    sender.sendall(frame[:10_000])
    assert await wire.receive() == []

    async def send_rest() -> None:
        for at in range(10_000, len(frame), 10_000):
            await wait_all_tasks_blocked()
            sender.sendall(frame[at : at + 10_000])

    with trio.fail_after(10):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(send_rest)
            messages = await wire.receive()
        assert [message.data for message in messages] == [data]
        sender.sendall(encode(PING, 0, None, b"", 2**20)[0])
        assert [message.kind for message in await wire.receive()] == [PING]


async def test_a_large_frame_that_trickles_in_is_no_silence(tcp) -> None:
    sender, stream = tcp
    wire, frame = Wire(stream, 2**20), b"".join(encode(CALL, 1, None, bytes(100_000), 2**20))
    sender.sendall(frame[:10_000])
    await wire.receive()
    heard_at = wire.heard_at
    with trio.fail_after(10):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(wire.receive)
            await wait_all_tasks_blocked()
            sender.sendall(frame[10_000:10_001])
            await wire.rest(0.01)
    assert wire.heard_at > heard_at


def native(*files):
    return lambda: NativeTls(*files)


@pytest.mark.parametrize(
    "kinds", [(None, None), (native, native), (native, client_tls), (server_tls, native)]
)
async def test_more_than_a_socket_takes_at_once_arrives_in_order(issue, authority, kinds) -> None:
    async def echo(size: int) -> None:
        data = random.Random(size).randbytes(size)
        assert (await nodes.peer.call("echo_later", (), 5.0, data)).data == data

    tls = tuple(kind and kind(*issue(authority, authority)) for kind in kinds)
    async with (
        pair(real_world(), address=free_address(), tls=tls) as nodes,
        trio.open_nursery() as nursery,
    ):
        for size in (5, 20_000, 70_000, 4_000_001, 7, 3_000_000, 65_536, 2_000_000, 1):
            nursery.start_soon(echo, size)


@pytest.mark.parametrize("world", [real_world(), simulated_world(1)], ids=["tcp", "memory"])
async def test_tls(issue, authority, world) -> None:  # type: ignore[no-untyped-def]
    files = issue(authority, authority)
    contexts = server_tls(*files), client_tls(*files)
    async with pair(world, address=free_address(), tls=contexts) as made:
        with trio.fail_after(10):
            for size in (0, 100, 3_000_000):
                reply = await made.peer.call("echo", (size,), 5.0, distinct_bytes(size))
                assert (reply.value, bytes(reply.data)) == ((size,), distinct_bytes(size))


@pytest.mark.parametrize("is_damaged", [False, True])
async def test_tls_records_that_arrive_together(issue, authority, is_damaged) -> None:
    files, network = issue(authority, authority), simulated_world(1).network
    listener = await network.listen("/tls")
    plain, data = await network.connect("/tls"), random.Random(1).randbytes(100_000)

    async def send() -> None:
        stream = await secure(plain, client_tls(*files))
        if is_damaged:
            forward = plain.send
            plain.send = lambda records: forward(records[:-20] + bytes(20))
        await stream.send(data)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(send)
        stream = await secure(await listener.accept(), server_tls(*files), server_side=True)
        with pytest.raises(ConnectionResetError) if is_damaged else nullcontext():
            assert await stream.receive() == data


@pytest.mark.parametrize("kinds", [(server_tls, client_tls), (native, native)])
@pytest.mark.parametrize("side", ["server", "caller", "none"])
@pytest.mark.slow
@pytest.mark.timing
async def test_a_side_that_the_authority_did_not_sign(issue, authority, side, kinds):
    other = trustme.CA()
    server = issue(other if side == "server" else authority, authority)
    caller = issue(other if side == "caller" else authority, authority)
    tls = kinds[0](*server), None if side == "none" else kinds[1](*caller)
    settings = short(handshake_s=0.3, patience_s=0.3)
    with trio.fail_after(10):
        async with pair(real_world(), settings=settings, address=free_address(), tls=tls) as made:
            with pytest.raises(NotSentError):
                await made.peer.call("echo", (), 2.0)
            assert made.server.connections == 0
            assert made.peer.trouble


async def test_tls_alone_is_no_proof(issue, authority) -> None:  # type: ignore[no-untyped-def]
    files = issue(authority, authority)
    contexts = server_tls(*files), client_tls(*files)
    stranger = identity(key=handshake_key(b"another"))
    with trio.fail_after(10):
        async with pair(real_world(), address=free_address(), tls=contexts, ours=stranger) as made:
            with pytest.raises(NotSentError, match=ANOTHER_KEY):
                await made.peer.call("echo", (), 2.0)


async def test_a_server_that_is_cancelled_as_it_accepts_closes_the_connection():
    world, address, accepted = real_world(), free_address(), []
    listener = await world.network.listen(address)
    client = await world.network.connect(address)

    async def accept():
        accepted.append(await listener.accept())
        scope.cancel()
        return accepted[0]

    server = RpcServer(world, identity(), {}, short(), divert=lambda _: trio.sleep_forever())
    with trio.CancelScope() as scope:
        await server.serve(Mock(accept=accept, aclose=listener.aclose), trio.Event())
    with trio.fail_after(5):
        assert not await client.receive_into(memoryview(bytearray(1)))
    await client.aclose()
