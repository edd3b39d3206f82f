"""Busy nodes do not take each other for dead."""

import pytest
import trio

from atoll.world.simulated import simulated_world
from storage.rpc.connection import Reply
from storage.rpc.errors import NotSentError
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
