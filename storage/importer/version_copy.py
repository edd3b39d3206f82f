"""Stores a version of another store in its place in the history; shared by imports and standbys."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass
from functools import partial
from typing import Final

import trio

from atoll.world import wall_ms
from storage.importer.source import SourceError
from storage.model.container import ContainerRecord
from storage.model.errors import ContainerMissingError, PreconditionFailedError, StoreError
from storage.model.object import PARTS, ObjectRecord, State
from storage.model.reserved import parts_of
from storage.model.timestamp import Timestamp, at_milliseconds, milliseconds
from storage.proxy.engine import Attributes, BytesBody, Shown, Versioning
from storage.proxy.manifest import Manifest, Segment
from storage.proxy.multipart.parts import Parts, part_name
from storage.proxy.objects.grafts import Graft
from storage.proxy.objects.put import NewObject
from storage.proxy.policy_moves import change_at_home
from storage.proxy.store import Store
from storage.proxy.system_containers import ensure_container
from storage.s3.encryption.sealing import Upload

_PARTS_S_MIN: Final = 86_400
_PARTS_BYTES_PER_S: Final = 1024 * 1024
"""A copy in parts may take a day, and a second more for each MiB. Then its parts are swept."""


@dataclass(frozen=True, slots=True)
class VersionCopy:
    """The writes of one copy. On cancel: the version is stored completely, or not at all.

    Attributes:
        request: registers a write with the epoch of the rings.
        record: has the names, id, position and times that the version gets here.
        replaces, guard: see `Graft`.
    """

    store: Store
    request: Callable[[], AbstractContextManager[None]]
    record: ObjectRecord
    replaces: Timestamp
    guard: Callable[[ContainerRecord], Awaitable[None]] | None = None

    async def container(self) -> ContainerRecord:
        """Read the container's record, as each request of a client does."""
        record = self.record
        container = await self.store.recent_container(record.account, record.container)
        if container is None or container.id != record.container_id:
            raise ContainerMissingError(f"{record.container} was deleted here")
        return container

    async def put_marker(self, system: Mapping[str, str]) -> None:
        """Store the version as a delete marker."""
        with self.request():
            container, store_empty = await self.container(), self.store.grafts.store_empty
            graft, state = self._graft(container), State.DELETE_MARKER
            await self.store.migration.carry_if_new(container, self.record.name)
            await change_at_home(store_empty, container, self.record.name, graft, state, system)

    async def put(self, upload: Upload, composite: Shown | None = None) -> None:
        """Store the version with its payload."""
        with self.request():
            container, name = await self.container(), self.record.name
            graft = self._graft(container)
            new = NewObject(container, name, *upload, None, Versioning.OFF, composite, graft)
            await self.store.puts.put(new)

    async def put_manifest(self, manifest: Manifest, attributes: Attributes) -> None:
        """Store the version as a composite."""
        data, shown = manifest.pack(), Shown(self.record.size_bytes, self.record.etag)
        await self.put(Upload(attributes, BytesBody(data), len(data), None), shown)

    async def put_in_parts(
        self, attributes: Attributes, copy_parts: Callable[[str], Awaitable[Manifest]]
    ) -> None:
        """Store a multipart object. `copy_parts` gets an upload id that says when it must end."""
        world = self.store.world
        allowed_s = _PARTS_S_MIN + self.record.size_bytes // _PARTS_BYTES_PER_S
        due = at_milliseconds(wall_ms(world.clock) + 1000 * allowed_s)
        upload_id = due.hex() + world.random.randbytes(16).hex()
        with self.request():
            bucket = await self.container()
            await ensure_container(self.store, bucket.account, parts_of(bucket), bucket.policy)
        try:
            with trio.move_on_after(allowed_s) as patience:
                manifest = await copy_parts(upload_id)
            # After the clock was set forward, the sweeper may have removed the first parts.
            if patience.cancelled_caught or wall_ms(world.clock) > milliseconds(due):
                raise SourceError(f"the copy took longer than {allowed_s} s")
        except StoreError:
            await self.discard_parts(upload_id)
            raise
        try:
            system = {**attributes.system, PARTS: upload_id}
            await self.put_manifest(manifest, attributes._replace(system=system))
        except PreconditionFailedError:
            await self.discard_parts(upload_id)
            raise

    async def put_part(self, upload_id: str, number: int, upload: Upload) -> Segment:
        """Store a part."""
        name = part_name(self.record.name, upload_id, number, b"\0")
        with self.request():
            part = await Parts(self.store).put(await self.container(), name, *upload)
        return Segment(number, part.container, name, part.write_id, part.size_bytes, part.etag)

    async def discard_parts(self, upload_id: str) -> None:
        """Delete the parts that are stored so far."""
        with suppress(StoreError):  # the sweeper removes what is left
            parts, bucket = Parts(self.store), await self.container()
            await parts.drop(bucket, await parts.of_upload(bucket, self.record.name, upload_id))

    def _graft(self, container: ContainerRecord) -> Graft:
        record, guard = self.record, None if self.guard is None else partial(self.guard, container)
        return Graft(
            record.version_id, record.created, record.written, self.replaces, guard, record.modified
        )
