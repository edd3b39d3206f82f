"""An object that a service writes in parts, by the store's multipart uploads."""

from __future__ import annotations

from collections.abc import AsyncIterable, Awaitable, Callable, Mapping
from contextlib import suppress

from atoll.object_store import BINARY, StoredObject
from storage.model.container import ContainerRecord
from storage.placement.epochs import Epochs
from storage.proxy.earlier_writes import list_version
from storage.proxy.engine import Attributes, Engine
from storage.proxy.multipart.completion import CompletedPart
from storage.proxy.multipart.errors import NoSuchUploadError
from storage.proxy.multipart.multipart import Multipart
from storage.proxy.multipart.parts import PART_NUMBER_MAX
from storage.proxy.multipart.uploads import UploadQuery
from storage.proxy.system_containers import ensure_container
from storage.services.answers import ChunkBody, answering, describe, translating


class StoredMultipart:
    """See `atoll.object_store.Multipart`."""

    def __init__(
        self, path: tuple[str, str, str], engine: Callable[[], Awaitable[Engine]], epochs: Epochs
    ) -> None:
        """Take the object's account, container and name; for the rest see `StoredAccount`."""
        self._account, self._container, self._name = path
        self._engine = engine
        self._epochs = epochs

    async def begin(self) -> str:
        """Begin an upload."""
        with answering(), self._epochs.request():
            uploads, place = await self._open()
            return (await uploads.create(place, self._name, Attributes(BINARY, {}, {}))).id

    async def write(
        self,
        upload_id: str,
        number: int,
        chunks: AsyncIterable[bytes],
        md5: str | None = None,
        *,
        with_sha256: bool = False,
    ) -> StoredObject:
        """Store a part."""
        body = ChunkBody(chunks, with_sha256=with_sha256)
        with translating(), self._epochs.request():
            with answering():
                uploads, place = await self._open()
                upload = await uploads.find(place, self._name, upload_id)
            part = await uploads.upload_part(
                place, upload, number, upload.attributes, body, etag=md5
            )
        return body.describe(part)

    async def parts(self, upload_id: str) -> Mapping[int, StoredObject]:
        """Return the stored parts."""
        with answering(), self._epochs.request():
            uploads, place = await self._open()
            page = await uploads.list_parts(place, self._name, upload_id, limit=PART_NUMBER_MAX)
        return {number: describe(record) for number, record in page.parts}

    async def complete(self, upload_id: str) -> None:
        """Make the object of all parts."""
        with translating(), self._epochs.request():
            with answering():
                uploads, place = await self._open()
                engine = await self._engine()
                if record := await engine.object(place, self._name):
                    await list_version(engine, place, record)
                    return
            stored = await self.parts(upload_id)
            parts = [CompletedPart(number, part.etag) for number, part in stored.items()]
            await uploads.complete(place, self._name, upload_id, parts)

    async def abort(self) -> None:
        """End all uploads of the object."""
        with answering(), self._epochs.request():
            uploads, place = await self._open()
            page = await uploads.list_uploads(place, UploadQuery(prefix=self._name))
            for upload in page.uploads:
                with suppress(NoSuchUploadError):
                    await uploads.abort(place, self._name, upload.id)

    async def _open(self) -> tuple[Multipart, ContainerRecord]:
        engine = await self._engine()
        place = await ensure_container(engine, self._account, self._container)
        return Multipart(engine.world, engine.clock, engine), place
