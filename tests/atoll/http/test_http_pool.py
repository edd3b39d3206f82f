"""A pool of connections to one server."""

from contextlib import aclosing
from dataclasses import replace
from types import SimpleNamespace

import trio

from atoll.concurrency import gather
from atoll.http.pool import HttpPool
from atoll.world.simulated import simulated_world


class Connection:
    is_open = True

    async def send(self, data):
        await trio.sleep(1)

    async def receive(self):
        return b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"

    async def aclose(self):
        self.is_open = False
        await trio.lowlevel.checkpoint()


async def test_a_cancelled_task_closes_all_connections(autojump_clock):
    connections = []

    async def connect(address):
        connections.append(Connection())
        return connections[-1]

    world = replace(simulated_world(0), network=SimpleNamespace(connect=connect))
    with trio.CancelScope() as scope:
        async with aclosing(HttpPool(world, "http://server", 5, connections_max=2)) as pool:
            await gather(lambda path: pool.request("GET", path, []), ["/a", "/b"])
            scope.cancel()
    assert [connection.is_open for connection in connections] == [False, False]
