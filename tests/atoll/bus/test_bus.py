"""All buses carry messages at least once, answer in time, and forget nothing that was taken."""

import time
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, closing
from pathlib import Path
from typing import Any

import pytest
import trio

from atoll.bus import Bus, BusSettings, CallTimeoutError, Message, open_bus
from atoll.bus import broker as broker_bus
from atoll.bus.hub import Hub
from atoll.bus.link import Link, LostError
from atoll.bus.memory import MemoryBus, topic_pattern
from atoll.bus.remote import HubAddress, RemoteBus
from atoll.failures import ConflictError, UnavailableError
from atoll.world import real_world
from tests.atoll.bus.bus_process import (
    AGENTS,
    OWN,
    QUEUE_LENGTH_MAX,
    SECRET,
    agent_bus,
    bus_process,
)
from tests.atoll.bus.rabbitmq import IS_INSTALLED, RabbitMQ, rabbitmq
from tests.tiers import needs

PATIENCE_S = 30


@pytest.fixture(scope="module")
@needs("server")
def broker(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RabbitMQ]:
    if not IS_INSTALLED:
        pytest.skip("rabbitmq-server is not installed")
    with rabbitmq(tmp_path_factory.mktemp("rabbitmq")) as running:
        yield running


@pytest.fixture(
    params=[
        "memory",
        "socket",
        pytest.param("process", marks=[pytest.mark.slow, pytest.mark.process]),
        pytest.param("broker", marks=[pytest.mark.slow, pytest.mark.server]),
    ]
)
async def bus(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Bus]:
    """A bus within the process; as an agent has it, on this machine and on another; a broker."""
    world = real_world()
    match request.param:
        case "socket":
            queues = MemoryBus(world, QUEUE_LENGTH_MAX).queues
            listener = await world.network.listen(str(tmp_path / "bus.sock"))
            async with trio.open_nursery() as nursery:
                nursery.start_soon(Hub(world, queues, SECRET, AGENTS).serve, listener)
                async with running(agent_bus([HubAddress(str(tmp_path / "bus.sock"))])) as bus:
                    yield bus
                nursery.cancel_scope.cancel()
        case "process":
            with bus_process(tmp_path) as process:
                async with running(agent_bus([process.elsewhere()])) as bus:
                    yield bus
        case kind:
            url = request.getfixturevalue("broker").url if kind == "broker" else ""
            settings = BusSettings(url=url, queue_length_max=QUEUE_LENGTH_MAX)
            async with open_bus(settings, world) as bus:
                yield bus


@asynccontextmanager
async def running(bus: RemoteBus) -> AsyncIterator[RemoteBus]:
    """Keep the connections of an agent's bus up."""
    async with trio.open_nursery() as nursery:
        nursery.start_soon(bus.run)
        yield bus
        nursery.cancel_scope.cancel()


class Receiver:
    """Keeps what it is handed."""

    def __init__(self) -> None:
        self.messages: list[Message] = []
        self._change = trio.Event()

    async def __call__(self, message: Message) -> None:
        self.messages.append(message)
        self._change.set()

    async def wait(self, count: int) -> list[dict[str, Any]]:
        with trio.fail_after(PATIENCE_S):
            while len(self.messages) < count:
                self._change = trio.Event()
                await self._change.wait()
        return [dict(message.body) for message in self.messages]


async def test_a_call_is_answered(bus: Bus, nursery: trio.Nursery) -> None:
    async def double(message: Message) -> dict[str, int]:
        if message.body["n"] < 0:
            raise ConflictError("Not that one.")
        if message.body["n"] == 0:
            raise RuntimeError("a mistake of ours")
        return {"n": 2 * message.body["n"]}

    await nursery.start(bus.serve, f"{OWN}.math", double)
    assert await bus.call(f"{OWN}.math", {"n": 21}, deadline_s=PATIENCE_S) == {"n": 42}
    with pytest.raises(ConflictError, match="Not that one"):
        await bus.call(f"{OWN}.math", {"n": -1}, deadline_s=PATIENCE_S)
    with pytest.raises(UnavailableError, match="math failed"):
        await bus.call(f"{OWN}.math", {"n": 0}, deadline_s=PATIENCE_S)


async def test_a_call_ends_at_its_deadline(bus: Bus, nursery: trio.Nursery) -> None:
    receiver = Receiver()
    with pytest.raises(CallTimeoutError):
        await bus.call(f"{OWN}.nobody", {"n": 1}, deadline_s=1)
    await nursery.start(bus.serve, f"{OWN}.nobody", receiver)
    await bus.cast(f"{OWN}.nobody", {"n": 2})
    assert await receiver.wait(1) == [{"n": 2}], "nobody wants the call done any more"


async def test_casts_wait_for_their_receiver(bus: Bus, nursery: trio.Nursery) -> None:
    for n in range(20):
        await bus.cast(f"{OWN}.late", {"n": n})
    receiver = Receiver()
    await nursery.start(bus.serve, f"{OWN}.late", receiver)
    assert sorted(body["n"] for body in await receiver.wait(20)) == list(range(20))


