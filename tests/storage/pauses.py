"""Pauses a task between two of its steps, so that what it has observed can become stale."""

from contextlib import asynccontextmanager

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
