"""Collects a payload in memory, so that it reaches its devices together with its record."""

from __future__ import annotations

from collections.abc import Callable

from blake3 import blake3

from storage.device.payload import build_image
from storage.model.errors import BodyIncompleteError
from storage.model.object import Location, ObjectRecord, Where, describe_payload
from storage.proxy.agreement.name import Name
from storage.proxy.payloads.copies import Published


class PackedCopies:
    """A `Spread` for whole copies that the devices append to packs.

    Args:
        size_bytes: the announced size.
        release: is called with that size once the memory is free again.
        write_early: gets the payload before it is hashed, if it comes in one piece.
    """

    def __init__(
        self,
        name: Name,
        size_bytes: int,
        release: Callable[[int], None],
        write_early: Callable[[memoryview], None] | None = None,
    ) -> None:
        self._write_early = write_early
        self._name = name
        self._size_bytes = size_bytes
        self._release = release
        self._pieces: list[memoryview] = []
        self._digest = blake3()

    async def write(self, piece: memoryview) -> None:
        """Append bytes."""
        self._pieces.append(piece)
        if sum(map(len, self._pieces)) > self._size_bytes:
            raise BodyIncompleteError(f"the body has more than {self._size_bytes} bytes")
        if self._write_early is not None and len(piece) == self._size_bytes:
            self._write_early(piece)

    def end(self) -> None:
        """Compute the digest."""
        for piece in self._pieces:
            self._digest.update(piece)

    async def publish(self, record: ObjectRecord) -> Published:
        """Return the image, which becomes durable with the record."""
        description = describe_payload(self._name.prefix, record)
        pieces, self._pieces = self._pieces, []
        image, checksum = build_image(
            pieces[0] if len(pieces) == 1 else b"".join(pieces), description
        )
        locations = dict.fromkeys(self._name.voters, Location(Where.FILE, checksum))
        return Published(self._digest.digest(), locations, {}, image)

    async def discard(self) -> None:
        """Do nothing: no device has the payload without its record."""

    def abandon(self) -> None:
        """Release the memory."""
        self._release(self._size_bytes)
        self._pieces, self._size_bytes = [], 0
