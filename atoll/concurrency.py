"""Runs calls concurrently, and raises their errors without an exception group.

An error cancels no other call, because a write that is cancelled has an unknown outcome.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from typing import Any, Final, TypeVar

import trio

AT_ONCE: Final = 16
A = TypeVar("A")
T = TypeVar("T")


async def gather(
    work: Callable[[A], Awaitable[T]], items: Iterable[A], at_once: int = AT_ONCE
) -> list[T]:
    """Return the results of a function for all items. After an error, no further call starts."""
    waiting = list(enumerate(items))[::-1]
    if len(waiting) <= 1:
        return [await work(item) for _, item in waiting]
    results: dict[int, T] = {}
    errors: list[Exception] = []

    async def take_turns() -> None:
        while waiting and not errors:
            number, item = waiting.pop()
            try:
                results[number] = await work(item)
            except Exception as error:
                errors.append(error)

    async with trio.open_nursery() as nursery:
        for _ in range(min(at_once, len(waiting))):
            nursery.start_soon(take_turns)
    if errors:
        del errors[1:]
        raise errors.pop()  # its traceback refers to the list, which would make a cycle
    return [results[number] for number in range(len(results))]


async def both(
    first: Callable[[], Awaitable[A]], second: Callable[[], Awaitable[T]]
) -> tuple[A, T]:
    """Return the results of two functions."""
    one, other = await call_all([first, second])
    return one, other


async def call_all(calls: Iterable[Callable[[], Awaitable[Any]]]) -> list[Any]:
    """Return the results of several functions."""
    return await gather(lambda call: call(), calls)