async def test_what_fails_is_tried_again(bus: Bus, nursery: trio.Nursery) -> None:
    tries = Receiver()

    async def fail_once(message: Message) -> None:
        await tries(message)
        if len(tries.messages) == 1:
            raise RuntimeError("not yet")

    await nursery.start(bus.serve, f"{OWN}.shaky", fail_once)
    await bus.cast(f"{OWN}.shaky", {})
    await tries.wait(2)
    assert len({message.id for message in tries.messages}) == 1


async def test_what_a_receiver_leaves_open_goes_to_the_next(
    bus: Bus, nursery: trio.Nursery
) -> None:
    began = Receiver()

    async def hang(message: Message) -> None:
        await began(message)
        await trio.sleep_forever()

    async with trio.open_nursery() as first:
        await first.start(bus.serve, f"{OWN}.relay", hang)
        await bus.cast(f"{OWN}.relay", {"n": 1})
        await began.wait(1)
        first.cancel_scope.cancel()
    receiver = Receiver()
    await nursery.start(bus.serve, f"{OWN}.relay", receiver)
    assert await receiver.wait(1) == [{"n": 1}]


async def test_each_group_hears_a_notification_once(bus: Bus, nursery: trio.Nursery) -> None:
    audit, billing = Receiver(), Receiver()
    await nursery.start(bus.listen, f"{OWN}.audit", "suite.#", audit)
    await nursery.start(bus.listen, f"{OWN}.billing", "suite.*.started", billing)
    await nursery.start(bus.listen, f"{OWN}.billing", "suite.*.started", billing)
    await bus.notify("suite.uploaded", {"n": 1})
    await bus.notify("suite.server.started", {"n": 2})
    assert sorted(body["n"] for body in await audit.wait(2)) == [1, 2]
    assert await billing.wait(1) == [{"n": 2}]
    assert billing.messages[0].subject == "suite.server.started"


async def test_nobody_need_listen(bus: Bus, nursery: trio.Nursery) -> None:
    await bus.notify("suite.nobody.listens", {})
    receiver = Receiver()
    await nursery.start(bus.serve, f"{OWN}.after", receiver)
    await bus.cast(f"{OWN}.after", {"n": 1})
    assert await receiver.wait(1) == [{"n": 1}]


async def test_a_full_queue_refuses(bus: Bus) -> None:
    for _ in range(50):
        await bus.cast(f"{OWN}.full", {})
    with pytest.raises(UnavailableError):
        await bus.cast(f"{OWN}.full", {})


@pytest.mark.long
@pytest.mark.timing
async def test_a_broker_that_restarts_loses_nothing(
    broker: RabbitMQ, nursery: trio.Nursery
) -> None:
    world = real_world()
    settings = BusSettings(url=broker.url, deadline_s=60)
    async with open_bus(settings, world) as bus:
        # RabbitMQ 3.10 can forget the queue that it created last, if it is killed at that moment.
        await bus.cast("waiting", {"n": 0})
        receiver = Receiver()
        await nursery.start(bus.serve, "steady", receiver)
        await bus.cast("steady", {"n": 0})
        await receiver.wait(1)
        await bus.cast("waiting", {"n": 1})
        await world.threads.run(broker.kill)
        began = trio.current_time()
        with pytest.raises(CallTimeoutError):
            await bus.call("steady", {}, deadline_s=0.5)
        assert trio.current_time() - began < 2, "nobody waits beyond their deadline"
        async with trio.open_nursery() as senders:
            for n in range(1, 5):
                senders.start_soon(bus.cast, "steady", {"n": n})  # they wait for the broker
            await world.threads.run(broker.start)
        count = 5
        while {body["n"] for body in await receiver.wait(count)} != {0, 1, 2, 3, 4}:
            count = len(receiver.messages) + 1  # one came twice
        waited = Receiver()
        await nursery.start(bus.serve, "waiting", waited)
        assert sorted(body["n"] for body in await waited.wait(2)) == [0, 1]


async def _double(message: Message) -> dict[str, int]:
    return {"n": 2 * message.body["n"]}


@pytest.mark.long
async def test_a_changed_limit_and_new_brokers_stop_nobody(
    broker: RabbitMQ, nursery: trio.Nursery
) -> None:
    for length_max in (50, 60):
        settings = BusSettings(url=broker.url, queue_length_max=length_max)
        async with open_bus(settings, real_world()) as bus, trio.open_nursery() as serving:
            await serving.start(bus.serve, "limited", _double)
            await serving.start(bus.listen, "group", f"limit.{length_max}", _double)
            assert await bus.call("limited", {"n": 1}, deadline_s=PATIENCE_S) == {"n": 2}
            assert broker.passing_queues() == []
            serving.cancel_scope.cancel()


