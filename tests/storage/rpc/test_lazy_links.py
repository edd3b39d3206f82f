"""A connection that is made on demand can always be made again."""

from types import SimpleNamespace

import trio

from storage.rpc.peer import _Link


class IdleConnection:
    is_idle, hello = True, None

    def __init__(self):
        self.is_open, self.closing, self.used_at = True, trio.Event(), trio.current_time()

    async def run(self):
        await self.closing.wait()

    def retire(self):
        self.is_open = False
        self.closing.set()


async def test_breaks_of_unused_connections_leave_the_link_usable(nursery, autojump_clock):
    async def connect():
        await trio.sleep(0.01)
        return IdleConnection()

    settings = SimpleNamespace(bulk_idle_s_max=60, patience_s=2, reconnect_s_min=1)
    link = _Link(SimpleNamespace(connect=connect, address="x", settings=settings), is_lazy=True)
    nursery.start_soon(link.run)
    for _ in range(100):  # two tasks wake at each break, in a random order
        connection = await link.connected(trio.current_time() + 5)
        assert connection.is_open
        await trio.sleep(10)
        connection.used_at = trio.current_time()
        await trio.sleep(80)
        connection.retire()
        await trio.sleep(1)
