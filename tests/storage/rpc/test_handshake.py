"""Who does not belong here is told why, on both sides, and gets nothing else."""

from __future__ import annotations

from typing import Any

import msgpack
import pytest
import trio
import trio.testing
from hypothesis import given, settings
from hypothesis import strategies as st

from atoll.world import World
from atoll.world.simulated import simulated_world
from storage.model.features import FEATURE_RECORDS, NAMES, SHARDS
from storage.rpc import hello as hellos
from storage.rpc import peer as peers
from storage.rpc import server as servers
from storage.rpc.errors import PeerRefusedError, ProtocolError
from storage.rpc.handshake import ANOTHER_KEY, Identity
from storage.rpc.hello import Hello, handshake_key, pack_hello, prove, unpack_hello
from storage.rpc.message import CALL
from storage.rpc.message import HELLO as HELLO_KIND
from storage.rpc.wire import Wire
from tests.storage.rpc.rpc_pair import ADDRESS, HELLO, KEY, RINGS, SETTINGS, identity, pair, short

Clock = trio.testing.MockClock
Lines = list[dict[str, Any]]


@pytest.fixture
def world() -> World:
    return simulated_world(1)


class _Log:
    def __init__(self, lines: Lines) -> None:
        self._lines = lines

    def warning(self, event: str, **facts: object) -> None:
        self._lines.append({"event": event, **facts})

    def error(self, event: str, error: object = None, **facts: object) -> None:
        self._lines.append({"event": event, "error": error, **facts})


@pytest.fixture
def logged(monkeypatch: pytest.MonkeyPatch) -> dict[str, Lines]:
    lines: dict[str, Lines] = {"peer": [], "server": []}
    monkeypatch.setattr(peers, "log", _Log(lines["peer"]))
    monkeypatch.setattr(servers, "log", _Log(lines["server"]))
    return lines


WRONG = {
    "cluster": (
        identity(HELLO._replace(cluster_id="dd" * 16)),
        f"cluster id is {'dd' * 16}, it should be {'c1' * 16}",
    ),
    "salt": (
        identity(HELLO._replace(salt_fingerprint=bytes(16))),
        "the hash salt's fingerprint is 00000000000000000000000000000000, it should be "
        + HELLO.salt_fingerprint.hex(),
    ),
    "version": (
        identity(HELLO._replace(versions=(7, 8))),
        "protocol version is 7 or 8, it should be 3 or 2",
    ),
    "lineage": (
        identity(HELLO._replace(rings={"objects-0": ("ff" * 16, 3)})),
        f"the lineage of ring objects-0 is {'ff' * 16}, it should be {'ab' * 16}",
    ),
    "key": (identity(key=handshake_key(b"another")), ANOTHER_KEY),
}


@pytest.mark.parametrize("what", WRONG)
async def test_a_caller_that_does_not_belong_here(
    what: str, world: World, autojump_clock: Clock, logged: dict[str, Lines]
) -> None:
    stranger, reason = WRONG[what]
    async with pair(world, ours=stranger) as made:
        for _ in range(2):
            with pytest.raises(PeerRefusedError) as caught:
                await made.peer.call("echo", (), 60.0)
        assert caught.value.reason == reason
        assert made.server.connections == 0
        assert not made.peer.is_up
        await trio.sleep(60.0)
    assert {line["reason"] for line in logged["server"]} == {f"a node: {reason}"}
    assert [line["reason"] for line in logged["peer"]] == [f"{ADDRESS} refused us: {reason}"]


async def test_a_server_that_is_another_node(
    world: World, autojump_clock: Clock, logged: dict[str, Lines]
) -> None:
    async with pair(world, node_id="node-2") as made:
        with pytest.raises(PeerRefusedError, match="node id is node-1, it should be node-2"):
            await made.peer.call("echo", (), 60.0)
    assert "refused us: node id is node-1" in logged["server"][0]["reason"]
    assert logged["peer"][0]["reason"].startswith(f"{ADDRESS}: node id is node-1")


async def test_a_server_without_the_key_gets_no_calls(world: World, autojump_clock: Clock) -> None:
    """It answers the caller's proof whatever that is; the caller wants the server's as well."""
    heard: list[int] = []

    async def imposter(listener: Any) -> None:
        stream = await listener.accept()
        wire = Wire(stream, 1 << 16)
        first = await wire.next()
        wire.post(HELLO_KIND, 0, None, pack_hello(HELLO._replace(nonce=bytes(32))))
        await wire.flush()
        proof = await wire.next()
        wire.post(proof.kind, 0, proof.head)  # the caller's own
        await wire.flush()
        heard.extend((first.kind, proof.kind, (await wire.next()).kind))

    listener = await world.network.listen(ADDRESS)
    peer = peers.Peer(world, identity(), ADDRESS, SETTINGS)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(imposter, listener)
        nursery.start_soon(peer.run)
        with pytest.raises(PeerRefusedError, match=ANOTHER_KEY):
            await peer.call("echo", (), 60.0)
        await trio.testing.wait_all_tasks_blocked()
        nursery.cancel_scope.cancel()
    assert CALL not in heard
    assert len(heard) == 3


