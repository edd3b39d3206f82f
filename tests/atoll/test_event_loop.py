"""What `atoll.event_loop` reads from trio's internals is true for the installed version."""

import select
import socket

import trio
import trio.testing

from atoll.event_loop import EventLoop


async def test_the_loop_is_idle_until_its_next_timer(mock_clock):
    loop = EventLoop()
    with trio.move_on_after(5):
        await trio.testing.wait_all_tasks_blocked()
        mock_clock.jump(2)
        assert loop.idle_s() == 3
        mock_clock.jump(4)
        assert loop.idle_s() == 0


async def test_only_the_last_task_of_a_pass_finds_the_loop_idle():
    loop, woken, idle = EventLoop(), trio.Event(), []

    async def wake():
        await woken.wait()
        idle.append(loop.idle_s() > 0)

    async with trio.open_nursery() as nursery:
        for _ in range(3):
            nursery.start_soon(wake)
        await trio.testing.wait_all_tasks_blocked()
        woken.set()
        assert loop.idle_s() == 0
    assert idle == [False, False, True]


async def test_the_descriptor_shows_input_and_calls_from_threads():
    loop = EventLoop()

    def is_readable():
        return bool(select.select([loop.descriptor], [], [], 0)[0])

    ours, theirs = socket.socketpair()
    with ours, theirs:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(trio.lowlevel.wait_readable, ours)
            await trio.testing.wait_all_tasks_blocked()
            assert not is_readable()
            theirs.send(b"x")
            assert is_readable()
    await trio.testing.wait_all_tasks_blocked()
    assert not is_readable()
    trio.lowlevel.current_trio_token().run_sync_soon(lambda: None)
    assert is_readable()
