"""Calls: answered, cancelled, late, broken, too many; on a simulated network and its clock."""

from __future__ import annotations

import sys
from typing import Any

import pytest
import trio
import trio.testing

from atoll.world import Stream, World
from atoll.world.simulated import simulated_world
from storage.rpc.connection import Reply
from storage.rpc.errors import (
    BrokenError,
    CallRefusedError,
    DiskFailedError,
    NotSentError,
    RemoteFaultError,
    RpcError,
    TimedOutError,
    WrongDeviceError,
    WrongRingError,
)
from storage.rpc.message import CALL, PING, RESULT
from storage.rpc.peer import Peer
from storage.rpc.server import CALLER_PATIENCE
from storage.rpc.session import Session
from tests.atoll.fairness.test_priority import start_in_order
from tests.distinct import distinct_bytes
from tests.storage.rpc.rpc_pair import ADDRESS, SETTINGS, handlers, identity, pair, short

Clock = trio.testing.MockClock
Data = bytes | memoryview


@pytest.fixture
def world() -> World:
    return simulated_world(1)


@pytest.mark.parametrize("method", ["echo", "echo_later"])
async def test_values_and_data_come_back(world: World, autojump_clock: Clock, method: str) -> None:
    async with pair(world) as made:
        for size in (0, 10, 20_000, 300_000, 2_000_000):
            data = distinct_bytes(size, seed=size)
            reply = await made.peer.call(method, (b"x", "y", 3, {"a": (1, None)}), 5.0, data)
            assert reply.value == (b"x", "y", 3, {"a": (1, None)})
            assert bytes(reply.data) == data


async def test_many_at_once_each_get_their_own(world: World, autojump_clock: Clock) -> None:
    found: dict[int, Any] = {}
    async with pair(world, settings=short(calls_max=16, handlers_max=3)) as made:

        async def call(number: int) -> None:
            method = "echo" if number % 2 else "echo_later"
            found[number] = (await made.peer.call(method, (number,), 60.0)).value

        async with trio.open_nursery() as nursery:
            for number in range(200):
                nursery.start_soon(call, number)
        assert found == {number: (number,) for number in range(200)}


async def test_many_calls_share_a_write(world: World, autojump_clock: Clock) -> None:
    class Counting:
        def __init__(self, stream: Stream) -> None:
            self.stream = stream
            self.sends = 0
            self.receive, self.aclose = stream.receive, stream.aclose

        async def send(self, data: Any, /) -> None:
            self.sends += 1
            await self.stream.send(data)

    streams: list[Counting] = []
    connect = world.network.connect

    async def counted(address: str) -> Stream:
        streams.append(Counting(await connect(address)))
        return streams[-1]

    world.network.connect = counted  # type: ignore[method-assign]
    async with pair(world) as made:
        await made.peer.call("echo", (0,), 5.0)
        before = streams[0].sends
        async with trio.open_nursery() as nursery:
            for number in range(100):
                nursery.start_soon(made.peer.call, "echo", (number,), 5.0)
        assert streams[0].sends == before + 1


async def test_one_can_tell_whether_a_call_would_go_with_others(
    world: World, autojump_clock: Clock
) -> None:
    async with pair(world) as made:
        connection = await made.peer.bulk(5.0)
        assert not connection.has_mail
        call = connection.start("echo", (1,), trio.current_time() + 5.0)
        assert connection.has_mail
        await call.wait()
        assert not connection.has_mail


@pytest.mark.parametrize("kind", [DiskFailedError, WrongDeviceError, WrongRingError, BrokenError])
@pytest.mark.parametrize("is_at_once", [False, True])
async def test_errors_arrive_as_they_were_raised(
    world: World, autojump_clock: Clock, kind: type[RpcError], is_at_once: bool
) -> None:
    async def fail(session: Session, arguments: tuple[Any, ...], data: Data) -> Reply:
        raise kind("because")

    methods = handlers(fail=fail)
    methods = {**methods, "fail": methods["fail"]._replace(is_at_once=is_at_once)}
    async with pair(world, methods) as made:
        with pytest.raises(kind, match="because") as caught:
            await made.peer.call("fail", (), 5.0)
        assert type(caught.value) is kind


@pytest.mark.parametrize("is_at_once", [False, True])
async def test_a_fault_there_is_told_and_harms_no_other(
    world: World, autojump_clock: Clock, is_at_once: bool
) -> None:
    async def fail(session: Session, arguments: tuple[Any, ...], data: Data) -> Reply:
        if arguments:
            return Reply(object())  # which nothing can pack
        raise ZeroDivisionError

    async def wait(session: Session, arguments: tuple[Any, ...], data: Data) -> Reply:
        await trio.sleep(1)
        return Reply(1)

    methods = handlers(fail=fail, wait=wait)
    methods = {**methods, "fail": methods["fail"]._replace(is_at_once=is_at_once)}
    async with pair(world, methods) as made:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(made.peer.call, "wait", (), 5.0)
            for arguments in ((), (1,)):
                with pytest.raises(RemoteFaultError, match="fail failed"):
                    await made.peer.call("fail", arguments, 5.0)


