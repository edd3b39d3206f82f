"""Native TLS works with Python's, and refuses the peers that `atoll.crypto.node_tls` refuses."""

import random
import socket
import ssl
from contextlib import aclosing, asynccontextmanager, suppress
from datetime import UTC, datetime

import pytest
import trio
import trustme

from atoll.crypto.certificates import memory_file
from atoll.world.real import SocketStream
from atoll.world.tls import secure
from native.connection import NativeStream, NativeTls


def native_tls(issuer, trusted=None):
    pem = issuer.issue_cert("node").private_key_and_cert_chain_pem.bytes()
    with memory_file(pem) as own, memory_file((trusted or issuer).cert_pem.bytes()) as authority:
        return NativeTls(own, own, authority if trusted else None)


def python_client(authority, version=ssl.TLSVersion.TLSv1_3):
    authority.configure_trust(context := ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
    context.maximum_version = version
    return context


@asynccontextmanager
async def sockets():
    near, far = map(SocketStream, socket.socketpair())
    async with (
        aclosing(near),
        aclosing(NativeStream(far)) as server,
        trio.open_nursery() as nursery,
    ):
        yield near, server, nursery


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
async def test_more_than_the_buffers_hold_arrives_in_order(version):
    authority, data, echoed = trustme.CA(), random.Random(1).randbytes(1_000_003), b""

    async def echo():
        await server.secure(native_tls(authority), server_side=True)
        await server.send(await server.receive_exactly(len(data) - 1))
        await server.send(await server.receive())  # decrypted already, so the socket is silent
        assert await server.receive() == b""

    async with sockets() as (near, server, nursery):
        nursery.start_soon(echo)
        client = await secure(near, python_client(authority, version), hostname="node")
        await client.send(data)
        while len(echoed) < len(data):
            echoed += await client.receive()
        await client.aclose()
    assert echoed == data
    with pytest.raises(ConnectionError, match="is closed"):
        await server.send(b"the descriptor may have another use now")


@pytest.mark.parametrize("reason", ["not return a certificate", "has expired", "protocol"])
async def test_a_node_needs_tls_1_3_and_a_current_certificate(reason):
    context = python_client(authority := trustme.CA())
    if reason == "protocol":
        context.maximum_version = ssl.TLSVersion.TLSv1_2
    elif reason == "has expired":
        expired = authority.issue_cert("node", not_after=datetime(2020, 1, 1, tzinfo=UTC))
        expired.configure_cert(context)

    async def connect():
        with suppress(ConnectionError):
            await secure(near, context, hostname="node")

    async with sockets() as (near, server, nursery):
        nursery.start_soon(connect)
        with pytest.raises(ConnectionError, match=reason):
            await server.secure(native_tls(authority, authority), server_side=True)
        with pytest.raises(ConnectionError, match=reason):
            await server.receive()


def test_a_file_without_a_certificate_is_refused():
    with memory_file(b"text") as path, pytest.raises(ValueError, match="cannot load the certif"):
        NativeTls(path, path)


@pytest.mark.parametrize("method", ["send", "receive_into"])
async def test_an_error_does_not_keep_the_buffer_exported(method):
    buffer = memoryview(bytearray(9))
    async with sockets() as (_, server, _):
        await server.aclose()
        with pytest.raises(ConnectionError) as failure:
            await getattr(server, method)(buffer)
    assert failure.tb
    buffer.release()
