"""GetObject and HeadObject."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Mapping
from contextlib import aclosing
from typing import Final, cast

from atoll.cohort import keep_step
from storage.model.container import ContainerRecord
from storage.model.errors import ObjectMissingError, UnavailableError
from storage.model.link import is_link
from storage.model.object import SEAL, ObjectRecord
from storage.proxy.content.reading import ObjectContent, content_of, find_content
from storage.proxy.engine import Payload
from storage.s3.attributes.headers import (
    checksum_headers,
    object_headers,
    part_checksum_headers,
)
from storage.s3.attributes.versions import asked_version, is_versioned, version_header
from storage.s3.errors import Header, S3Error
from storage.s3.lifecycle.expiration import Expiration
from storage.s3.objects.conditions import is_unmodified
from storage.s3.objects.encryption import Encryption
from storage.s3.objects.finding import Finder, check_data
from storage.s3.objects.key_access import authorize_segments
from storage.s3.objects.overrides import override_headers
from storage.s3.objects.ranges import Span, parse_part_number, select_range
from storage.s3.objects.references import S3Access
from storage.s3.replication.references import with_status_of
from storage.s3.request import Request
from storage.s3.response import Response
from storage.s3.routes import Handler
from storage.s3.services import Services

LOOKS_MAX: Final = 8
"""How often a GET starts over because the object was replaced while it was read."""


def handlers(services: Services) -> Mapping[str, Handler]:
    """Return the handlers of this module by operation."""
    reads = Reads(services)
    return {"GetObject": reads.read, "HeadObject": reads.read}


class Reads:
    """Serves objects.

    Args:
        services: the application's services.
    """

    def __init__(self, services: Services) -> None:
        self._engine = services.engine
        self._finder = Finder(services)
        self._services = services
        self._encryption = Encryption(services)
        self._expiration = Expiration(services.configurations, services.settings)

    async def read(self, request: Request) -> Response | None:
        """GetObject and HeadObject. The payload is sent from here."""
        container, key, parameters = request.existing, request.key, request.parameters
        version = asked_version(request) if parameters else None
        for _ in range(LOOKS_MAX):
            content = await self._find(request, version)
            if content is None:
                raise await self._finder.absent(request, version)
            await keep_step()
            asked, record = content.named, content.record
            if version is not None:
                check_data(request, asked)
            is_reference = content.joined is not None or is_link(asked)
            headers = object_headers(with_status_of(asked, record) if is_reference else record)
            unseal = self._encryption.of_existing(request, record)
            if SEAL in record.system:
                headers += self._encryption.headers(request, record)
            if version is None:
                headers += await self._expiration.headers(container, asked)
            if is_versioned(container):
                headers.append(version_header(asked))
            if parameters:
                anonymous = request.identity is None
                headers = override_headers(headers, parameters, anonymous=anonymous)
            if is_unmodified(request.headers, record):
                return Response(304, headers)
            span = await self._select(request, content.container, record, headers)
            if request.method == "HEAD":
                return _head(headers, record, span)
            try:
                if record.manifest_size_bytes or content.joined is not None:
                    await authorize_segments(self._services, request, content)
                async with content.open(unseal) as payload:
                    await _send(request, headers, record, span, payload)
                return None
            except ObjectMissingError:
                if request.is_started:
                    raise
        raise UnavailableError(f"{key}: replaced again and again")

    async def _find(self, request: Request, version: bytes | None) -> ObjectContent | None:
        engine, container, key = self._engine, request.existing, request.key
        access = S3Access(self._services, request, key)
        found, request.prefetched = request.prefetched, None
        if found is not None and found.container == container:
            if found.record is None:
                return None
            return await content_of(engine, container, found.record, access, payload=found.payload)
        if request.method != "HEAD":
            return await find_content(engine, container, key, version, access)
        record = await engine.object(container, key, version)
        return None if record is None else await content_of(engine, container, record, access)

    async def _select(
        self,
        request: Request,
        container: ContainerRecord,
        record: ObjectRecord,
        headers: list[Header],
    ) -> Span | None:
        """Return the requested bytes, None for all; add headers about a requested part."""
        asked = request.parameters.get("partNumber")
        wants_checksum = request.headers.get(b"x-amz-checksum-mode", b"").upper() == b"ENABLED"
        if asked is None:
            span = select_range(request.headers, record)
            if span is None and wants_checksum:
                headers += checksum_headers(record.system)
            return span
        number = parse_part_number(asked)
        if b"range" in request.headers:
            text = "Cannot specify both Range header and partNumber query parameter"
            raise S3Error("InvalidRequest", text)
        return await self._part(container, record, number, headers, wants_checksum=wants_checksum)

    async def _part(
        self,
        container: ContainerRecord,
        record: ObjectRecord,
        number: int,
        headers: list[Header],
        *,
        wants_checksum: bool,
    ) -> Span:
        """Return the bytes of a part; add headers with its checksum and the number of parts."""
        manifest = await self._engine.manifest(container, record)
        count = 1 if manifest is None else len(manifest.segments)
        span = (0, record.size_bytes) if manifest is None and number == 1 else None
        checksums = checksum_headers(record.system)
        if manifest is not None:
            span = manifest.part(number)
            checksums = part_checksum_headers(record.system, manifest.segment(number))
            headers.append((b"x-amz-mp-parts-count", b"%d" % count))
        if span is None:
            raise S3Error("InvalidPartNumber", ActualPartCount=count, PartNumberRequested=number)
        if wants_checksum:
            headers += checksums
        return Span(*span)


def _head(headers: list[Header], record: ObjectRecord, span: Span | None) -> Response:
    if span is None:
        return Response(200, headers, length_bytes=record.size_bytes)
    headers.append((b"Content-Range", span.content_range(record.size_bytes)))
    return Response(206, headers, length_bytes=span.stop - span.start)


async def _send(
    request: Request,
    headers: list[Header],
    record: ObjectRecord,
    span: Span | None,
    payload: Payload,
) -> None:
    """Send a payload. An error before its first byte is ready still gives an error response."""
    whole = payload.whole
    if whole is not None and span is None:
        await request.start(200, headers, len(whole))
        await request.send_piece(whole, more=False)
        return
    status, (start, stop) = 200, span or (0, record.size_bytes)
    if span is not None:
        status = 206
        headers.append((b"Content-Range", span.content_range(record.size_bytes)))
    left_bytes = stop - start
    if not left_bytes:
        await request.start(status, headers, 0)
        await request.send_piece(b"", more=False)
        return
    reading = cast(AsyncGenerator[bytes | memoryview, None], payload.read(start, stop))
    async with aclosing(reading) as pieces:
        async for piece in pieces:
            if not request.is_started:
                await request.start(status, headers, left_bytes)
            left_bytes -= len(piece)
            await request.send_piece(piece, more=left_bytes > 0)
