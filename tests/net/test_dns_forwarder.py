"""The DNS forwarder, with a name server on the loopback interface."""

from contextlib import ExitStack

import trio
import trio.testing

from net.metadata import names


async def listener(stack):
    sock = stack.enter_context(trio.socket.socket())
    await sock.bind(("127.0.0.1", 0))
    sock.listen()
    return sock


async def test_tcp_connections_beyond_the_limit_wait_for_a_free_slot(monkeypatch):
    monkeypatch.setattr(names, "CONNECTIONS_MAX", 2)
    monkeypatch.setattr(names, "_servers", lambda: ["127.0.0.1"])
    with ExitStack() as stack, trio.fail_after(30):
        inside, name_server = await listener(stack), await listener(stack)
        monkeypatch.setattr(names, "_PORT", name_server.getsockname()[1])

        async def accept():
            return stack.enter_context((await name_server.accept())[0])

        for query in (b"1", b"2", b"3"):
            client = stack.enter_context(trio.socket.socket())
            await client.connect(inside.getsockname())
            await client.send(query)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(names.pass_streams, inside)
            first, _ = await accept(), await accept()
            await trio.testing.wait_all_tasks_blocked(0.05)
            assert not name_server.is_readable()
            await first.recv(1)
            first.close()
            assert await (await accept()).recv(1) == b"3"
            nursery.cancel_scope.cancel()
