"""Finds the source of a copy, checks permissions and conditions, and opens its payload."""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import AbstractAsyncContextManager, aclosing, asynccontextmanager
from typing import NamedTuple, cast

from storage.model.container import ContainerRecord
from storage.model.object import ObjectRecord
from storage.proxy.content.reading import find_content
from storage.proxy.engine import Body, Payload
from storage.s3.access.authorization import Resource
from storage.s3.access.owner import check_owner
from storage.s3.attributes.versions import (
    is_delete_marker,
    is_versioned,
    parse_version_id,
    version_id,
)
from storage.s3.errors import Header, S3Error
from storage.s3.names import missing_bucket
from storage.s3.objects.conditions import check_source
from storage.s3.objects.copy_source import CopySource, parse_copy_source
from storage.s3.objects.encryption import Encryption
from storage.s3.objects.key_access import authorize_segments
from storage.s3.objects.references import S3Access
from storage.s3.request import Request
from storage.s3.services import Services

SIZE_BYTES_MAX = 5 * 1024**3
"""Largest size of a source, or of a range of it."""

_EXPECTED_OWNER = b"x-amz-source-expected-bucket-owner"


class Source(NamedTuple):
    """The source of a copy.

    Attributes:
        named: its address from the request.
        container: its container.
        record: describes its data.
        opening: opens its data.
        version: its version id.
    """

    named: CopySource
    container: ContainerRecord
    record: ObjectRecord
    opening: AbstractAsyncContextManager[Payload]
    version: str

    @asynccontextmanager
    async def body(self, start: int, stop: int) -> AsyncIterator[Body]:
        """Open the payload and yield the bytes from `start` up to `stop` as a body."""
        async with self.opening as payload:
            if start == stop:
                yield _Pieces(None)
                return
            reading = cast(AsyncGenerator[bytes | memoryview, None], payload.read(start, stop))
            async with aclosing(reading) as pieces:
                yield _Pieces(pieces)

    def headers(self) -> list[Header]:
        """Return the header with the copied version."""
        if not is_versioned(self.container):
            return []
        return [(b"x-amz-copy-source-version-id", self.version.encode("ascii"))]


class Sources:
    """Finds the sources of copies.

    Args:
        services: the application's services.
    """

    def __init__(self, services: Services) -> None:
        self._engine = services.engine
        self._encryption = Encryption(services)
        self._services = services
        self._names = services.names
        self._authorizer = services.authorizer

    async def find(self, request: Request) -> Source:
        """Return the source of a copy, after checking the request's conditions.

        Raises:
            S3Error: NoSuchBucket, InvalidBucketName, NoSuchKey, NoSuchVersion, AccessDenied,
                PreconditionFailed, or InvalidRequest for a delete marker.
        """
        named = parse_copy_source(request.headers[b"x-amz-copy-source"])
        named = named._replace(key=self._services.settings.stored_key(named.key))
        container = await self._names.find(named.bucket, request.identity, for_object=True)
        if container is None:
            raise missing_bucket(named.bucket)
        check_owner(container, request.headers.get(_EXPECTED_OWNER))
        action = "s3:GetObject" if named.version is None else "s3:GetObjectVersion"
        version = None if named.version is None else parse_version_id(named.version, container)
        resource = Resource(container, named.bucket, named.key, version)
        await self._authorizer.authorize(request, action, resource)
        access = S3Access(self._services, request, named.key)
        content = await find_content(self._engine, container, named.key, version, access)
        if content is None:
            if named.version is not None:
                raise S3Error("NoSuchVersion", Key=named.key, VersionId=named.version)
            raise S3Error("NoSuchKey", Key=named.key)
        record = content.record
        if is_delete_marker(record):
            text = (
                "The source of a copy request may not specifically refer to a delete marker by "
                "version id."
            )
            raise S3Error("InvalidRequest", text)
        check_source(request.headers, record)
        unseal = self._encryption.of_source(request, record)
        await authorize_segments(self._services, request, content)
        return Source(named, container, record, content.open(unseal), version_id(content.named))


class _Pieces:
    """Provides a payload as the body of an upload."""

    def __init__(self, pieces: AsyncIterator[bytes | memoryview] | None) -> None:
        self._pieces = pieces

    async def receive(self) -> bytes:
        """Return the next bytes; empty at the end."""
        if self._pieces is not None:
            async for piece in self._pieces:
                if piece:
                    return bytes(piece)
        return b""


def check_copy_size(size_bytes: int) -> None:
    """Check that a single request may copy this many bytes.

    Raises:
        S3Error: InvalidRequest.
    """
    if size_bytes > SIZE_BYTES_MAX:
        text = (
            "The specified copy source is larger than the maximum allowable size for a copy "
            f"source: {SIZE_BYTES_MAX}"
        )
        raise S3Error("InvalidRequest", text)