async def test_a_method_that_must_not_wait_is_told_when_it_does(
    world: World, autojump_clock: Clock
) -> None:
    async def wait(session: Session, arguments: tuple[Any, ...], data: Data) -> Reply:
        await trio.sleep(1)
        return Reply()

    methods = handlers(wait=wait)
    methods = {**methods, "wait": methods["wait"]._replace(is_at_once=True)}
    async with pair(world, methods) as made:
        with pytest.raises(RemoteFaultError):
            await made.peer.call("wait", (), 5.0)
        assert (await made.peer.call("echo", (1,), 5.0)).value == (1,)


async def test_what_nobody_serves(world: World, autojump_clock: Clock) -> None:
    async with pair(world) as made:
        with pytest.raises(CallRefusedError, match="no method 'gone'"):
            await made.peer.call("gone", (), 5.0)


async def test_what_is_over_the_limit_either_way(world: World, autojump_clock: Clock) -> None:
    async def much(session: Session, arguments: tuple[Any, ...], data: Data) -> Reply:
        return Reply(None, bytes(arguments[0]))

    async with pair(world, handlers(much=much), short(message_bytes_max=100_000)) as made:
        with pytest.raises(CallRefusedError, match="over the limit"):
            await made.peer.call("echo", (), 5.0, bytes(100_001))
        with pytest.raises(CallRefusedError, match="over the limit"):
            await made.peer.call("much", (100_001,), 5.0)
        assert len((await made.peer.call("much", (90_000,), 5.0)).data) == 90_000


class Waiting:
    """A method that waits, and tells how that ended."""

    def __init__(self) -> None:
        self.began = 0
        self.cancelled = 0
        self.go_on = trio.Event()

    async def __call__(self, session: Session, arguments: tuple[Any, ...], data: Data) -> Reply:
        self.began += 1
        try:
            await self.go_on.wait()
        except trio.Cancelled:
            self.cancelled += 1
            raise
        return Reply("done")


async def test_cancellation_reaches_the_handler(world: World, autojump_clock: Clock) -> None:
    waiting = Waiting()
    async with pair(world, handlers(wait=waiting.__call__)) as made:
        with trio.move_on_after(1.0):
            await made.peer.call("wait", (), 60.0)
        await trio.testing.wait_all_tasks_blocked()
        assert (waiting.began, waiting.cancelled) == (1, 1)
        waiting.go_on.set()
        assert (await made.peer.call("wait", (), 5.0)).value == "done"


async def test_a_call_cancelled_before_it_was_begun_never_is(
    world: World, autojump_clock: Clock
) -> None:
    waiting = Waiting()
    async with pair(world, handlers(wait=waiting.__call__), short(handlers_max=1)) as made:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(made.peer.call, "wait", (), 60.0)
            await trio.testing.wait_all_tasks_blocked()
            with trio.move_on_after(1.0):
                await made.peer.call("wait", (), 60.0)
            await trio.testing.wait_all_tasks_blocked()
            waiting.go_on.set()
        assert waiting.began == 1


async def test_the_deadline_on_both_sides(world: World, autojump_clock: Clock) -> None:
    waiting = Waiting()
    async with pair(world, handlers(wait=waiting.__call__)) as made:
        began = trio.current_time()
        with pytest.raises(TimedOutError):
            await made.peer.call("wait", (), 1.0)
        assert trio.current_time() - began <= 1.0 + SETTINGS.tick_s
        await trio.testing.wait_all_tasks_blocked()
        assert waiting.cancelled == 1


async def test_the_server_keeps_the_deadline_of_a_caller_that_cannot(
    world: World, autojump_clock: Clock
) -> None:
    waiting = Waiting()
    async with pair(world, handlers(wait=waiting.__call__)) as made:
        _, wire = await made.stranger()
        wire.post(CALL, 1, ("wait", 500, ()))
        await wire.flush()
        assert (await wire.next()).head == (3, "wait took too long")
        assert waiting.cancelled == 1


async def test_a_broken_connection_ends_its_calls_and_handlers(
    world: World, autojump_clock: Clock
) -> None:
    waiting = Waiting()
    ended: list[str] = []

    class Thing:
        def close(self) -> None:
            ended.append("closed")

    async def hold(session: Session, arguments: tuple[Any, ...], data: Data) -> Reply:
        return Reply(session.hold(Thing()))

    async with pair(world, handlers(wait=waiting.__call__, hold=hold)) as made:
        stream, wire = await made.stranger()
        wire.post(CALL, 1, ("hold", 5000, ()))
        wire.post(CALL, 2, ("wait", 5000, ()))
        await wire.flush()
        assert (await wire.next()).head == 1
        await stream.aclose()
        await trio.testing.wait_all_tasks_blocked()
        assert waiting.cancelled == 1
        assert ended == ["closed"]


