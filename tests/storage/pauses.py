"""Pauses a task between two of its steps, so that what it has observed can become stale."""

from contextlib import asynccontextmanager
from itertools import count

import trio


@asynccontextmanager
async def paused(task, owner, method, *, after=False):
    """Run a task up to its first call of a method. It continues when the block ends."""
    reached, resume, original = trio.Event(), trio.Event(), getattr(owner, method)

    async def pause(*arguments, **options):
        setattr(owner, method, original)
        result = await original(*arguments, **options) if after else None
        reached.set()
        await resume.wait()
        return result if after else await original(*arguments, **options)

    setattr(owner, method, pause)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(task)
        with trio.fail_after(60):
            await reached.wait()
        yield
        resume.set()


@asynccontextmanager
async def slow_body(request, owner, piece=0):
    """Run a request to the application `owner.app`; a piece of its body comes after the block."""
    app, reached, resume = owner.app, trio.Event(), trio.Event()

    async def serve(scope, receive, send):
        owner.app, pieces = app, count()

        async def receive_late():
            if next(pieces) == piece:
                reached.set()
                await resume.wait()
            return await receive()

        await app(scope, receive_late, send)

    owner.app = serve
    async with trio.open_nursery() as nursery:
        nursery.start_soon(request)
        with trio.fail_after(60):
            await reached.wait()
        yield
        resume.set()
