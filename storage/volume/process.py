"""The process of the `nbd` role: it serves volumes, and keeps the node's open segments.

Guests come back by themselves when it was killed, and find everything that was acknowledged. It
opens nothing, and imports little, until somebody first asks it something. With
`supervisor.save_memory`, it is not even started before that.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import trio

from atoll.roles import RoleContext
from atoll.supervisor.answer import Answer, Answerer
from atoll.ticking import note_activity
from atoll.world.real import SocketListener
from storage.data_folder import StorageFolder


async def main(context: RoleContext) -> None:
    """Serve volumes until the process is to stop."""
    folder = StorageFolder(context.data.absolute())
    lock = trio.Lock()
    awake: list[Callable[[str], Awaitable[Answer]]] = []

    async def wake() -> None:
        from storage.volume.hosting.serving import serve

        async with lock:
            if not awake and not context.stopping.is_set():
                context.status = dict
                awake.append(await serving.start(serve, context))

    async def answer(question: str) -> Answer:
        note_activity()
        await wake()
        if not awake:
            raise ConnectionAbortedError("the process is stopping")
        return await awake[0](question)

    context.status = lambda: {"is_asleep": True}
    async with trio.open_nursery() as serving, trio.open_nursery() as asking:
        if folder.volumes.exists():
            await wake()
        listener = SocketListener(context.sockets[0]) if context.sockets else None
        answerer = Answerer(context.world.network, folder.volume_control, listener)
        await asking.start(answerer.run, answer)
        context.ready()
        await context.stopping.wait()
        asking.cancel_scope.cancel()
