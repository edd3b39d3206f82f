"""Dataclasses as objects of the store, changed by compare-and-swap.

An object is `ATOLLVOL`, the version in one byte, and JSON.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import cache
from typing import Any, Final, Generic, Protocol, TypeVar, cast

import trio
from pydantic import TypeAdapter, ValidationError

from atoll.locks import Locks
from atoll.world import Random
from storage.volume.cluster import Objects
from storage.volume.errors import DamagedError, MissingError, UnreachableError
from storage.volume.waiting import gather

HEAD: Final = b"ATOLLVOL\x01"
ATTEMPTS_MAX: Final = 64
BACK_OFF_S: Final = 0.005


class Revised(Protocol):
    """A dataclass that counts its changes, so that no two of its versions have the same ETag."""

    @property
    def revision(self) -> int:
        """How often it was stored."""


D = TypeVar("D", bound=Revised)
_codec: Callable[[type], TypeAdapter[Any]] = cache(TypeAdapter)


class Documents(Generic[D]):
    """The documents of one kind. Methods raise as `Objects`, and DamagedError."""

    def __init__(self, kind: type[D], prefix: str, objects: Objects, random: Random) -> None:
        self._kind: type[D] = kind
        self._prefix = prefix
        self._objects = objects
        self._random = random
        self._locks = Locks()
        self._listed: dict[str, tuple[D | None, str | None]] = {}

    async def names(self, prefix: str = "") -> list[str]:
        """Return the names that begin so."""
        listed = await self._objects.listing(self._prefix + prefix)
        return [one.name.removeprefix(self._prefix) for one in listed]

    async def all(self) -> list[D]:
        """Return all documents, in the order of their names."""
        return list((await self.by_name()).values())

    async def by_name(self) -> dict[str, D]:
        """Return all documents. Only those that changed since the last call are read."""

        async def read(name: str) -> tuple[D | None, str | None]:
            cached = self._listed.get(name)
            return cached if cached and cached[1] == etags[name] else await self._read(name)

        etags = await self.etags()
        self._listed = dict(zip(etags, await gather(read, etags), strict=True))
        return {name: found for name, (found, _) in self._listed.items() if found is not None}

    async def etags(self) -> dict[str, str]:
        """Return the ETag of each document by its name, without reading any."""
        listed = await self._objects.listing(self._prefix)
        return {entry.name.removeprefix(self._prefix): entry.etag for entry in listed}

    async def get(self, name: str) -> D | None:
        """Return a document as it is now."""
        return (await self._read(name))[0]

    async def change(self, name: str, change: Callable[[D | None], D | None]) -> D | None:
        """Replace a document by what a function makes of it, and return that. None is no document.

        The function may be called several times. If it returns its argument, nothing is written.
        On cancel: the change may happen, unless another comes first.
        """
        async with self._locks[name]:
            for attempt in range(ATTEMPTS_MAX):
                old, etag = await self._read(name)
                new = change(old)
                if new is old:
                    return old
                if new is None:
                    is_done = await self._objects.delete(self._prefix + name, etag or "")
                else:
                    new = replace(cast("Any", new), revision=new.revision + 1)
                    data = HEAD + _codec(self._kind).dump_json(new)
                    is_done = await self._objects.put(self._prefix + name, [data], etag)
                if is_done:
                    return new
                await trio.sleep(self._random.random() * BACK_OFF_S * attempt)
        raise UnreachableError(f"too many change {self._prefix}{name} at once")

    async def _read(self, name: str) -> tuple[D | None, str | None]:
        name = self._prefix + name
        for _ in range(ATTEMPTS_MAX):
            found = await self._objects.find(name)
            if found is None:
                return None, None
            try:
                data = await found.read(0, found.size_bytes)
            except MissingError:
                continue  # it was replaced meanwhile
            return decode(self._kind, name, data), found.etag
        raise UnreachableError(f"too many change {name} at once")


def decode(kind: type[D], name: str, data: bytes | bytearray) -> D:
    """Return the document in an object, or raise DamagedError."""
    if not data.startswith(HEAD):
        raise DamagedError(f"{name} has a format that this version does not know")
    try:
        found: D = _codec(kind).validate_json(data[len(HEAD) :])
    except ValidationError as error:
        raise DamagedError(f"{name} cannot be read: {error}") from error
    return found