async def test_sent_and_broken_is_unknown_and_not_sent_is_sure(
    world: World, autojump_clock: Clock
) -> None:
    listener = await world.network.listen(ADDRESS)
    async with pair(world, handlers(wait=Waiting().__call__), address="/run/real.sock") as made:

        async def relay(stream: Stream, other: Stream) -> None:
            try:
                while data := await stream.receive():
                    await other.send(data)
            except ConnectionError:
                pass

        peer = Peer(world, identity(), ADDRESS, SETTINGS)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(peer.run)
            client = await listener.accept()
            server = await world.network.connect("/run/real.sock")
            nursery.start_soon(relay, client, server)
            nursery.start_soon(relay, server, client)
            assert (await peer.call("echo", (1,), 5.0)).value == (1,)
            await listener.aclose()

            async def cut() -> None:
                await trio.sleep(0.5)
                await client.aclose()
                await server.aclose()

            nursery.start_soon(cut)
            with pytest.raises(BrokenError):
                await peer.call("wait", (), 60.0)
            began = trio.current_time()
            for _ in range(3):
                with pytest.raises(NotSentError):
                    await peer.call("echo", (), 60.0)
            assert trio.current_time() - began <= SETTINGS.patience_s, "one wait for all"
            again = await world.network.listen(ADDRESS)

            async def come_back() -> None:
                fresh = await again.accept()
                onward = await world.network.connect("/run/real.sock")
                nursery.start_soon(relay, fresh, onward)
                nursery.start_soon(relay, onward, fresh)

            nursery.start_soon(come_back)
            await trio.sleep(2 * SETTINGS.reconnect_s_max)
            assert (await peer.call("echo", (2,), 5.0)).value == (2,)
            nursery.cancel_scope.cancel()
        assert made.server.connections >= 1


async def test_a_server_that_is_silent_is_noticed_within_seconds(
    world: World, autojump_clock: Clock
) -> None:
    """It answers the first call, and then nothing, not even a sign of life."""
    network, paused = world.network, trio.Event()

    class Pausing:
        def __init__(self, stream: Stream) -> None:
            self._stream = stream
            self.send, self.aclose = stream.send, stream.aclose

        async def receive(self) -> bytes:
            data = await self._stream.receive()
            if paused.is_set():
                await trio.sleep_forever()
            return data

    connect = network.connect

    async def pausing(address: str) -> Any:
        return Pausing(await connect(address))

    network.connect = pausing  # type: ignore[method-assign]
    async with pair(world, handlers(wait=Waiting().__call__)) as made:
        await made.peer.call("echo", (), 5.0)
        paused.set()
        began = trio.current_time()
        with pytest.raises(BrokenError, match="nothing was heard"):
            await made.peer.call("wait", (), 60.0)
        limit_s = SETTINGS.silence_s_max + SETTINGS.heartbeat_s + SETTINGS.tick_s
        assert trio.current_time() - began <= limit_s


async def test_an_idle_connection_stays_and_a_silent_caller_goes(
    world: World, autojump_clock: Clock
) -> None:
    async with pair(world) as made:
        await made.peer.call("echo", (), 5.0)
        await made.stranger()
        await trio.testing.wait_all_tasks_blocked()
        assert made.server.connections == 2
        await trio.sleep(100 * SETTINGS.silence_s_max)
        assert made.server.connections == 1
        assert made.peer.is_up


@pytest.mark.parametrize(
    "sent", [b"\0\0\0\5half", bytes(64), (1 << 30).to_bytes(4) + bytes(8), b"GET / HTTP/1.1"]
)
async def test_garbage_after_the_handshake_ends_that_connection_alone(
    world: World, autojump_clock: Clock, sent: bytes
) -> None:
    async with pair(world) as made:
        await made.peer.call("echo", (), 5.0)
        stream, _ = await made.stranger()
        await stream.send(sent)
        with trio.fail_after((CALLER_PATIENCE + 1) * SETTINGS.silence_s_max):
            while await stream.receive():
                pass
        await trio.testing.wait_all_tasks_blocked()
        assert made.server.connections == 1
        assert (await made.peer.call("echo", (1,), 5.0)).value == (1,)


@pytest.mark.parametrize(
    ("kind", "head"),
    [(RESULT, 1), (CALL, None), (CALL, 5), (CALL, ("echo", "soon", ())), (CALL, ("echo", 1, 2))],
)
async def test_messages_that_are_out_of_place(
    world: World, autojump_clock: Clock, kind: int, head: Any
) -> None:
    async with pair(world) as made:
        stream, wire = await made.stranger()
        wire.post(kind, 1, head)
        await wire.flush()
        with trio.fail_after(1.0):
            while await stream.receive():
                pass


