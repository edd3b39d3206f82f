"""Sealed payloads, whose stored bytes differ from what readers see: encrypted ones.

The store keeps such bytes and does not know their format. Whoever opens such an object gets what
readers see, or an error, but never the stored bytes.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from typing import Protocol

from storage.model.errors import SealedError
from storage.model.object import ObjectRecord
from storage.proxy.engine import Payload, Unseal


class SealKeys(Protocol):
    """Keys that open sealed objects."""

    def unseal(self, record: ObjectRecord) -> Callable[[Payload], Payload]:
        """See `storage.proxy.engine.Unseal`."""


class NoKeys:
    """The keys of a process that has none."""

    def unseal(self, record: ObjectRecord) -> Callable[[Payload], Payload]:
        """Raise SealedError."""
        raise SealedError(record.name)


class OpenSealed:
    """The context manager of a sealed object's payload.

    Args:
        stored: opens the payload as it is stored.
        unseal: has the keys.
    """

    __slots__ = ("_record", "_stored", "_unseal")

    def __init__(
        self, record: ObjectRecord, stored: AbstractAsyncContextManager[Payload], unseal: Unseal
    ) -> None:
        self._record = record
        self._stored = stored
        self._unseal = unseal

    async def __aenter__(self) -> Payload:
        read = self._unseal(self._record)
        payload = await self._stored.__aenter__()
        try:
            return read(payload)
        except BaseException:
            await self._stored.__aexit__(None, None, None)
            raise

    async def __aexit__(self, *_: object) -> None:
        await self._stored.__aexit__(None, None, None)
