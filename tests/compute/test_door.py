"""A host's door opens for the ticket that it waits for, over TLS where nodes speak that."""

from pathlib import Path

import pytest
import trio
import trustme

from atoll.node_tls import NodesSettings
from atoll.world import real_world
from compute.agent.listener import Door, knock

TICKET, OTHER = "ab" * 32, "cd" * 32


@pytest.fixture
async def door(tmp_path: Path, nursery: trio.Nursery) -> Door:
    authority, own, trusted = trustme.CA(), tmp_path / "own.pem", tmp_path / "trusted.pem"
    authority.cert_pem.write_to_path(trusted)
    authority.issue_cert("node").private_key_and_cert_chain_pem.write_to_path(own)
    nodes = NodesSettings(tls_certificate=own, tls_key=own, tls_authority=trusted)
    door = Door(real_world(), str(tmp_path / "door"), nodes)

    async def greet() -> None:
        async with door.admit(TICKET) as stream:
            await stream.send_frame(b"hello")

    await nursery.start(door.serve)
    nursery.start_soon(greet)
    return door


async def visit(door: Door, ticket: str, *, has_tls: bool = True) -> bytes:
    tls = door.client_tls if has_tls else None
    async with knock(door.world, tls, door.address, ticket) as stream:
        return await stream.receive_frame()


async def test_a_ticket_opens_it_once(door: Door) -> None:
    with pytest.raises(ConnectionError):
        await visit(door, TICKET, has_tls=False)
    with trio.move_on_after(0.1):
        pytest.fail(f"another ticket got {await visit(door, OTHER)}")
    assert await visit(door, TICKET) == b"hello"
    with trio.move_on_after(0.1):
        pytest.fail(f"a used ticket got {await visit(door, TICKET)}")
