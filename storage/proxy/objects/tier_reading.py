"""Reads payloads that are in another storage policy than their record, or that move there now.

A transition deletes the old payload as soon as the record points to the new one. A reader that
loses its payload therefore looks the version up again, and continues at the same offset.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing
from typing import Final, cast

from atoll.branch import Branch
from storage.model.container import ContainerRecord
from storage.model.errors import ObjectMissingError, PayloadLostError, UnavailableError
from storage.model.object import TIER, ObjectRecord, is_same_payload
from storage.model.tiers import TierObject, tier_object_of
from storage.placement.voters import Placement
from storage.proxy.engine import OpenedPayload, Payload, Restore
from storage.proxy.listings.containers import Containers
from storage.proxy.objects.objects import Objects
from storage.proxy.payloads.reading import InlinePayload

Found = tuple[ObjectRecord, OpenedPayload]
_GONE: Final = (ObjectMissingError, PayloadLostError, UnavailableError, FileNotFoundError)
_FOLLOWED = Branch("tier: a reader followed a payload to another storage policy")


class TierReader:
    """Opens the stored payloads of objects, in whichever storage policy they are."""

    def __init__(
        self, placement: Placement, containers: Containers, objects: Objects, restore: Restore
    ) -> None:
        self._restore = restore
        self._placement = placement
        self._containers = containers
        self._objects = objects

    async def find_with_payload(self, container: ContainerRecord, name: str) -> Found | None:
        """Return an object's current record and its stored payload, or None."""
        found = await self._objects.find_with_payload(container, name)
        return None if found is None else (found[0], self.open(container, *found))

    def open(
        self, container: ContainerRecord, record: ObjectRecord, own: OpenedPayload
    ) -> OpenedPayload:
        """Open a record's stored payload.

        Args:
            own: opens the payload that the record's own devices have.
        """
        may_move = self._placement.known.has_tiers and not isinstance(own, InlinePayload)
        if may_move or TIER in record.system:
            return _MovablePayload(self, container, (record, own))
        return own

    async def resolve(self, record: ObjectRecord, own: OpenedPayload) -> Found:
        """Return the record that has the bytes, which may be a tier object, and its payload.

        Raises:
            PayloadLostError: the tier object does not exist.
            UnavailableError: too few replicas answer.
        """
        target = tier_object_of(record)
        if target is None:
            return record, own
        if target.policy not in self._placement.policies:
            raise UnavailableError(f"this node has not received storage policy {target.policy} yet")
        found = await self._find(record.account, target)
        if found is None:
            await self._restore(record.account, target.container, target.name)
            found = await self._find(record.account, target)
        if found is None:
            raise PayloadLostError(f"{record.name}: storage policy {target.policy} has no payload")
        return found

    async def _find(self, account: str, target: TierObject) -> Found | None:
        tier = await self._containers.find(account, target.container)
        return None if tier is None else await self._objects.find_with_payload(tier, target.name)

    async def reopen(self, record: ObjectRecord, container: ContainerRecord) -> OpenedPayload:
        """Open a version's stored payload where it is now; raises what `follow` does."""
        return self.open(container, *await self._find_again(container, record))

    async def follow(self, container: ContainerRecord, record: ObjectRecord) -> Found | None:
        """Return a version as it is now, if its payload has moved; None if it has not.

        Raises:
            ObjectMissingError: the version was replaced or deleted.
        """
        found = await self._find_again(container, record)
        return None if is_same_payload(found[0], record) else found

    async def _find_again(self, container: ContainerRecord, record: ObjectRecord) -> Found:
        found = await self._objects.find_with_payload(container, record.name, record.version_id)
        if found is None or (found[0].write_id, found[0].etag) != (record.write_id, record.etag):
            raise ObjectMissingError(record.name)
        return found


class _MovablePayload:
    """A payload that follows its record's transitions, and the context manager that opens it."""

    whole: bytes | None = None

    def __init__(self, reader: TierReader, container: ContainerRecord, found: Found) -> None:
        self._reader = reader
        self._container = container
        self._found = found
        self._open: tuple[OpenedPayload, Payload] | None = None

    async def __aenter__(self) -> Payload:
        payload = await self._payload()
        return self if payload.whole is None else payload

    async def __aexit__(self, *_: object) -> None:
        held, self._open = self._open, None
        if held is not None:
            await held[0].__aexit__(None, None, None)

    async def read(self, start: int, stop: int) -> AsyncIterator[bytes | memoryview]:
        """Yield the bytes from `start` up to `stop`; see `Payload.read`."""
        while True:
            payload = await self._payload()
            chunks = cast(AsyncGenerator[bytes | memoryview, None], payload.read(start, stop))
            try:
                async with aclosing(chunks):
                    async for chunk in chunks:
                        start += len(chunk)
                        yield chunk
                return
            except _GONE as error:
                await self._follow(error)

    async def _payload(self) -> Payload:
        while self._open is None:
            try:
                _, opened = await self._reader.resolve(*self._found)
                self._open = opened, await opened.__aenter__()
            except _GONE as error:
                await self._follow(error)
        return self._open[1]

    async def _follow(self, error: Exception) -> None:
        """Switch to the payload's new location, or raise the error if there is none."""
        found = await self._reader.follow(self._container, self._found[0])
        if found is None:
            raise error
        _FOLLOWED.reached()
        await self.__aexit__()
        self._found = found
