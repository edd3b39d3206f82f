"""The one place where the objects of clients are opened for reading.

The engine opens what a record stores: copies or fragments, in any policy, decrypted, and with the
segments of its manifest. Symlinks and dynamic large objects store nothing, so code that opens them
through the engine reads 0 bytes without an error. `tests/project/test_object_reads.py` forbids it.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import aclosing, nullcontext
from typing import Final, NamedTuple, cast

from storage.model.container import ContainerRecord
from storage.model.link import Chain, Link, LinkError, is_dynamic, is_link
from storage.model.object import SEAL, ObjectRecord
from storage.model.reserved import is_reserved
from storage.model.timestamp import ZERO
from storage.proxy.content.access import Access, Use
from storage.proxy.content.dynamic import JoinedPayload, join
from storage.proxy.engine import Engine, OpenedPayload, Unseal
from storage.proxy.manifest import Manifest

_MD5_HEX_LENGTH: Final = 32


class Found(NamedTuple):
    """An object and its container."""

    container: ContainerRecord
    record: ObjectRecord

    @property
    def place(self) -> Link:
        """The object's location, in the form in which a link refers to it."""
        return Link(self.record.account, self.record.container, self.record.name)


class ObjectContent:
    """The data of an object. Get it from `find_content`, `content_of` or `verbatim`.

    Attributes:
        named: the stored record of the object that the reader named.
        record: describes the data: its size and ETag are those that the reader gets.
        container: the container of `record`.
        joined: the segments, if the data is that of a dynamic large object.
    """

    __slots__ = ("_engine", "_prefetched", "container", "joined", "named", "record")

    def __init__(
        self,
        engine: Engine,
        container: ContainerRecord,
        record: ObjectRecord,
        prefetched: OpenedPayload | None = None,
    ) -> None:
        self._engine = engine
        self._prefetched = prefetched
        self.container = container
        self.named = record
        self.record = record
        self.joined: JoinedPayload | None = None

    @property
    def md5(self) -> str | None:
        """The MD5 of the data in hexadecimal, if the ETag is known to be that."""
        record = self.record
        is_opaque = SEAL in record.system or record.changed == ZERO  # or not imported yet
        if is_opaque or record.manifest_size_bytes or self.joined is not None:
            return None
        return record.etag if len(record.etag) == _MD5_HEX_LENGTH else None

    def open(self, unseal: Unseal | None = None) -> OpenedPayload:
        """Open the data, any number of times; see `Engine.open`."""
        if self.joined is not None:
            return nullcontext(self.joined.with_keys(unseal))
        prefetched, self._prefetched = self._prefetched, None
        if prefetched is not None and unseal is None:
            return prefetched
        return self._engine.open(self.container, self.record, unseal)

    async def chunks(self, start: int, stop: int) -> AsyncGenerator[bytes]:
        """Open the data, and yield copies of the bytes from `start` up to `stop`."""
        async with self.open() as payload:
            if payload.whole is not None:
                yield bytes(payload.whole[start:stop])
                return
            reading = cast(AsyncGenerator[bytes | memoryview], payload.read(start, stop))
            async with aclosing(reading) as pieces:
                async for piece in pieces:
                    yield bytes(piece)

    async def manifest(self) -> Manifest | None:
        """Return the parts of the data; see `Engine.manifest`."""
        return await self._engine.manifest(self.container, self.record)

    async def sources(self) -> AsyncGenerator[ObjectRecord]:
        """Yield `record` and its segments at any depth, but not the parts of multipart uploads."""
        yield self.record
        engine = self._engine
        pending = self.joined.places() if self.joined else _places(await self.manifest())
        seen = set(pending)
        while pending:
            container_name, name = pending.pop()
            container = await engine.recent_container(self.record.account, container_name)
            record = None if container is None else await engine.object(container, name)
            if container is not None and record is not None:
                yield record
                nested = set(_places(await engine.manifest(container, record))) - seen
                pending += nested
                seen |= nested


def _places(manifest: Manifest | None) -> list[tuple[str, str]]:
    return [
        (segment.container, segment.name)
        for segment in (manifest.segments if manifest else ())
        if not segment.is_inline and not is_reserved(segment.container)
    ]


async def find_content(
    engine: Engine,
    container: ContainerRecord,
    name: str,
    version: bytes | None,
    access: Access,
    *,
    follows: bool = True,
    joins: bool = True,
) -> ObjectContent | None:
    """Do `Engine.object` and `content_of`; a small object takes only one read."""
    stored = await engine.get_object(container, name, version)
    if stored is None:
        return None
    record, payload = stored
    return await content_of(
        engine, container, record, access, follows=follows, joins=joins, payload=payload
    )


async def content_of(
    engine: Engine,
    container: ContainerRecord,
    record: ObjectRecord,
    access: Access,
    *,
    follows: bool = True,
    joins: bool = True,
    payload: OpenedPayload | None = None,
) -> ObjectContent:
    """Return the data that an object stands for. Raises the errors of `access`.

    Args:
        follows: false if the client has asked for a symlink itself.
        joins: false if the client has asked for a manifest itself.
        payload: the record's own, if `Engine.get_object` has returned it.
    """
    if not (record.system and (is_link(record) or is_dynamic(record))):
        return ObjectContent(engine, container, record, payload)
    content = ObjectContent(engine, container, record)
    if follows and is_link(record):
        content.container, content.record = await follow(engine, Found(container, record), access)
    if joins and is_dynamic(content.record):
        content.joined = await join(engine, content.record, access)
        content.record = content.joined.describe(content.record)
    return content


def verbatim(engine: Engine, container: ContainerRecord, record: ObjectRecord) -> ObjectContent:
    """Return an object's own bytes, for a copy that keeps the metadata of links and manifests."""
    return ObjectContent(engine, container, record)


async def follow(engine: Engine, start: Found, access: Access, etag: str = "") -> Found:
    """Return the object at the end of a chain of links. Raises the errors of `access`.

    Args:
        start: the first link; any other object is returned as it is.
        etag: see `Chain`.
    """
    chain, current = Chain(etag), start
    try:
        while (target := chain.next(current.record)) is not None:
            current = await find_target(engine, target, access)
    except LinkError as error:
        raise access.conflict(str(error), current.place) from error
    return current


async def find_target(engine: Engine, target: Link, access: Access) -> Found:
    """Return the object that a link names, which may be a link. Raises the errors of `access`."""
    container = await access.admit(target, Use.LINK)
    record = None if container is None else await engine.object(container, target.name)
    if container is None or record is None:
        raise access.missing(target, Use.LINK)
    return Found(container, record)