async def test_too_many_calls_of_one_that_keeps_no_limit_are_refused(
    world: World, autojump_clock: Clock
) -> None:
    settings = short(calls_max=4)
    async with pair(world, handlers(wait=Waiting().__call__), settings) as made:
        _, wire = await made.stranger(settings)
        for number in range(9):
            wire.post(CALL, number, ("wait", 60_000, ()))
        wire.post(PING)
        await wire.flush()
        refused = await wire.next()
        assert refused.call == 8
        assert "too many" in refused.head[1]


async def test_a_quiet_account_goes_first_on_a_full_connection(world, autojump_clock):
    async def call(name):
        order.extend((await nodes.peer.call("echo", (name,), 60.0)).value)

    waiting, order = Waiting(), []
    async with pair(world, handlers(wait=waiting.__call__), short(calls_max=1)) as nodes:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(nodes.peer.call, "wait", (), 60.0)
            await trio.sleep(0.1)
            await start_in_order(nursery, "abQc", call)
            waiting.go_on.set()
    assert "".join(order) == "Qabc"


async def test_calls_wait_for_room_until_their_deadline(
    world: World, autojump_clock: Clock
) -> None:
    waiting = Waiting()
    settings = short(bytes_in_flight_max=100_000)
    async with pair(world, handlers(wait=waiting.__call__), settings) as made:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(made.peer.call, "wait", (), 60.0, bytes(100_000))
            await trio.testing.wait_all_tasks_blocked()
            with pytest.raises(NotSentError, match="too many"):
                await made.peer.call("echo", (), 1.0)
            nursery.start_soon(made.peer.call, "echo", (), 10.0)
            await trio.sleep(1.0)
            waiting.go_on.set()


async def test_cancelled_calls_do_not_pile_up_before_a_slow_link(world, autojump_clock) -> None:
    async def send_slowly(data) -> None:
        await trio.sleep(len(data) / 200_000)
        await send(data)

    async with pair(world, settings=short(bytes_in_flight_max=100_000)) as nodes:
        connection = await nodes.peer.bulk(5.0)
        wire = connection._wire
        send, wire._stream.send = wire._stream.send, send_slowly
        for _ in range(50):
            with trio.move_on_after(0.05):
                await connection.call("echo", (), 30.0, bytes(50_000))
            assert wire.queued_bytes < 160_000
        with trio.fail_after(2):
            assert (await connection.call("echo", (1,), 30.0)).value == (1,)


async def test_a_server_that_stops_loses_no_call(world: World, autojump_clock: Clock) -> None:
    waiting = Waiting()
    async with pair(world, handlers(wait=waiting.__call__)) as made:
        replies: list[Any] = []

        async def call() -> None:
            replies.append((await made.peer.call("wait", (), 60.0)).value)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(call)
            await trio.testing.wait_all_tasks_blocked()
            made.stopping.set()
            await trio.sleep(1.0)
            assert not made.peer.is_up
            assert made.server.connections == 1
            waiting.go_on.set()
        await trio.sleep(1.0)
        assert replies == ["done"]
        assert made.server.connections == 0


async def test_bulk_connections_come_when_asked_for_and_go_when_idle(
    world: World, autojump_clock: Clock
) -> None:
    async with pair(world) as made:
        await made.peer.call("echo", (), 5.0)
        assert made.server.connections == 1
        first = await made.peer.bulk(5.0)
        first.users += 1
        second = await made.peer.bulk(5.0)
        assert first is not second
        assert len((await second.call("echo", (), 5.0, bytes(1_000_000))).data) == 1_000_000
        await trio.sleep(3 * SETTINGS.bulk_idle_s_max)
        assert made.server.connections == 2, "one is in use"
        first.users -= 1
        await trio.sleep(3 * SETTINGS.bulk_idle_s_max)
        assert made.server.connections == 1
        assert (await (await made.peer.bulk(5.0)).call("echo", (1,), 5.0)).value == (1,)


async def test_idle_tasks_keep_no_data(world: World, autojump_clock: Clock) -> None:
    received = []

    async def store(session: Session, arguments: tuple[Any, ...], data: Data) -> Reply:
        received.append(data)
        await trio.sleep(1)
        return Reply(None)

    async with pair(world, handlers(store=store)) as made:
        async with trio.open_nursery() as nursery:
            for _ in range(3):
                nursery.start_soon(made.peer.call, "store", (), 5.0, bytes(100))
        await made.peer.call("echo", (), 5.0)  # replaces the connection's last message
        received.append(bytearray())  # for comparison, because nothing else refers to it
        assert len(set(map(sys.getrefcount, received))) == 1
