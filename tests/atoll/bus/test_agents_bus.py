"""Agents use the bus of the control process: for what their role allows, and over every break."""

import os
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trio

from atoll.bus import Bus, CallTimeoutError, Message
from atoll.bus.credentials import Credential, issue
from atoll.bus.hub import Hub
from atoll.bus.memory import MemoryBus
from atoll.bus.remote import HubAddress, RemoteBus
from atoll.failures import ForbiddenError, TooLargeError, UnavailableError
from atoll.world import World, real_world
from atoll.world.simulated import simulated_world
from tests.atoll.bus.bus_process import AGENTS, HOST, OWN, ROLE, SECRET, agent_bus, bus_process

OURS = issue(SECRET, ROLE, HOST)


class Control:
    """A control process's bus, within the test's own process and on a network in memory."""

    def __init__(self, world: World, address: str = "control") -> None:
        self.world = world
        self.address = address
        self.bus = MemoryBus(world, 50, message_life_s=600)
        self.connections = trio.CancelScope()

    async def run(self, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Serve agents until `connections` is cancelled; what waits stays."""
        with trio.CancelScope() as self.connections:
            listener = await self.world.network.listen(self.address)
            task_status.started()
            await Hub(self.world, self.bus.queues, SECRET, AGENTS).serve(listener)


@asynccontextmanager
async def agent(*controls: Control, credential: Credential = OURS) -> AsyncIterator[RemoteBus]:
    """Have the bus as an agent does."""
    homes = [HubAddress(control.address) for control in controls]
    bus = RemoteBus(controls[0].world, homes, lambda: credential, deadline_s=5)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(bus.run)
        yield bus
        nursery.cancel_scope.cancel()


@pytest.fixture
async def control(nursery: trio.Nursery) -> Control:
    control = Control(simulated_world(1))
    await nursery.start(control.run)
    return control


async def ignore(_message: Message) -> None:
    """Do nothing with a message."""


@pytest.mark.parametrize(
    ("work", "reason"),
    [
        (
            lambda bus: bus.serve("suite.there", ignore),
            "receives as suite.here, not",
        ),
        (lambda bus: bus.serve("suite.here2", ignore), "not as suite.here2"),
        (lambda bus: bus.serve("control", ignore), "not as control"),
        (lambda bus: bus.listen("billing", "suite.#", ignore), "not as billing"),
        (lambda bus: bus.listen(OWN, "#", ignore), "hears of .*suite.*, not of #"),
        (lambda bus: bus.listen(OWN, "identity.#", ignore), "not of identity.#"),
        (lambda bus: bus.notify("identity.user.deleted", {}), "notifies of suite.#, not of iden"),
        (lambda bus: bus.cast("identity", {}), "may call .*control, not identity"),
        (lambda bus: bus.call("identity", {}, deadline_s=1), "may call .*, not identity"),
    ],
)
async def test_an_agent_speaks_for_itself_alone(
    control: Control, autojump_clock: object, work: Callable[[Bus], Awaitable[object]], reason: str
) -> None:
    async with agent(control) as bus:
        with pytest.RaisesGroup(
            pytest.RaisesExc(ForbiddenError, match=reason),
            allow_unwrapped=True,
            flatten_subgroups=True,
        ):
            await work(bus)


@pytest.mark.parametrize(
    ("credential", "reason"),
    [
        (issue(b"of another cluster", ROLE, HOST), "the bus has another secret"),
        (Credential(ROLE, "there", OURS.key), "the bus has another secret"),
        (issue(SECRET, "identity", HOST), "there are no identity agents"),
    ],
)
async def test_who_cannot_prove_who_he_is_gets_nowhere(
    control: Control, autojump_clock: object, credential: Credential, reason: str
) -> None:
    async with agent(control, credential=credential) as bus:
        with pytest.raises(UnavailableError, match=reason):
            await bus.cast("control", {})


async def test_a_broken_connection_begins_nothing_twice(
    control: Control, nursery: trio.Nursery, autojump_clock: object
) -> None:
    begun = []

    async def work(message: Message) -> dict[str, int]:
        begun.append(message.id)
        await trio.sleep(60)
        return {"done": len(begun)}

    async with agent(control) as bus, trio.open_nursery() as serving:
        await serving.start(bus.serve, OWN, work)
        async with trio.open_nursery() as calls:

            async def call() -> None:
                assert await control.bus.call(OWN, {}, deadline_s=100) == {"done": 1}

            calls.start_soon(call)
            await trio.sleep(10)
            control.connections.cancel()
            await trio.sleep(10)
            await nursery.start(control.run)
        assert len(begun) == 1
        serving.cancel_scope.cancel()


async def test_what_is_sent_waits_for_the_control_process(
    control: Control, nursery: trio.Nursery, autojump_clock: object
) -> None:
    came = trio.Event()

    async def take(_message: Message) -> None:
        came.set()

    control.connections.cancel()
    async with agent(control) as bus:
        with pytest.raises(UnavailableError, match="the control process cannot be reached"):
            await bus.cast("control", {})
        with pytest.raises(CallTimeoutError, match="within 2 s; the control process cannot be"):
            await bus.call("control", {}, deadline_s=2)
        async with trio.open_nursery() as senders:
            senders.start_soon(bus.cast, "control", {})
            await trio.sleep(2)
            await nursery.start(control.run)
        await nursery.start(control.bus.serve, "control", take)
        await came.wait()


async def test_an_agent_serves_every_control_process_and_sends_to_one(
    control: Control, nursery: trio.Nursery, autojump_clock: object
) -> None:
    second = Control(control.world, "second")
    await nursery.start(second.run)

    async def tell(message: Message) -> dict[str, object]:
        return dict(message.body)

    async with agent(control, second) as bus, trio.open_nursery() as serving:
        await serving.start(bus.serve, OWN, tell)
        for n, one in enumerate((control, second)):
            assert await one.bus.call(OWN, {"n": n}, deadline_s=5) == {"n": n}
            await serving.start(one.bus.serve, "control", tell)
        assert await bus.call("control", {"n": 2}, deadline_s=5) == {"n": 2}
        control.connections.cancel()
        assert await bus.call("control", {"n": 3}, deadline_s=5) == {"n": 3}
        serving.cancel_scope.cancel()


async def test_an_agent_that_went_silent_loses_its_messages_to_the_next(
    control: Control, nursery: trio.Nursery, autojump_clock: object
) -> None:
    """A machine that lost its power closes no connection."""
    stopped = trio.Event()

    async def hang(_message: Message) -> None:
        stopped.set()
        await trio.sleep_forever()

    async with agent(control) as bus, trio.open_nursery() as serving:
        await serving.start(bus.serve, OWN, hang)
        await control.bus.cast(OWN, {"n": 1})
        await stopped.wait()
        for link in bus._links:
            assert link.conversation is not None
            link.conversation._wire._stream.send = _swallow  # type: ignore[method-assign]
        async with agent(control) as other:
            came = trio.Event()

            async def take(_message: Message) -> None:
                came.set()

            await serving.start(other.serve, OWN, take)
            await came.wait()
            serving.cancel_scope.cancel()


async def _swallow(_data: object) -> None:
    await trio.lowlevel.checkpoint()


@pytest.mark.slow
async def test_messages_wait_within_limits(
    control: Control, nursery: trio.Nursery, autojump_clock: object
) -> None:
    bus = control.bus
    with pytest.raises(TooLargeError):
        await bus.cast("away", {"text": "x" * 9 * 2**20})
    for _ in range(9):
        await bus.cast("away", {"text": "x" * 7 * 2**20})
    with pytest.raises(UnavailableError, match="Too many bytes"):
        await bus.cast("away", {"text": "x" * 7 * 2**20})
    await trio.sleep(601)
    for n in range(50):
        await bus.cast("away", {"n": n})  # there is room again, as those before are given up
    with pytest.raises(UnavailableError, match="Too many messages"):
        await bus.cast("away", {})


@pytest.mark.timing
async def test_only_some_users_reach_the_socket(tmp_path: Path, nursery: trio.Nursery) -> None:
    world, path = real_world(), str(tmp_path / "bus.sock")
    hub = Hub(world, MemoryBus(world, 50).queues, SECRET, AGENTS)
    listener = await world.network.listen(path)

    async def serve() -> None:
        await hub.serve(listener, uids={os.geteuid() + 1})

    nursery.start_soon(serve)
    bus = agent_bus([HubAddress(path)])
    nursery.start_soon(bus.run)
    with pytest.raises(CallTimeoutError, match=f"user {os.geteuid()} may not use the bus"):
        await bus.call("control", {}, deadline_s=0.2)


@pytest.mark.slow
async def test_a_killed_bus_is_found_again(tmp_path: Path, nursery: trio.Nursery) -> None:
    async def double(message: Message) -> dict[str, int]:
        return {"n": 2 * message.body["n"]}

    with bus_process(tmp_path) as process:
        bus = agent_bus([process.here()])
        nursery.start_soon(bus.run)
        await nursery.start(bus.serve, f"{OWN}.math", double)
        assert await bus.call(f"{OWN}.math", {"n": 1}, deadline_s=30) == {"n": 2}
        process.kill()
        async with trio.open_nursery() as calls:

            async def call() -> None:
                assert await bus.call(f"{OWN}.math", {"n": 2}, deadline_s=30) == {"n": 4}

            calls.start_soon(call)  # it waits for the next one
            await real_world().threads.run(process.start)
