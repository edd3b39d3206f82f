"""When an unused process exits, and what starts it again."""

import select
import socket
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
import trio

from atoll.config import SupervisorSettings, load_config
from atoll.control.sleep import RETRY_S, UNUSED_S, Sleeper
from atoll.http import serve
from atoll.roles import EXIT_ASLEEP, RoleContext, RoleInstance
from atoll.supervisor.alarm import BUSY_S, DELAY_S
from atoll.supervisor.child import Child
from atoll.supervisor.policy import InstanceState
from atoll.supervisor.sockets import UnixAddress
from atoll.world import real_world, unix_address

SETTINGS = SupervisorSettings()


def sleeping_child(*addresses):
    instance = RoleInstance("control", "control", may_sleep=True, starts_asleep=True)
    clock = SimpleNamespace(monotonic_s=trio.current_time)
    return Child(instance, addresses, SETTINGS, clock, lambda: None)


def test_sleep_is_no_death_but_a_failure_to_wake_is():
    running = InstanceState.begin(0).started(0).became_ready(1)
    waking = running.exited(2, EXIT_ASLEEP, stopping=False, settings=SETTINGS).started(3)
    assert (waking.serves, waking.deaths) == (True, 0)
    for exit_code in (1, EXIT_ASLEEP):
        failed = waking.exited(4, exit_code, stopping=False, settings=SETTINGS)
        assert (failed.serves, failed.deaths) == (False, 1)


@pytest.mark.parametrize(
    ("uses_s", "woken_s"),
    [((), 700), ((10,), 10 + DELAY_S), ((10, 100, 200), 10 + DELAY_S), (range(0, 99, 5), BUSY_S)],
)
async def test_use_of_the_store_wakes_it(autojump_clock, nursery, uses_s, woken_s):
    async def use():
        for at_s in uses_s:
            await trio.sleep_until(at_s)
            child.record_use()

    child = sleeping_child()
    nursery.start_soon(use)
    with trio.move_on_at(700):
        await child.wait_until_needed()
    assert trio.current_time() == pytest.approx(woken_s, abs=1)


async def test_a_connection_wakes_it_and_keeps_waiting(tmp_path):
    child = sleeping_child(UnixAddress(str(tmp_path / "s")))
    with trio.move_on_after(0.01) as unneeded:
        await child.wait_until_needed()
    assert unneeded.cancelled_caught
    assert child.report()["status"] == {"is_asleep": True}
    with socket.socket(socket.AF_UNIX) as client, unix_address(tmp_path / "s") as address:
        client.connect(address)
        with trio.fail_after(10):
            await child.wait_until_needed()
        client.send(b"still connected")
    child.end()


@pytest.mark.parametrize(
    ("obstacle", "asleep_s"),
    [
        ("", 1),
        ("start screen", 1),
        ("request", UNUSED_S),
        ("request while finishing", 1 + UNUSED_S),
        ("connection", 50),
        ("active node", 50),
        ("work", 2 + RETRY_S),
        ("failure", 2 + RETRY_S),
    ],
)
async def test_control_exits_only_when_nothing_needs_it(
    autojump_clock, nursery, obstacle, asleep_s
):
    async def finish_work():
        is_first = trio.current_time() < 2
        if is_first and obstacle == "request while finishing":
            sleeper.record_request("GET")
        if is_first and obstacle == "failure":
            raise OSError("the disk failed")
        return not (is_first and obstacle == "work")

    async def leave():
        await trio.sleep(49.5)
        sleeper.connections.count, context.is_node_idle = 0, True

    context = RoleContext(config=load_config(), data=Path(), world=real_world(), name="control")
    context.is_node_idle = obstacle != "active node"
    sleeper = Sleeper(context, finish_work)
    sleeper.connections.count = int(obstacle == "connection")
    if method := {"start screen": "HEAD", "request": "GET"}.get(obstacle):
        sleeper.record_request(method)
    nursery.start_soon(leave)
    await sleeper.run()
    assert (trio.current_time(), context.is_falling_asleep) == (asleep_s, True)


async def test_a_probe_of_the_port_does_not_restart_control_again_and_again(autojump_clock):
    context = RoleContext(config=load_config(), data=Path(), world=real_world(), name="control")
    context.is_node_idle, context.last_exit_code = True, EXIT_ASLEEP
    sleeper = Sleeper(context, AsyncMock(return_value=True))
    with socket.create_server(("127.0.0.1", 0)) as listener:
        socket.create_connection(listener.getsockname()).close()
        assert select.select([listener], [], [], 60)[0]  # the clock would not wait for the kernel
        async with trio.open_nursery() as nursery:
            options = {"world": context.world, "stopping": context.stopping}
            options["open_connections"] = sleeper.connections
            nursery.start_soon(partial(serve, None, [listener], on_error=print, **options))
            await sleeper.run()
    assert trio.current_time() == pytest.approx(UNUSED_S, abs=2)
