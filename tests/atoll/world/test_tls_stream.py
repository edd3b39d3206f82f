"""`TlsStream` keeps the contract of a stream, with our own code or trio's on the other side."""

import random
import socket
import ssl
from contextlib import asynccontextmanager

import pytest
import trio
import trustme
from trio.testing import wait_all_tasks_blocked

from atoll.world.real import SocketStream
from atoll.world.tls import secure

HOST = "node.example"
DATA = random.Random(1).randbytes(1_000_000)


@pytest.fixture(scope="module", params=[ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3], ids=str)
def contexts(request):
    authority = trustme.CA()
    server, client = map(ssl.SSLContext, (ssl.PROTOCOL_TLS_SERVER, ssl.PROTOCOL_TLS_CLIENT))
    authority.issue_cert(HOST).configure_cert(server)
    authority.configure_trust(client)
    server.maximum_version = request.param
    return server, client


@asynccontextmanager
async def connected(contexts, *, server_side=False, hostname=HOST):
    """Yield our stream, the socket below it, and trio's stream at the other end."""
    near, far = socket.socketpair()
    ours, theirs = contexts if server_side else reversed(contexts)
    names = ("", hostname) if server_side else (hostname, None)
    transport = trio.SocketStream(trio.socket.from_stdlib_socket(far))
    peer = trio.SSLStream(transport, theirs, server_side=not server_side, server_hostname=names[1])
    with near, far, transport.socket, trio.fail_after(10):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(peer.do_handshake)
            stream = await secure(
                SocketStream(near), ours, server_side=server_side, hostname=names[0]
            )
        yield stream, near, peer


async def receive_all(receive, size_bytes):
    data = b""
    while len(data) < size_bytes and (piece := await receive()):
        data += piece
    return data


@pytest.mark.parametrize("server_side", [False, True])
async def test_both_directions_work_at_once(contexts, server_side):
    async with connected(contexts, server_side=server_side) as (stream, _, peer):

        async def echo():
            await peer.send_all(await receive_all(peer.receive_some, len(DATA)))

        await stream.send(b"")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(stream.send, DATA)
            nursery.start_soon(echo)
            assert await receive_all(stream.receive, len(DATA)) == DATA


@pytest.mark.parametrize("has_close_notify", [False, True])
async def test_data_before_the_end_is_received(contexts, has_close_notify):
    async with connected(contexts) as (stream, _, peer):
        await peer.send_all(b"first")
        await peer.send_all(b"last")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(peer.unwrap if has_close_notify else peer.transport_stream.send_eof)
            await wait_all_tasks_blocked()
            assert [await stream.receive() for _ in range(3)] == [b"firstlast", b"", b""]
            nursery.cancel_scope.cancel()


async def test_a_cancelled_receive_loses_nothing(contexts):
    async with connected(contexts) as (stream, _, peer):
        records, send = [], peer.transport_stream.send_all

        async def keep(data):
            records.append(data)

        peer.transport_stream.send_all = keep
        await peer.send_all(b"one record")
        await send(records[0][:-5])
        async with trio.open_nursery() as nursery:
            nursery.start_soon(stream.receive)
            await wait_all_tasks_blocked()
            nursery.cancel_scope.cancel()
        await send(records[0][-5:])
        assert await stream.receive() == b"one record"


async def test_nothing_follows_a_cancelled_send(contexts):
    async with connected(contexts) as (stream, _, _):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(stream.send, DATA)
            await wait_all_tasks_blocked()
            nursery.cancel_scope.cancel()
        with pytest.raises(ConnectionResetError, match="only in part"):
            await stream.send(b"more")


async def test_closing_ends_a_receive_and_later_calls(contexts):
    async with connected(contexts) as (stream, sock, _):

        async def receive():
            with pytest.raises(ConnectionResetError, match="closed"):
                await stream.receive()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(receive)
            await wait_all_tasks_blocked()
            await stream.aclose()
        await receive()
        assert sock.fileno() == -1


async def test_a_certificate_for_another_name_is_refused(contexts):
    with pytest.RaisesGroup(pytest.RaisesExc(ConnectionAbortedError, match="Hostname mismatch")):
        async with connected(contexts, hostname="other.example"):
            pass


async def test_a_server_sends_no_ticket_that_would_stay_unread(contexts):
    async with connected(contexts, server_side=True) as (stream, _, peer):
        await peer.send_all(b"request")
        assert await stream.receive() == b"request"
        assert not peer.transport_stream.socket.is_readable()
