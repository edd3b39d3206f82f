"""Runs several workers on one list of jobs, so that one can wait for a device while others work."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from itertools import chain, islice
from typing import TypeVar

import trio

from storage.model.errors import StoreError
from storage.proxy.payloads.fanout import FAILURES

T = TypeVar("T")
DISTANT_FACTOR = 4


def workers_for(near_workers: int, is_distant: bool) -> int:
    """Return how many jobs to run against a peer: those of a distant one mostly wait in transit."""
    return near_workers * (DISTANT_FACTOR if is_distant else 1)


async def work_off(jobs: Iterable[T], work: Callable[[T], Awaitable[None]], workers: int) -> None:
    """Do all jobs, or stop when one fails. On cancel: some are done.

    Args:
        jobs: are taken one by one.
        work: does one job.
        workers: how many jobs are done at the same time, at most.

    Raises:
        StoreError: raised by a job. It is not wrapped in a group, and neither are `FAILURES`.
    """
    left = iter(jobs)
    failures: list[Exception] = []

    async def work_on(first: T) -> None:
        for job in chain((first,), left):
            try:
                await work(job)
            except (StoreError, *FAILURES) as error:
                failures.append(error)
            if failures:
                return

    first_jobs = list(islice(left, workers))
    if not first_jobs:  # as in most rounds of an idle keeper
        await trio.lowlevel.checkpoint()
        return
    async with trio.open_nursery() as nursery:
        for job in first_jobs:
            nursery.start_soon(work_on, job)
    if failures:
        raise failures[0]
