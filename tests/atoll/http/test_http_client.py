"""Our client takes every form of answer that HTTP allows, and waits as long as it is told to."""

from __future__ import annotations

import tracemalloc
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import suppress
from typing import TypeAlias

import pytest
import trio
from trio.testing import MockClock

from atoll.http.client import HttpAnswer, HttpClient, HttpFailedError
from atoll.world import Listener, World, real_world
from atoll.world.simulated import simulated_world

ADDRESS = "store:80"
Step: TypeAlias = bytes | float
"""What a server says, or how long it says nothing."""


@pytest.fixture
def world() -> World:
    return simulated_world(1)


Answer: TypeAlias = Callable[..., Awaitable[HttpAnswer]]


@pytest.fixture
def answer(world: World, nursery: trio.Nursery) -> Answer:
    """Return what asks a server that has its answer ready; it hangs up at the end."""

    async def ask(*steps: Step, answer_s_max: float = 0.0) -> HttpAnswer:
        client = HttpClient(world, f"http://{ADDRESS}", 10, answer_s_max=answer_s_max)
        nursery.start_soon(_say, await world.network.listen(ADDRESS), steps)
        try:
            return await client.request("GET", "/", ())
        finally:
            await client.aclose()

    return ask


async def _say(listener: Listener, steps: Sequence[Step]) -> None:
    stream = await listener.accept()
    await stream.receive()
    with suppress(ConnectionError):  # the client need not wait for the end
        for step in steps:
            if isinstance(step, bytes):
                await stream.send(step)
            else:
                await trio.sleep(step)
    await stream.aclose()


async def test_an_answer_without_a_length_ends_with_the_connection(answer: Answer) -> None:
    found = await answer(b"HTTP/1.0 200 OK\r\nX-A: b\r\n\r\none, ", b"two")
    assert (found.status, found.headers, found.body) == (200, {"x-a": "b"}, b"one, two")


@pytest.mark.parametrize(
    "head", [b"Content-Length: 9\r\n\r\n", b"Transfer-Encoding: chunked\r\n\r\n9\r\n", b""]
)
async def test_half_an_answer_is_none(answer: Answer, head: bytes) -> None:
    with pytest.raises(HttpFailedError, match="closed the connection"):
        await answer(b"HTTP/1.1 200 OK\r\n" + head, b"half"[: len(head)])


@pytest.mark.parametrize("pause", [(), (1.0,)])
async def test_interim_answers_are_passed_over(
    answer: Answer, pause: Sequence[float], autojump_clock: MockClock
) -> None:
    interim = b"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n"
    found = await answer(interim, *pause, b"HTTP/1.1 204 No Content\r\nX-A: b\r\n\r\n")
    assert (found.status, found.headers) == (204, {"x-a": "b"})


async def test_an_answer_may_take_long_where_that_is_allowed(
    answer: Answer, autojump_clock: MockClock
) -> None:
    steps = (b"HTTP/1.1 200 OK\r\nContent-Length: 12\r\n\r\n", *[5.0, b" "] * 10, b"ok")
    with pytest.raises(HttpFailedError, match="within 10 s"):
        await answer(*steps)
    with pytest.raises(HttpFailedError, match="within 10 s"):
        await answer(*steps, answer_s_max=40)
    assert (await answer(*steps, answer_s_max=60)).body == b" " * 10 + b"ok"


async def refuse(stream: trio.SocketStream) -> None:
    """Answer a request from its head alone."""
    await stream.receive_some()
    await stream.send_all(b"HTTP/1.1 403 No\r\nContent-Length: 2\r\n\r\nno")


async def refuse_and_hang_up(stream: trio.SocketStream) -> None:
    await refuse(stream)
    await stream.aclose()


async def refuse_and_wait(stream: trio.SocketStream) -> None:
    await refuse(stream)
    await trio.sleep_forever()


@pytest.mark.parametrize("serve", [refuse_and_hang_up, refuse_and_wait])
async def test_an_answer_may_come_before_all_was_sent(
    serve: Callable[[trio.SocketStream], Awaitable[None]],
) -> None:
    is_closed = False

    async def body() -> AsyncGenerator[bytes]:
        nonlocal is_closed
        try:
            for _ in range(1000):
                yield bytes(1 << 20)
        finally:
            is_closed = True

    async with trio.open_nursery() as nursery:
        (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
        nursery.start_soon(trio.serve_listeners, serve, [listener])
        url = f"http://127.0.0.1:{listener.socket.getsockname()[1]}"
        client = HttpClient(real_world(), url, 5)
        found = await client.request("PUT", "/", (), body(), 1000 << 20)
        assert (found.status, found.body, is_closed) == (403, b"no", True)
        nursery.cancel_scope.cancel()


async def test_a_body_that_cannot_be_read_says_so(world: World) -> None:
    async def body() -> AsyncGenerator[bytes]:
        yield b"a"
        raise LookupError("lost")

    await world.network.listen(ADDRESS)
    client = HttpClient(world, f"http://{ADDRESS}", 10)
    with pytest.raises(LookupError, match="lost"):
        await client.request("PUT", "/", (), body(), 2)


async def test_a_body_of_unknown_size_is_sent_in_chunks(
    world: World, nursery: trio.Nursery
) -> None:
    received: list[bytes] = []

    async def take(listener: Listener) -> None:
        stream = await listener.accept()
        while not b"".join(received).endswith(b"\r\n0\r\n\r\n"):
            received.append(await stream.receive())
        await stream.send(b"HTTP/1.1 201 Created\r\nContent-Length: 0\r\n\r\n")

    async def body() -> AsyncGenerator[bytes]:
        for piece in (b"one, ", b"", b"two" * 5):
            yield piece

    nursery.start_soon(take, await world.network.listen(ADDRESS))
    client = HttpClient(world, f"http://{ADDRESS}", 10)
    assert (await client.request("PUT", "/", (), body())).status == 201
    head, _, told = b"".join(received).partition(b"\r\n\r\n")
    assert b"Transfer-Encoding: chunked" in head
    assert b"Content-Length" not in head
    assert told == b"5\r\none, \r\nf\r\n" + b"two" * 5 + b"\r\n0\r\n\r\n"
    await client.aclose()


@pytest.mark.parametrize("missing", [0, 1])
async def test_a_body_is_freed_without_the_garbage_collector(answer: Answer, missing: int) -> None:
    body = bytes(1_000_000)
    head = b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % (len(body) + missing)
    tracemalloc.start()
    try:
        with suppress(HttpFailedError):
            await answer(head, body)
        snapshot = tracemalloc.take_snapshot()
    finally:
        tracemalloc.stop()
    kept = snapshot.filter_traces([tracemalloc.Filter(True, "*/atoll/http/client.py")])
    assert sum(trace.size for trace in kept.traces) < len(body) / 10
