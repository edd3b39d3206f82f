"""Reads a composite as one payload: its segments one after the other, the next one opened ahead.

Only the segments that a range needs are opened. Each is looked up through the engine, like any
object. It must be the very write that the manifest names: another object of the same name is never
used.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable
from contextlib import aclosing, nullcontext
from typing import Final, Protocol, cast

from storage.model.container import ContainerRecord
from storage.model.errors import ObjectMissingError, PayloadLostError
from storage.model.link import Chain, Link, LinkError
from storage.model.object import ObjectRecord
from storage.model.reserved import is_reserved
from storage.proxy.engine import OpenedPayload, Payload, Restore, Unseal
from storage.proxy.manifest import Manifest, ManifestDamagedError, Segment, Span
from storage.proxy.payloads.sealed import OpenSealed

NESTING_MAX: Final = 9
"""How deep composites may be nested: ten manifests in all, as in Swift's static large objects."""
SEGMENTS_KNOWN_MAX: Final = 20_000
"""Total number of segments in the manifests that a process caches; about half a KiB each."""


class FindContainer(Protocol):
    """Looks up a container."""

    def __call__(self, account: str, container: str, /) -> Awaitable[ContainerRecord | None]:
        """Return a living container, or None."""


class FindObject(Protocol):
    """Looks up an object and its stored payload, which may be a manifest."""

    def __call__(
        self, container: ContainerRecord, name: str, /
    ) -> Awaitable[tuple[ObjectRecord, OpenedPayload] | None]:
        """Return a living object, or None."""


class Composites:
    """The composites of a store.

    Args:
        find_container: looks up a container in the store.
        find_object: looks up an object in the store.
    """

    def __init__(
        self, find_container: FindContainer, find_object: FindObject, restore: Restore
    ) -> None:
        self._restore = restore
        self._find_container = find_container
        self._find_object = find_object
        self._known: OrderedDict[bytes, Manifest] = OrderedDict()  # by payload id
        self._known_segments = 0

    def open(
        self, record: ObjectRecord, stored: OpenedPayload, unseal: Unseal, depth: int = 0
    ) -> OpenComposite:
        """Return a context manager that opens a composite's payload.

        Args:
            stored: opens its manifest.
            unseal: has the keys of sealed segments.
            depth: how many other composites contain it.
        """
        return OpenComposite(self, record, stored, unseal, depth)

    async def manifest(self, record: ObjectRecord, stored: OpenedPayload) -> Manifest:
        """Return the manifest of a composite.

        Raises:
            PayloadLostError: no replica has an undamaged manifest.
            ObjectMissingError: the object was replaced meanwhile.
            UnavailableError: too few replicas answer.
        """
        known = self._known.get(record.payload_id)
        if known is not None:
            self._known.move_to_end(record.payload_id)
            return known
        async with stored as payload:
            data = payload.whole
            if data is None:
                pieces = bytearray()
                async for chunk in payload.read(0, record.manifest_size_bytes):
                    pieces += chunk
                data = bytes(pieces)
        try:
            manifest = Manifest.unpack(data)
        except ManifestDamagedError as error:
            raise PayloadLostError(f"{record.write_id.hex()}: {error}") from error
        self._remember(record.payload_id, manifest)
        return manifest

    def _remember(self, payload_id: bytes, manifest: Manifest) -> None:
        if payload_id in self._known:
            return
        self._known[payload_id] = manifest
        self._known_segments += _weight(manifest)
        while self._known_segments > SEGMENTS_KNOWN_MAX:
            _, oldest = self._known.popitem(last=False)
            self._known_segments -= _weight(oldest)

    async def open_segment(
        self, account: str, segment: Segment, unseal: Unseal, depth: int
    ) -> OpenedPayload:
        """Find a segment and return the context manager that opens its payload.

        Raises:
            PayloadLostError: the object is gone, or is not the one that the manifest names.
            UnavailableError: too few replicas answer.
        """
        found = await self._find(account, segment)
        if found is None and is_reserved(segment.container):
            await self._restore(account, segment.container, segment.name)
            found = await self._find(account, segment)
        if found is None:
            raise PayloadLostError(f"segment {segment.number}, {segment.name!r}, is gone")
        record, stored = found
        wanted, found_there = segment.etag, record.etag
        if segment.write_id:
            wanted, found_there = segment.write_id.hex(), record.write_id.hex()
        if wanted != found_there:
            raise PayloadLostError(f"segment {segment.number}, {segment.name!r}, is another object")
        if record.size_bytes < segment.start + segment.size_bytes:
            raise PayloadLostError(f"segment {segment.number}, {segment.name!r}, is too short")
        if record.is_sealed:
            return OpenSealed(record, stored, unseal)
        if not record.manifest_size_bytes:
            return stored
        if depth >= NESTING_MAX:
            raise PayloadLostError(f"more than {NESTING_MAX} composites within each other")
        return self.open(record, stored, unseal, depth + 1)

    async def _find(
        self, account: str, segment: Segment
    ) -> tuple[ObjectRecord, OpenedPayload] | None:
        """Return a segment's object, following a symlink in its place; None if there is no object.

        Raises:
            PayloadLostError: the symlink leads to another account, or in a circle.
        """
        place, chain = Link(account, segment.container, segment.name), Chain()
        while True:
            container = await self._find_container(account, place.container)
            found = None
            if container is not None:
                found = await self._find_object(container, place.name)
            if found is None:
                return None
            try:
                target = chain.next(found[0])
            except LinkError as error:
                raise PayloadLostError(f"segment {segment.number}: {error}") from error
            if target is None:
                return found
            if target.account != account:
                raise PayloadLostError(f"segment {segment.number} lies in another account")
            place = target