@pytest.mark.long
@pytest.mark.timing
async def test_a_receiver_that_was_frozen_gets_no_expired_call(
    broker: RabbitMQ, nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An agent's old report would overwrite those that another process has handled meanwhile."""
    monkeypatch.setattr("atoll.bus.broker._HEARTBEAT_S", 1)
    settings, receiver = BusSettings(url=broker.url), Receiver()

    async def call_in_vain() -> None:
        async with open_bus(settings, real_world()) as caller:
            with pytest.raises(CallTimeoutError):
                await caller.call("frozen", {"n": 1}, deadline_s=2.1)

    async with open_bus(settings, real_world()) as bus:
        await nursery.start(bus.serve, "frozen", receiver)
        await bus.cast("frozen", {"n": 0})  # after recent traffic, kombu misses no heartbeat
        await receiver.wait(1)
        with ThreadPoolExecutor() as threads:
            threads.submit(trio.run, call_in_vain).result()  # blocks this event loop
        await bus.cast("frozen", {"n": 2})
        while {"n": 2} not in (bodies := await receiver.wait(0)):
            await receiver.wait(len(bodies) + 1)
        assert {"n": 1} not in bodies


@pytest.mark.long
@pytest.mark.timing
async def test_a_slow_connect_is_not_taken_for_a_freeze(broker: RabbitMQ) -> None:
    class SlowLink(Link):
        def _connect(self):
            time.sleep(2.1)  # as if the first broker of several were silent
            return super()._connect()

    with closing(SlowLink(BusSettings(url=broker.url), real_world(), heartbeat_s=1)) as link:
        first = await link.run(lambda connection: connection)
        assert await link.run(lambda connection: connection) is first


@pytest.mark.long
@pytest.mark.timing
async def test_a_slow_subscription_is_not_taken_for_a_freeze(
    broker: RabbitMQ, nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch
) -> None:
    join, connections = broker_bus._join, []

    def join_slowly(connection, subscription):
        connections.append(connection)
        join(connection, subscription)
        time.sleep(1.1)  # the bus subscribes to its replies too

    monkeypatch.setattr(broker_bus, "_HEARTBEAT_S", 1)
    monkeypatch.setattr(broker_bus, "_join", join_slowly)
    async with open_bus(BusSettings(url=broker.url), real_world()) as bus:
        await nursery.start(bus.serve, "slow", receiver := Receiver())
        await bus.cast("slow", {"n": 1})
        await receiver.wait(1)
        await bus._link.run(lambda _: bus._link._drop())  # the next call subscribes both queues
        await bus.cast("slow", {"n": 2})
        while {"n": 2} not in (bodies := await receiver.wait(0)):
            await receiver.wait(len(bodies) + 1)
        await bus._turn()
        assert len(set(connections)) == 2


@pytest.mark.long
@pytest.mark.timing
async def test_a_freeze_during_a_call_drops_the_connection(broker: RabbitMQ) -> None:
    """Closing its channels is what keeps the bus from handling the messages that it read."""
    with closing(Link(BusSettings(url=broker.url), real_world(), heartbeat_s=1)) as link:
        channel = await link.run(lambda connection: connection.channel())
        with pytest.raises(LostError, match="frozen"):
            await link.run(lambda _: time.sleep(2.1))
        assert not channel.is_open


@pytest.mark.slow
async def test_a_message_of_a_dropped_connection_is_handled_only_when_redelivered(
    broker: RabbitMQ, nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch
) -> None:
    drain, drops = broker_bus._drain, [True]

    def drain_and_drop(connection, link, subscriptions):
        drain(connection, link, subscriptions)
        if any(one.deliveries for one in subscriptions) and drops and drops.pop():
            link._drop()

    monkeypatch.setattr(broker_bus, "_drain", drain_and_drop)
    async with open_bus(BusSettings(url=broker.url), real_world()) as bus:
        await nursery.start(bus.serve, "dropped", receiver := Receiver())
        await bus.cast("dropped", {"n": 1})
        await receiver.wait(1)
        await bus.cast("dropped", {"n": 2})
        assert await receiver.wait(2) == [{"n": 1}, {"n": 2}]
        assert not drops


@pytest.mark.slow
async def test_every_broker_is_tried(broker: RabbitMQ, nursery: trio.Nursery) -> None:
    url = f"amqp://127.0.0.1:1//;amqp://127.0.0.1:2//;{broker.url}"
    async with open_bus(BusSettings(url=url), real_world()) as bus:
        with trio.fail_after(PATIENCE_S):
            await nursery.start(bus.serve, "third", _double)
        assert await bus.call("third", {"n": 1}, deadline_s=PATIENCE_S) == {"n": 2}


@pytest.mark.parametrize(
    ("pattern", "topic", "matches"),
    [
        ("#", "a.b.c", True),
        ("a.#", "a", True),
        ("a.#", "a.b.c", True),
        ("a.#", "ab", False),
        ("a.*", "a.b", True),
        ("a.*", "a.b.c", False),
        ("*.b", "a.b", True),
        ("#.c", "a.b.c", True),
        ("a.#.c", "a.c", True),
    ],
)
def test_topics(pattern: str, topic: str, matches: bool) -> None:
    assert bool(topic_pattern(pattern).fullmatch(topic)) == matches
