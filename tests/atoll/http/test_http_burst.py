"""Responses that wait for a burst: in order, whole, also when the socket takes only a part."""

from __future__ import annotations

import socket
from itertools import chain

import pytest
import trio
import trio.testing

from atoll.cohort import SIZE_MIN, is_alone, is_leader
from atoll.http.burst import Burst
from atoll.http.poller import Poller
from atoll.http.transport import SocketTransport
from tests.distinct import distinct_bytes


@pytest.fixture
def pair() -> tuple[socket.socket, socket.socket]:
    ours, theirs = socket.socketpair()
    for sock in (ours, theirs):
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
        sock.setblocking(False)
    return ours, theirs


async def received(sock: socket.socket) -> bytes:
    data = b""
    while True:
        await trio.lowlevel.wait_readable(sock)
        piece = sock.recv(1000)
        if not piece:
            return data
        data += piece


async def test_what_the_socket_does_not_take_follows_in_order(
    pair: tuple[socket.socket, socket.socket],
) -> None:
    ours, theirs = pair
    burst = Burst()
    transport = SocketTransport(ours, burst)
    bodies = [distinct_bytes(30_000, seed=n) for n in range(4)]
    with theirs:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(burst.run)

            async def send() -> None:
                await transport.send_last([bodies[0][:10], bodies[0][10:]])
                await transport.send_last([bodies[1]])
                await trio.testing.wait_all_tasks_blocked()
                await transport.send([memoryview(bodies[2])])
                await transport.send_last([bodies[3]])
                await transport.aclose()

            nursery.start_soon(send)
            assert await received(theirs) == b"".join(bodies)
            assert transport.moved_bytes == 120_000
            nursery.cancel_scope.cancel()


async def test_a_client_that_left_is_no_error_of_the_burst(
    pair: tuple[socket.socket, socket.socket],
) -> None:
    ours, theirs = pair
    burst = Burst()
    transport = SocketTransport(ours, burst)
    theirs.close()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(burst.run)
        await transport.send_last([b"x"])
        await trio.testing.wait_all_tasks_blocked()
        with pytest.raises(OSError):
            await transport.send([b"y"])
        transport.abort()
        nursery.cancel_scope.cancel()


async def test_a_connection_that_is_cut_off_ends_its_rest(
    pair: tuple[socket.socket, socket.socket],
) -> None:
    ours, theirs = pair
    burst = Burst()
    transport = SocketTransport(ours, burst)
    with theirs:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(burst.run)
            await transport.send_last([bytes(60_000)])
            await trio.testing.wait_all_tasks_blocked()
            transport.abort()
            await trio.testing.wait_all_tasks_blocked()
            nursery.cancel_scope.cancel()


async def test_a_poller_misses_neither_bytes_nor_the_end(
    pair: tuple[socket.socket, socket.socket],
) -> None:
    ours, theirs = pair
    poller = Poller(few_max=0)
    transport = SocketTransport(ours, None, poller)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(poller.run)
        theirs.send(b"ab")  # before anybody waits
        await trio.testing.wait_all_tasks_blocked()
        assert await transport.receive(1) == b"a"
        assert await transport.receive(10) == b"b"
        theirs.send(b"last")
        theirs.close()  # the end arrives with the bytes: one edge for both
        await trio.testing.wait_all_tasks_blocked()
        with trio.fail_after(5):
            assert await transport.receive(10) == b"last"
            assert await transport.receive(10) == b""
            assert await transport.receive(10) == b""
        transport.abort()
        nursery.cancel_scope.cancel()


async def test_who_waits_for_a_socket_that_is_closed_is_told(
    pair: tuple[socket.socket, socket.socket],
) -> None:
    ours, theirs = pair
    poller = Poller(few_max=0)
    transport = SocketTransport(ours, None, poller)
    told = trio.Event()

    async def wait() -> None:
        with pytest.raises(trio.ClosedResourceError):
            await transport.receive(1)
        told.set()

    with theirs:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(poller.run)
            nursery.start_soon(wait)
            await trio.testing.wait_all_tasks_blocked()
            transport.abort()
            with trio.fail_after(5):
                await told.wait()
            nursery.cancel_scope.cancel()


async def test_a_cancelled_wait_can_be_made_again(
    pair: tuple[socket.socket, socket.socket],
) -> None:
    ours, theirs = pair
    poller = Poller(few_max=0)
    transport = SocketTransport(ours, None, poller)
    with theirs:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(poller.run)
            with trio.move_on_after(0.01):
                await transport.receive(1)
            theirs.send(b"x")
            with trio.fail_after(5):
                assert await transport.receive(1) == b"x"
            transport.abort()
            nursery.cancel_scope.cancel()


async def test_no_byte_is_missed_while_a_crowd_comes_and_goes(pair):
    ours, theirs = pair
    poller = Poller(few_max=1)
    transport = SocketTransport(ours, None, poller)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(poller.run)
        for change in 2 * (poller.add, poller.forget):
            theirs.send(b"x")
            await trio.testing.wait_all_tasks_blocked()
            change(theirs.fileno())
            with trio.fail_after(5):
                assert await transport.receive(10) == b"x"
        transport.abort()
        nursery.cancel_scope.cancel()
    theirs.close()


async def test_a_connection_that_waits_after_its_poller_ended_still_gets_data():
    """At shutdown the poller's task can end before the connections' tasks do."""
    poller = Poller(few_max=0)
    with trio.CancelScope() as scope:
        scope.cancel()
        await poller.run()
    ours, theirs = trio.socket.socketpair()
    with ours, theirs, trio.fail_after(10):
        poller.add(ours.fileno())
        await theirs.send(b"x")
        await poller.wait(ours.fileno())
        assert await ours.recv(1) == b"x"


async def test_a_request_knows_whether_it_is_alone_or_leads_a_cohort() -> None:
    poller, alone, leading = Poller(), [], []
    pairs = [socket.socketpair() for _ in range(2 + SIZE_MIN)]

    async def serve(sock: socket.socket) -> None:
        await poller.wait(sock.fileno())
        alone.append(is_alone())
        leading.append(is_leader())

    async with trio.open_nursery() as nursery:
        nursery.start_soon(poller.run)
        for ours, _ in pairs:
            poller.add(ours.fileno())
            nursery.start_soon(serve, ours)
        for group in pairs[:1], pairs[1:2], pairs[2:]:
            await trio.testing.wait_all_tasks_blocked()
            for _, theirs in group:
                theirs.send(b"x")
        await trio.testing.wait_all_tasks_blocked()
        nursery.cancel_scope.cancel()
    for sock in chain(*pairs):
        sock.close()
    assert alone == [True, False] + [False] * SIZE_MIN
    assert leading == [False, False, True] + [False] * (SIZE_MIN - 1)
