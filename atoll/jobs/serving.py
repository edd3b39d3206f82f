"""Takes jobs in a worker, from processes of the same user."""

from __future__ import annotations

from contextlib import ExitStack
from functools import partial

import trio

from atoll.data_folder import DataFolder
from atoll.http.loan import Loan
from atoll.jobs.job import Site, perform
from atoll.jobs.wire import FOLDER, receive_message, send_message, serve_own_user
from atoll.ticking import note_activity


async def serve_jobs(
    site: Site, name: str, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
) -> None:
    """Take jobs under the worker's name, for ever. On cancel: those under way fail."""
    path = DataFolder(site.data).run / FOLDER / f"{name}.sock"
    async with trio.open_nursery() as nursery:
        await serve_own_user(site.world, path, partial(_serve, site), nursery, task_status)


async def _serve(site: Site, sock: trio.socket.SocketType) -> None:
    from atoll.bus.handling import outcome  # a worker that gets no jobs needs no bus

    note_activity()
    with ExitStack() as stack:
        (job, args, *lent), descriptors = await receive_message(sock, stack)
        loan = Loan(descriptors[0], *lent) if descriptors else None
        answer = None
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_cancel_at_end, sock, nursery.cancel_scope)
            answer = await outcome(partial(perform, site, job, args, loan), job)
            nursery.cancel_scope.cancel()
        if answer is not None:
            await send_message(sock, answer)


async def _cancel_at_end(sock: trio.socket.SocketType, scope: trio.CancelScope) -> None:
    await trio.lowlevel.wait_readable(sock)
    scope.cancel()
