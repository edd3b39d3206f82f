"""Accepts TCP connections, with a limit on how many are open."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import NoReturn

import trio
from trio.socket import SocketType

Handler = Callable[[SocketType, str], Awaitable[None]]
"""Serves a connection, given the client's address."""


async def serve_connections(listener: SocketType, handle: Handler, count_max: int) -> NoReturn:
    """Run `handle` for each connection and then close it, until cancelled.

    Beyond `count_max`, connections wait in the kernel's backlog, where they cost no descriptor. All
    networks share this process's descriptors, so one of them must not be able to use them up.
    """
    slots = trio.Semaphore(count_max)

    async def run(connection: SocketType, address: str) -> None:
        with connection:
            await handle(connection, address)
        slots.release()

    async with trio.open_nursery() as nursery:
        while True:
            await slots.acquire()
            connection, peer = await listener.accept()
            nursery.start_soon(run, connection, peer[0])
