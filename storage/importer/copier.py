"""Copies one version from its source. Nothing becomes visible before all of it is verified.

Content is checked against its ETag: the MD5 of the whole, or that of its parts' MD5s. If the ETag
is neither, the content is read a second time and compared.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Awaitable, Callable, Mapping
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from typing import Final

from storage.importer.deletions import DeletionLog
from storage.importer.fingerprints import FINGERPRINT, fingerprint
from storage.importer.large_objects import MANIFEST_BYTES_MAX, read_manifest
from storage.importer.source import (
    Content,
    Description,
    Source,
    SourceChangedError,
    SourceDownError,
    SourceError,
    read_all,
)
from storage.importer.version_copy import VersionCopy
from storage.model.container import ContainerRecord
from storage.model.errors import (
    BodyIncompleteError,
    EtagMismatchError,
    PreconditionFailedError,
)
from storage.model.imports import SOURCE_VERSION
from storage.model.link import STATIC_LARGE
from storage.model.object import ObjectRecord
from storage.model.row import STORAGE_CLASS
from storage.model.timestamp import Timestamp
from storage.proxy.engine import Attributes, Body
from storage.proxy.manifest import SEGMENTS_MAX, Manifest, Segment
from storage.proxy.multipart.checksums import etag_of_parts
from storage.proxy.store import Store
from storage.s3.configuration import Configurations
from storage.s3.encryption.asked import Asked
from storage.s3.encryption.by_default import EncryptionByDefault
from storage.s3.encryption.keyring import Keyring
from storage.s3.encryption.seal import Mode, ObjectAddress
from storage.s3.encryption.sealing import PLAIN, Plain, Sealing
from storage.swift.large_objects.slo_manifest import manifest_etag
from storage.swift.large_objects.static_large import NESTED

PART_BYTES: Final = 1024**3
"""Larger content is stored in parts of this size, unless the source has parts of its own."""
MD5: Final = re.compile(r"[0-9a-f]{32}")
_MULTIPART: Final = re.compile(r"[0-9a-f]{32}-([1-9][0-9]{0,3}|10000)")
_WRONG: Final = "the source sent content that does not match its ETag"

Spend = Callable[[int, int], Awaitable[None]]
"""Waits until a budget allows this many bytes and operations."""


@dataclass(frozen=True, slots=True)
class Copier:
    """Copies versions into one store.

    Attributes:
        spend: charges the bytes to a budget; None if a client is waiting for them.
        request: registers a write with the epoch of the rings, unless its caller is registered.
    """

    store: Store
    keyring: Keyring
    spend: Spend | None = None
    request: Callable[[], AbstractContextManager[None]] = nullcontext

    async def copy(
        self,
        source: Source,
        remote: ObjectRecord,
        replaces: Timestamp,
        local: ObjectRecord | None = None,
        marks: Mapping[str, str] | None = None,
    ) -> None:
        """Store a version, unless it is written or deleted here in the meantime.

        On cancel: it is stored completely, or not at all.

        Args:
            replaces: see `Graft`.
            local: its bucket, id and position here, if those of `remote` do not apply.
            marks: system metadata to store instead of its id at the source.

        Raises:
            SourceError: the source failed, or sent wrong content.
            PreconditionFailedError: the version was written or deleted here.
        """
        if "\0" in remote.name:
            raise SourceError("its name contains a NUL character")
        if marks is None:
            marks = {} if remote.is_null else {SOURCE_VERSION: remote.system[SOURCE_VERSION]}
        record = local or remote

        async def guard(container: ContainerRecord) -> None:
            if await DeletionLog(self.store).has(container, record.name, record.version_id):
                raise PreconditionFailedError(f"{record.name} was deleted here")

        target = VersionCopy(self.store, self.request, record, replaces, guard)
        try:
            await _Copy(self, source, remote, target, marks).run()
        except EtagMismatchError as error:
            raise SourceError(_WRONG) from error
        except BodyIncompleteError as error:
            raise SourceError(f"the source sent content of the wrong size: {error}") from error


class _Metered:
    """A body whose bytes are charged to a budget."""

    def __init__(self, body: Body, spend: Spend) -> None:
        self._body = body
        self._spend = spend

    async def receive(self) -> bytes:
        data = await self._body.receive()
        if data:
            await self._spend(len(data), 0)
        return data


class _Copy:
    """The copy of one version."""

    def __init__(
        self,
        copier: Copier,
        source: Source,
        remote: ObjectRecord,
        target: VersionCopy,
        marks: Mapping[str, str],
    ) -> None:
        self._copier = copier
        self._store = copier.store
        self._source = source
        self._remote = remote
        self._target = target
        self._marks = marks

    async def run(self) -> None:
        remote = self._remote
        if not remote.is_data:
            await self._target.put_marker(self._marks)
            return
        is_single = MD5.fullmatch(remote.etag) and remote.size_bytes <= PART_BYTES
        if is_single or STATIC_LARGE in remote.system:
            async with self._source.read(remote) as content:
                description = content.description or await self._source.describe(remote)
                if STATIC_LARGE in description.attributes.system:
                    await self._copy_manifest(content, description)
                    return
                if description.has_md5:
                    await self._copy_whole(content, description)
                    return
        await self._copy_in_parts(await self._source.describe(remote))

    async def _copy_whole(self, content: Content, description: Description) -> None:
        remote = self._remote
        if content.size_bytes != remote.size_bytes:
            raise SourceError(f"the source sent {content.size_bytes} of {remote.size_bytes} bytes")
        sealing = await self._sealing(await self._target.container(), description)
        attributes, body = self._attributes(description, {}), self._body(content)
        await self._target.put(sealing.take(attributes, body, remote.size_bytes, remote.etag))

    async def _copy_manifest(self, content: Content, description: Description) -> None:
        if content.size_bytes > MANIFEST_BYTES_MAX:
            raise SourceError(f"its manifest is larger than {MANIFEST_BYTES_MAX} bytes")
        etag = description.attributes.system[STATIC_LARGE]
        draft = read_manifest(self._remote, await read_all(content.body), etag)
        manifest = draft.finish()
        for name in {segment.container for segment in manifest.segments} - {""}:
            if await self._store.container(self._remote.account, name) is None:
                raise SourceError(f"its segments are in container {name!r}; import that too")
        system = {STATIC_LARGE: manifest_etag(manifest), NESTED: "yes"}
        await self._target.put_manifest(manifest, self._attributes(description, system))

    async def _copy_in_parts(self, description: Description) -> None:
        async def copy_parts(upload_id: str) -> Manifest:
            return Manifest(await self._verified_parts(upload_id, description))

        sealing = await self._sealing(await self._target.container(), description)
        attributes = self._attributes(description, dict(sealing.for_parts()))
        await self._target.put_in_parts(attributes, copy_parts)

    async def _verified_parts(self, upload_id: str, description: Description) -> list[Segment]:
        remote = self._remote
        segments = await self._original_parts(upload_id, description)
        if segments and etag_of_parts([segment.etag for segment in segments]) == remote.etag:
            return segments
        if segments and not description.is_encrypted:
            raise SourceError(_WRONG)
        if not segments:
            await self._target.discard_parts(upload_id)
            step = max(PART_BYTES, -(-remote.size_bytes // SEGMENTS_MAX))
            for number, start in enumerate(range(0, max(remote.size_bytes, 1), step), 1):
                stop = min(start + step, remote.size_bytes)
                async with self._source.read(remote, (start, stop) if stop else None) as content:
                    segments.append(await self._put_part(upload_id, number, content, description))
        await self._compare(segments, description)
        return segments

    async def _original_parts(self, upload_id: str, description: Description) -> list[Segment]:
        """Copy the parts in which the version was uploaded; none if the source hides them."""
        remote, segments, start = self._remote, list[Segment](), 0
        multipart = _MULTIPART.fullmatch(remote.etag)
        count = 0 if multipart is None else int(multipart[1])
        for number in range(1, count + 1):
            has_answered = False
            try:
                async with self._source.read(remote, part=number) as content:
                    has_answered, stop = True, content.start + content.size_bytes
                    is_last = stop == remote.size_bytes
                    if (
                        content.start != start
                        or stop > remote.size_bytes
                        or is_last != (number == count)
                    ):
                        return []
                    segments.append(await self._put_part(upload_id, number, content, description))
                    start = stop
            except SourceError as error:
                if has_answered or isinstance(error, SourceDownError | SourceChangedError):
                    raise
                return []
        return segments

    async def _put_part(
        self, upload_id: str, number: int, content: Content, description: Description
    ) -> Segment:
        storage_class = description.attributes.system.get(STORAGE_CLASS)  # selects its policy
        attributes = Attributes("", {}, {STORAGE_CLASS: storage_class} if storage_class else {})
        sealing = await self._sealing(await self._target.container(), description)
        upload = sealing.take(attributes, self._body(content), content.size_bytes)
        return await self._target.put_part(upload_id, number, upload)

    async def _compare(self, segments: list[Segment], description: Description) -> None:
        """Read the content again, and compare it with the parts, and with its MD5 if it has one."""
        remote, start = self._remote, 0
        whole = hashlib.md5(usedforsecurity=False)
        has_md5 = description.has_md5 and MD5.fullmatch(remote.etag) is not None
        for segment in segments:
            digest = hashlib.md5(usedforsecurity=False)
            if segment.size_bytes:
                span = start, start + segment.size_bytes
                async with self._source.read(remote, span) as content:
                    body = self._body(content)
                    while data := await body.receive():
                        for hashing in (digest, whole) if has_md5 else (digest,):
                            await self._store.world.threads.run(hashing.update, data)
            if digest.hexdigest() != segment.etag:
                raise SourceError("the source sent different content when it was read again")
            start += segment.size_bytes
        if start != remote.size_bytes or (has_md5 and whole.hexdigest() != remote.etag):
            raise SourceError(_WRONG)

    def _body(self, content: Content) -> Body:
        spend = self._copier.spend
        return content.body if spend is None else _Metered(content.body, spend)

    def _attributes(self, description: Description, more: dict[str, str]) -> Attributes:
        attributes = description.attributes
        marks = {**self._marks, FINGERPRINT: fingerprint(attributes)}
        return attributes._replace(system={**attributes.system, **more, **marks})

    async def _sealing(
        self, container: ContainerRecord, description: Description
    ) -> Plain | Sealing:
        """Encrypt as the bucket says; what the source had encrypted is never stored in plain."""
        keyring, world, name = self._copier.keyring, self._store.world, self._remote.name
        default = EncryptionByDefault(Configurations(self._store), keyring, world)
        sealing = await default.of_new(container, name)
        if sealing is PLAIN and description.is_encrypted:
            place = ObjectAddress(container.account, container.name, name)
            return Sealing(Asked(Mode.CLUSTER), place, keyring, world)
        return sealing
