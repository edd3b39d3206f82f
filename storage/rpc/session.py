"""What the serving side keeps open for a connection. It is closed with the connection."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol, TypeVar, cast

import trio

from storage.rpc.errors import CallRefusedError
from storage.rpc.hello import Hello
from storage.rpc.settings import RpcSettings
from storage.rpc.trust import Trust
from storage.rpc.wire import Wire


class Held(Protocol):
    """Something that is open for one connection."""

    def close(self) -> None:
        """Close it immediately. The session has removed it already."""


class Cache(Held, Protocol):
    """Something that all calls of a connection share."""

    def expire(self) -> None:
        """Close what has not been used for a while."""


T = TypeVar("T", bound=Cache)


class Session:
    """The other side of a connection, and what is open for it here.

    Args:
        wire: to the other side.
        settings: limits.
    """

    def __init__(self, hello: Hello, trust: Trust, wire: Wire, settings: RpcSettings) -> None:
        self.hello = hello
        self.trust = trust
        self._wire = wire
        self._answer_bytes_max = settings.bytes_in_flight_max
        self._reserved_bytes = 0
        self._waiting = trio.lowlevel.ParkingLot()
        self._held_max = settings.held_max
        self._held: dict[int, Held] = {}
        self._shared: dict[Callable[[], Cache], Cache] = {}
        self._number = 0

    def hold(self, thing: Held) -> int:
        """Add something open and return its number.

        Raises:
            CallRefusedError: too much is open already; the new thing was closed.
        """
        if len(self._held) >= self._held_max:
            thing.close()
            raise CallRefusedError(f"a connection may hold {self._held_max} things open")
        self._number += 1
        self._held[self._number] = thing
        return self._number

    def get(self, number: int) -> Held | None:
        """Return what is open under a number, or None."""
        return self._held.get(number)

    def release(self, number: int) -> None:
        """Close what is open under a number, if there is anything."""
        thing = self._held.pop(number, None)
        if thing is not None:
            thing.close()

    def shared(self, kind: Callable[[], T]) -> T:
        """Return the object of this kind that all calls of the connection share."""
        thing = self._shared.get(kind)
        if thing is None:
            thing = self._shared[kind] = kind()
        return cast(T, thing)

    def expire(self) -> None:
        """Close what is cached and idle."""
        for cache in self._shared.values():
            cache.expire()

    def close(self) -> None:
        """Close everything, because the connection has ended."""
        held = (*self._held.values(), *self._shared.values())
        self._held, self._shared = {}, {}
        for thing in held:
            thing.close()

    async def reserve(self, size_bytes: int) -> None:
        """Wait until there is room for an answer of this size, so that the reader sets the pace.

        `unreserve` must follow, once the answer is ready or will not be sent.
        """
        while self._reserved_bytes and not self._has_room_for(size_bytes):
            await self._waiting.park()
        self._reserved_bytes += size_bytes
        try:
            await self._wire.room(self._answer_bytes_max)
        except BaseException:
            self.unreserve(size_bytes)
            raise

    def _has_room_for(self, size_bytes: int) -> bool:
        taken = self._reserved_bytes + self._wire.queued_bytes
        return taken + size_bytes <= self._answer_bytes_max

    def unreserve(self, size_bytes: int) -> None:
        """Free reserved room."""
        self._reserved_bytes -= size_bytes
        self._waiting.unpark_all()
