"""The bodies of uploads, as the engine receives them."""

from __future__ import annotations

from typing import Protocol


class Body(Protocol):
    """The bytes of an upload. Its implementation limits how long each wait for bytes may last."""

    async def receive(self) -> bytes:
        """Return the next bytes, any number of them. At the end return none, however often called.

        Raises:
            BodyIncompleteError: the connection broke.
        """


class BytesBody:
    """A body whose bytes are in memory."""

    __slots__ = ("_data",)

    def __init__(self, data: bytes = b"") -> None:
        self._data = data

    async def receive(self) -> bytes:
        """Return all bytes the first time, then none."""
        data, self._data = self._data, b""
        return data