async def test_rings_of_other_versions_and_rings_that_one_side_lacks(
    world: World, autojump_clock: Clock
) -> None:
    mine = HELLO._replace(node_id="n", rings={"objects-0": ("ab" * 16, 9), "objects-1": ("0", 1)})
    async with pair(world, ours=identity(mine), node_id="node-1") as made:
        assert (await made.peer.call("echo", (1,), 5.0)).value == (1,)
        assert made.peer.hello is not None
        assert made.peer.hello.rings == RINGS
        assert made.peer.hello.node_id == "node-1"


async def test_refusal_ends_when_the_reason_does(world: World, autojump_clock: Clock) -> None:
    """A cluster is joined, a ring replaced: nothing has to be started again."""
    shown = [HELLO._replace(cluster_id="0")]
    async with pair(world, ours=Identity(lambda: shown[0], KEY)) as made:
        with pytest.raises(PeerRefusedError):
            await made.peer.call("echo", (), 60.0)
        shown[0] = HELLO
        await trio.sleep(2 * SETTINGS.reconnect_s_max)
        assert (await made.peer.call("echo", (1,), 5.0)).value == (1,)


@pytest.mark.parametrize("sent", [b"", b"GET / HTTP/1.1\r\n\r\n", bytes(40), b"\0\0\0\5half"])
async def test_who_speaks_something_else_or_nothing(
    sent: bytes, world: World, autojump_clock: Clock, logged: dict[str, Lines]
) -> None:
    async with pair(world) as made:
        stream = await world.network.connect(ADDRESS)
        if sent:
            await stream.send(sent)
        with trio.fail_after(SETTINGS.handshake_s + 1):
            while await stream.receive():
                pass
        assert (await made.peer.call("echo", (1,), 5.0)).value == (1,)
    assert len(logged["server"]) == 1
    assert logged["server"][0]["event"] == "a connection was refused"


async def test_a_server_that_says_nothing_costs_a_bounded_time(
    world: World, autojump_clock: Clock
) -> None:
    await world.network.listen(ADDRESS)
    peer = peers.Peer(world, identity(), ADDRESS, short(patience_s=9.0))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(peer.run)
        await trio.sleep(SETTINGS.handshake_s + 0.01)
        assert "no handshake" in peer.trouble
        nursery.cancel_scope.cancel()


PROPERTY = settings(max_examples=150, deadline=None, derandomize=True)
HELLOS = st.builds(
    Hello,
    st.text(max_size=8),
    st.text(max_size=8),
    st.binary(max_size=16),
    st.dictionaries(st.text(max_size=3), st.tuples(st.text(max_size=3), st.integers(0, 9))),
    st.lists(st.integers(0, 9), max_size=3).map(tuple),
    st.binary(min_size=32, max_size=32),
    st.frozensets(st.text(max_size=3), max_size=3),
    number=st.integers(0, 4095),
    epoch=st.none() | st.integers(0, 2**63),
)


@PROPERTY
@given(HELLOS)
def test_hellos_come_out_as_they_went_in(hello: Hello) -> None:
    assert unpack_hello(pack_hello(hello)) == hello


@PROPERTY
@given(HELLOS, st.integers(0, 10_000), st.integers(0, 255))
def test_what_is_no_hello(hello: Hello, at: int, value: int) -> None:
    data = bytearray(pack_hello(hello))
    data[at % len(data)] = value
    for one in (bytes(data), bytes(data[: at % len(data)])):
        try:
            unpack_hello(one)
        except ProtocolError:
            pass


def test_an_older_node_announces_no_address() -> None:
    hello = HELLO._replace(nonce=bytes(32), number=2, address="a:1", epoch=7)
    fields = msgpack.unpackb(pack_hello(hello))
    assert fields[10:] == [2, "a:1", 7]
    assert not unpack_hello(msgpack.packb(fields[:10])).address


def test_an_older_node_announces_no_features() -> None:
    fields = msgpack.unpackb(pack_hello(HELLO._replace(nonce=bytes(32))))
    assert unpack_hello(msgpack.packb(fields)).features == NAMES
    misnumbered = hellos.announced_in(unpack_hello(msgpack.packb([*fields[:7], ["standings"]])))
    assert misnumbered.release == "0.3.0"
    assert (misnumbered.has(SHARDS), misnumbered.has(FEATURE_RECORDS)) == (True, False)
    assert not unpack_hello(msgpack.packb(fields[:7])).features


def test_a_proof_is_of_one_role_and_one_conversation() -> None:
    proofs = {
        prove(KEY, hellos.CALLER, b"a", b"b"),
        prove(KEY, hellos.SERVER, b"a", b"b"),
        prove(KEY, hellos.CALLER, b"b", b"a"),
        prove(KEY, hellos.CALLER, b"ab", b""),
        prove(handshake_key(b"x"), hellos.CALLER, b"a", b"b"),
    }
    assert len(proofs) == 5
    assert not hellos.is_proven(None, bytes(32))
    assert KEY not in pack_hello(HELLO)
