"""Busy nodes do not take each other for dead."""

import pytest
import trio

from atoll.world.simulated import simulated_world
from storage.replicator.duty import WITHDRAWAL_S
from storage.rpc.connection import Reply
from storage.rpc.errors import NotSentError, TimedOutError
from tests.storage.rpc.rpc_pair import handlers, pair, short


@pytest.mark.parametrize("turn_s", [1.0, 2.0, 2.9, 10.0])
async def test_a_starved_process_keeps_its_connections(autojump_clock, turn_s):
    async with pair(simulated_world(1)) as nodes:
        await nodes.peer.call("echo", (), 5.0)
        for _ in range(100):
            autojump_clock.jump(turn_s)
            await trio.lowlevel.checkpoint()
            assert nodes.peer.is_up
            assert nodes.server.connections == 1


async def test_a_starved_process_extends_a_call_only_a_little(autojump_clock):
    async def starve():
        while True:
            autojump_clock.jump(0.6)
            await trio.lowlevel.checkpoint()

    async def outlast_the_deadline(*_):
        with trio.CancelScope(shield=True):
            await trio.sleep(100)
        return Reply()

    async with pair(simulated_world(1), handlers(slow=outlast_the_deadline)) as nodes:
        await nodes.peer.call("echo", (), 5.0)
        began = trio.current_time()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(starve)
            with pytest.raises(TimedOutError):
                await nodes.peer.call("slow", (), 30.0)
            assert 30 < trio.current_time() - began < 30 + WITHDRAWAL_S
            nursery.cancel_scope.cancel()


async def test_a_probe_does_not_wait_for_other_calls(autojump_clock):
    async def hang(*_):
        await trio.sleep_forever()
        return Reply()

    async with pair(simulated_world(1), handlers(hang=hang), short(calls_max=1)) as nodes:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(nodes.peer.call, "hang", (), 60.0)
            await trio.sleep(1)
            with pytest.raises(NotSentError):
                await nodes.peer.call("echo", (), 1.0)
            assert (await nodes.peer.probe("echo", (7,), 1.0)).value == (7,)
            nursery.cancel_scope.cancel()
