"""Native HTTPS treats clients as Python's does, and costs little while they are idle or slow."""

import ctypes
import random
import socket
import ssl
from contextlib import asynccontextmanager

import pytest
import trio
import trustme
from cryptography.hazmat.primitives import serialization
from trio.testing import wait_all_tasks_blocked

from atoll.errors import RefusedError
from atoll.http import tls_context
from atoll.world.real import SystemClock
from native.https import Https

AUTHORITY = trustme.CA()
CERTIFICATE = AUTHORITY.create_child_ca().issue_cert("store")
"""Clients trust it only if the server sends the whole chain."""
DATA = random.Random(1).randbytes(500_000)


@pytest.fixture
def pem(tmp_path):
    CERTIFICATE.private_key_and_cert_chain_pem.write_to_path(tmp_path / "server.pem")
    return tmp_path / "server.pem"


def client_context():
    AUTHORITY.configure_trust(context := ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
    return context


def tls_stream(sock, context, **options):
    return trio.SSLStream(
        trio.SocketStream(trio.socket.from_stdlib_socket(sock)), context, **options
    )


@asynccontextmanager
async def connected(secure, context):
    """Yield the client's stream and the result of `secure`, which is None if it has refused."""

    async def connect():
        try:
            await client.do_handshake()
        except trio.BrokenResourceError:
            nursery.cancel_scope.cancel()

    near, far = socket.socketpair()
    far.setblocking(False)
    far.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 8192)
    with far:
        client, server = tls_stream(near, context, server_hostname="store"), None
        async with client.transport_stream:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(connect)
                try:
                    server = await secure(far)
                except (OSError, trio.BrokenResourceError):
                    nursery.cancel_scope.cancel()
            yield client, server


async def receive_exactly(receive, size_bytes):
    data = b""
    while len(data) < size_bytes:
        data += (piece := await receive(size_bytes - len(data)))
        assert piece
    return data


@pytest.mark.filterwarnings("ignore:ssl.TLSVersion.TLSv1_1 is deprecated")
async def test_it_accepts_the_same_versions_and_ciphers_as_python(pem):
    reference, https = tls_context(pem, pem), Https(pem, pem, SystemClock())

    async def secure_in_python(sock):
        stream = tls_stream(sock.dup(), reference, server_side=True)
        async with stream.transport_stream:
            await stream.do_handshake()
        return stream

    async def outcome(secure):
        async with connected(secure, context) as (client, server):
            return server and (client.version(), client.selected_alpn_protocol())

    context, outcomes = client_context(), set()
    context.set_alpn_protocols(["h2", "http/1.1"])
    context.set_ciphers("ECDSA:@SECLEVEL=0")
    offers = [(ssl.TLSVersion.TLSv1_1, "ALL"), (ssl.TLSVersion.TLSv1_3, "ALL")]
    names = [cipher["name"] for cipher in context.get_ciphers() if cipher["protocol"] != "TLSv1.3"]
    offers += [(ssl.TLSVersion.TLSv1_2, name) for name in names]
    for version, ciphers in offers:
        context.minimum_version = context.maximum_version = version
        context.set_ciphers(f"{ciphers}:@SECLEVEL=0")
        outcomes.add(expected := await outcome(secure_in_python))
        assert await outcome(https.secure) == expected, (version, ciphers)
    assert outcomes == {None, ("TLSv1.2", "http/1.1"), ("TLSv1.3", "http/1.1")}


def test_a_key_with_a_password_is_refused_with_the_remedy(pem):
    key = serialization.load_pem_private_key(CERTIFICATE.private_key_pem.bytes(), None)
    encryption = serialization.BestAvailableEncryption(b"password")
    locked = pem.with_name("key.pem")
    locked.write_bytes(
        key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, encryption)
    )
    with pytest.raises(RefusedError, match="protected by a password"):
        Https(pem, locked, SystemClock())


async def test_the_progress_of_a_slow_client_is_seen(pem):
    """The server drops a client whose count of moved bytes stands still."""
    secure, received = Https(pem, pem, SystemClock()).secure, b""
    async with connected(secure, client_context()) as (client, server):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(server.send, [DATA])
            while len(received) < len(DATA):
                received += await client.receive_some(4096)
                await wait_all_tasks_blocked()
                assert -4096 <= server.moved_bytes - len(received) < 100_000
    assert (received == DATA, server.moved_bytes) == (True, len(DATA))


def allocated_bytes():
    """Return how much memory malloc has given out; see mallinfo2(3)."""

    class Usage(ctypes.Structure):
        _fields_ = (("fields", ctypes.c_size_t * 10),)

    mallinfo2 = getattr(ctypes.CDLL(None), "mallinfo2", None)
    if mallinfo2 is None:
        pytest.skip("the C library has no mallinfo2")
    mallinfo2.restype = Usage
    _, _, _, _, mapped_bytes, _, _, heap_bytes, _, _ = mallinfo2().fields
    return mapped_bytes + heap_bytes


@pytest.mark.parametrize("transfers", [(), ("download", "upload"), ("upload", "download")])
async def test_an_idle_connection_keeps_no_buffers(pem, transfers):
    async def upload():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(client.send_all, DATA)
            assert await receive_exactly(server.receive, len(DATA)) == DATA

    async def download():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(server.send, [DATA])
            assert await receive_exactly(client.receive_some, len(DATA)) == DATA

    secure, context, servers = Https(pem, pem, SystemClock()).secure, client_context(), []
    for _ in range(8):
        async with connected(secure, context) as (client, server):
            for transfer in transfers:
                await (upload() if transfer == "upload" else download())
            servers.append(server)
    before_bytes = allocated_bytes()
    del servers[:-1]
    assert 7 * 1024 < before_bytes - allocated_bytes() < 7 * 50_000