def _weight(manifest: Manifest) -> int:
    return len(manifest.segments) + (len(manifest.inline) + len(manifest.note)) // 512


class InlinePayload:
    """The inline bytes of a manifest, as an open payload.

    Args:
        data: all of them.

    Attributes:
        whole: as given.
    """

    def __init__(self, data: bytes) -> None:
        self.whole: bytes | None = data
        self._data = data

    async def read(self, start: int, stop: int) -> AsyncIterator[bytes | memoryview]:
        """Yield the bytes from `start` up to `stop`."""
        yield self._data[start:stop]


class CompositePayload:
    """The bytes of a composite.

    Args:
        unseal: has the keys of sealed segments.
        depth: how many other composites contain it.

    Attributes:
        whole: always None.
        manifest: as given.
    """

    whole: bytes | None = None

    def __init__(
        self,
        composites: Composites,
        account: str,
        manifest: Manifest,
        unseal: Unseal,
        depth: int,
    ) -> None:
        self.manifest = manifest
        self._unseal = unseal
        self._composites = composites
        self._account = account
        self._depth = depth
        self._open: list[OpenedPayload] = []

    async def read(self, start: int, stop: int) -> AsyncIterator[bytes | memoryview]:
        """Yield the bytes from `start` up to `stop`. A chunk is valid only until the next one.

        Raises:
            PayloadLostError: a segment is gone, was replaced by another object, or is damaged
                everywhere.
            UnavailableError: too few replicas of a segment answer.
        """
        spans = self.manifest.spans(start, stop)
        span = next(spans, None)
        payload = await self._enter(span) if span is not None else None
        while span is not None and payload is not None:
            following = next(spans, None)
            ahead = await self._enter(following) if following is not None else None
            chunks = cast(AsyncGenerator[bytes | memoryview, None], payload.read(*span[1:]))
            async with aclosing(chunks):
                async for chunk in chunks:
                    yield chunk
            await self._leave_first()
            span, payload = following, ahead

    async def _enter(self, span: Span) -> Payload:
        if span.segment.is_inline:
            opened: OpenedPayload = nullcontext(InlinePayload(self.manifest.inline))
            self._open.append(opened)
            return await opened.__aenter__()
        opened = await self._composites.open_segment(
            self._account, span.segment, self._unseal, self._depth
        )
        try:
            payload = await opened.__aenter__()
        except ObjectMissingError as error:
            raise PayloadLostError(f"segment {span.segment.number} was replaced") from error
        self._open.append(opened)
        return payload

    async def _leave_first(self) -> None:
        await self._open.pop(0).__aexit__(None, None, None)

    async def close(self) -> None:
        """Close the segments that are open."""
        while self._open:
            await self._leave_first()


class OpenComposite:
    """The context manager of a composite's payload; see `Composites.open`.

    Entering it reads the manifest. A lost segment is noticed only when it is opened.
    """

    __slots__ = ("_composites", "_depth", "_payload", "_record", "_stored", "_unseal")

    def __init__(
        self,
        composites: Composites,
        record: ObjectRecord,
        stored: OpenedPayload,
        unseal: Unseal,
        depth: int,
    ) -> None:
        self._composites = composites
        self._record = record
        self._stored = stored
        self._unseal = unseal
        self._depth = depth
        self._payload: CompositePayload | None = None

    async def __aenter__(self) -> CompositePayload:
        manifest = await self._composites.manifest(self._record, self._stored)
        account = self._record.account
        self._payload = CompositePayload(
            self._composites, account, manifest, self._unseal, self._depth
        )
        return self._payload

    async def __aexit__(self, *_: object) -> None:
        if self._payload is not None:
            await self._payload.close()
