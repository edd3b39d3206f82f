"""Lets a payload be transferred while a step that must precede its record is still running."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TypeVar

import trio

from storage.model.errors import UnavailableError
from storage.proxy.engine import Body, Trailer, trailer_of
from storage.proxy.payloads.hashing import Hashes

T = TypeVar("T")


class GatedBody:
    """A body that ends only once the step given to `open_after` has succeeded."""

    def __init__(self, body: Body) -> None:
        self._body = body
        self._finished = trio.Event()
        self._is_open = False

    async def open_after(self, step: Callable[[], Awaitable[T]]) -> T:
        """Run the step, and return its result."""
        try:
            result = await step()
            self._is_open = True
            return result
        finally:
            self._finished.set()

    async def receive(self) -> bytes:
        """See `Body.receive`."""
        data = await self._body.receive()
        if not data:
            await self._finished.wait()
            if not self._is_open:
                raise UnavailableError("a step before the write failed")
        return data

    def hand_over(self, hashes: Hashes) -> None:
        """See `Hashes.take_over`."""
        hashes.take_over(self._body)

    def trailer(self) -> Trailer:
        """See `trailer_of`."""
        return trailer_of(self._body)
