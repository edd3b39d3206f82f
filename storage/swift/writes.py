"""Writes objects with the container's settings for versions, locks and encryption.

Both doors write to the same containers. So the Swift door must keep versions, too, and must not
store objects without the protection that the bucket prescribes.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import aclosing
from typing import Final

from atoll.pacing import Pacer
from atoll.world import Clock, wall_s
from storage.model.container import ContainerRecord
from storage.model.link import is_static
from storage.model.lock import HOLD, MODE, UNTIL
from storage.model.master_keys import CONTENT_KEY
from storage.model.object import MOVED_TO, OF_PAYLOAD, WRITTEN_ELSEWHERE, ObjectRecord
from storage.model.row import RESTORED
from storage.proxy.content.reading import verbatim
from storage.proxy.engine import Attributes, Body, Condition, Deletion, Engine, Versioning
from storage.proxy.manifest import Manifest
from storage.s3.attributes.new import lock_system
from storage.s3.attributes.retention import UNLOCKABLE
from storage.s3.attributes.versions import versioning_of
from storage.s3.encryption.by_default import EncryptionByDefault
from storage.s3.encryption.sealing import PLAIN, Plain, Sealing
from storage.swift.absence import tidy
from storage.swift.body import PayloadBody
from storage.swift.response import SwiftError, refuse
from storage.swift.selection import select_all

INLINE: Final = "Inline data cannot be kept where objects are encrypted by default; use an object"
_NOT_COPIED: Final = frozenset(
    (*OF_PAYLOAD, CONTENT_KEY, MODE, UNTIL, HOLD, RESTORED, WRITTEN_ELSEWHERE, MOVED_TO)
)


class Writes:
    """Stores and deletes objects.

    Args:
        clock: physical time; retention periods begin with it.
        encryption: encrypts objects if their bucket wants it; without it nothing is encrypted.

    Attributes:
        pacer: shared by the writes of all bulk operations.
    """

    def __init__(
        self, engine: Engine, clock: Clock, encryption: EncryptionByDefault | None = None
    ) -> None:
        self._engine = engine
        self._clock = clock
        self._encryption = encryption
        self.pacer = Pacer()

    async def put(
        self,
        container: ContainerRecord,
        name: str,
        attributes: Attributes,
        body: Body,
        *,
        size_bytes: int | None = None,
        etag: str | None = None,
        condition: Condition | None = None,
        versioned: Versioning | None = None,
    ) -> ObjectRecord:
        """Store an object; see `storage.proxy.engine.Engine.put_object`.

        By default, the container's setting decides whether it becomes a version.
        """
        sealing = await self._sealing(container, name)
        protected = self._protected(container, attributes)
        upload = sealing.take(protected, body, size_bytes, etag)
        return await self._engine.put_object(
            container,
            name,
            upload.attributes,
            upload.body,
            size_bytes=upload.size_bytes,
            etag=upload.etag,
            condition=condition,
            versioned=versioned or versioning_of(container),
        )

    async def put_composite(
        self,
        container: ContainerRecord,
        name: str,
        attributes: Attributes,
        manifest: Manifest,
        *,
        etag: str,
        condition: Condition | None = None,
        versioned: Versioning | None = None,
    ) -> ObjectRecord:
        """Store a composite object; see `storage.proxy.engine.Engine.put_composite`.

        Its segments keep their own encryption. The manifest itself is never encrypted.

        Raises:
            SwiftError: 409. Either the manifest contains data and the bucket requires encryption,
                or the bucket locks new objects, which would not protect the segments.
        """
        if manifest.inline and await self._sealing(container, name) is not PLAIN:
            raise SwiftError(409, INLINE)
        if self._lock(container):
            raise refuse(UNLOCKABLE, 409)
        return await self._engine.put_composite(
            container,
            name,
            attributes,
            manifest.pack(),
            size_bytes=manifest.size_bytes,
            etag=etag,
            condition=condition,
            versioned=versioned or versioning_of(container),
        )

    async def delete(
        self,
        container: ContainerRecord,
        name: str,
        condition: Condition | None = None,
        *,
        marked: dict[str, str] | None = None,
    ) -> Deletion:
        """Delete an object; see `storage.proxy.engine.Engine.delete_object`.

        If the container keeps versions, a delete marker is written even if the object does not
        exist; `removed` in the result tells whether it did.
        """
        versioned = versioning_of(container)
        deletion = await self._engine.delete_object(
            container, name, condition, versioned=versioned, marked=marked
        )
        if versioned is Versioning.SUSPENDED:
            await tidy(self._engine, container, name, marked)
        return deletion

    async def put_again(
        self,
        source: ContainerRecord,
        record: ObjectRecord,
        container: ContainerRecord,
        name: str,
        condition: Condition | None = None,
        *,
        restores: str = "",
        marks: dict[str, str] | None = None,
    ) -> ObjectRecord:
        """Store a copy of an object with all its metadata, but with the new place's protection.

        A static large object remains one. Other composite objects become plain ones.

        Args:
            source: container of the object.
            container: the container of the copy.
            name: the name of the copy.
            condition: the condition on the existing object at that name.
            restores: if the copy is stored as the null version in place of a restored version, the
                id of that version; see `storage.swift.restored`.
            marks: further system metadata.

        Raises:
            ObjectMissingError: the source was deleted in the meantime.
        """
        system = {key: value for key, value in record.system.items() if key not in _NOT_COPIED}
        versioned = Versioning.SUSPENDED if restores else None
        if restores:
            system[RESTORED] = restores
        attributes = Attributes(record.content_type, record.metadata, system | (marks or {}))
        if is_static(record):
            manifest = await self._engine.manifest(source, record)
            if manifest is not None:
                return await self.put_composite(
                    container,
                    name,
                    attributes,
                    manifest,
                    etag=record.etag,
                    condition=condition,
                    versioned=versioned,
                )
        selection = select_all(record)
        async with (
            verbatim(self._engine, source, record).open() as payload,
            aclosing(selection.pieces(payload)) as pieces,
        ):
            return await self.put(
                container,
                name,
                attributes,
                PayloadBody(pieces),
                size_bytes=record.size_bytes,
                condition=condition,
                versioned=versioned,
            )

    async def _sealing(self, container: ContainerRecord, name: str) -> Plain | Sealing:
        if self._encryption is None:
            return PLAIN
        return await self._encryption.of_new(container, name)

    def _protected(self, container: ContainerRecord, attributes: Attributes) -> Attributes:
        lock = self._lock(container)
        if not lock:
            return attributes
        return attributes._replace(system={**attributes.system, **lock})

    def _lock(self, container: ContainerRecord) -> Mapping[str, str]:
        """Return the system metadata that locks new objects of a container; empty if none."""
        return lock_system({}, container, wall_s(self._clock))
