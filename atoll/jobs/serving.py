"""Takes jobs in a worker, from processes of the same user."""

from __future__ import annotations

import os
from contextlib import ExitStack, aclosing, suppress
from functools import partial
from typing import Final

import trio

from atoll.data_folder import DataFolder
from atoll.http.loan import Loan
from atoll.jobs.job import Site, perform
from atoll.jobs.wire import FOLDER, receive_message, send_message
from atoll.log import get_logger
from atoll.world import Stream
from atoll.world.real import SocketStream

_ACCEPT_BACK_OFF_S: Final = 0.2

log = get_logger(part="jobs")


async def serve_jobs(
    site: Site, name: str, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
) -> None:
    """Take jobs under the worker's name, for ever. On cancel: those under way fail."""
    folder = DataFolder(site.data).run / FOLDER
    folder.mkdir(parents=True, exist_ok=True)
    listener = await site.world.network.listen(str(folder / f"{name}.sock"))
    async with aclosing(listener), trio.open_nursery() as nursery:
        task_status.started()
        while True:
            try:
                nursery.start_soon(_serve, site, await listener.accept())
            except OSError as error:  # out of descriptors, until connections end
                log.warning("a job is not accepted", reason=str(error))
                await trio.sleep(_ACCEPT_BACK_OFF_S)


async def _serve(site: Site, stream: Stream) -> None:
    from atoll.bus.handling import outcome  # a worker that gets no jobs needs no bus

    async with aclosing(stream):
        if not isinstance(stream, SocketStream) or stream.peer_uid() != os.geteuid():
            return
        with suppress(OSError), ExitStack() as stack:  # who asked is gone
            sock = stack.enter_context(trio.socket.socket(fileno=os.dup(stream.descriptor())))
            (job, order, *lent), descriptors = await receive_message(sock, stack)
            loan = Loan(descriptors[0], *lent) if descriptors else None
            answer = None
            async with trio.open_nursery() as nursery:
                nursery.start_soon(_cancel_at_end, stream, nursery.cancel_scope)
                answer = await outcome(partial(perform, site, job, order, loan), job)
                nursery.cancel_scope.cancel()
            if answer is not None:
                await send_message(sock, answer)


async def _cancel_at_end(stream: SocketStream, scope: trio.CancelScope) -> None:
    await stream.readable()
    scope.cancel()
