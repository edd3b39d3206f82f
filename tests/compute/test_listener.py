"""A host's door opens for the ticket that it waits for, over TLS where nodes speak that."""

from pathlib import Path

import pytest
import trio
import trustme

from atoll.crypto.node_tls import NodesSettings
from atoll.world import real_world
from compute.agent.listener import HostListener, connect_to_host

TICKET, OTHER = "ab" * 32, "cd" * 32


@pytest.fixture
async def listener(tmp_path: Path, nursery: trio.Nursery) -> HostListener:
    authority, own, trusted = trustme.CA(), tmp_path / "own.pem", tmp_path / "trusted.pem"
    authority.cert_pem.write_to_path(trusted)
    authority.issue_cert("node").private_key_and_cert_chain_pem.write_to_path(own)
    nodes = NodesSettings(tls_certificate=own, tls_key=own, tls_authority=trusted)
    listener = HostListener(real_world(), str(tmp_path / "door"), nodes)

    async def greet() -> None:
        async with listener.admit(TICKET) as stream:
            await stream.send_frame(b"hello")

    await nursery.start(listener.serve)
    nursery.start_soon(greet)
    return listener


async def visit(listener: HostListener, ticket: str, *, has_tls: bool = True) -> bytes:
    tls = listener.client_tls if has_tls else None
    async with connect_to_host(listener.world, tls, listener.address, ticket) as stream:
        return await stream.receive_frame()


async def test_a_ticket_opens_it_once(listener: HostListener) -> None:
    with pytest.raises(ConnectionError):
        await visit(listener, TICKET, has_tls=False)
    with trio.move_on_after(0.1):
        pytest.fail(f"another ticket got {await visit(listener, OTHER)}")
    assert await visit(listener, TICKET) == b"hello"
    with trio.move_on_after(0.1):
        pytest.fail(f"a used ticket got {await visit(listener, TICKET)}")
