"""CopyObject: creates an object from another one within the store."""

from __future__ import annotations

from collections.abc import Mapping

from atoll.aws.xml import Content
from atoll.world import wall_s
from storage.model.container import ContainerRecord
from storage.model.dates import iso
from storage.model.errors import ObjectMissingError, UnavailableError
from storage.model.object import NULL_VERSION, ObjectRecord
from storage.proxy.content.self_copy import StaleCopyError, guard_self_copy, is_at
from storage.proxy.engine import Attributes
from storage.proxy.multipart.checksums import ChecksumAlgorithm
from storage.s3.access.granting import Granting
from storage.s3.attributes.headers import (
    checksum_elements,
    quoted_etag,
    stored_checksums,
)
from storage.s3.attributes.metadata import read_metadata
from storage.s3.attributes.new import (
    CONTENT_HEADERS,
    content_system,
    content_type,
    lock_system,
    place_system,
    tagging_system,
)
from storage.s3.attributes.tags import TAGS
from storage.s3.attributes.versions import new_version_headers, versioning_of, written_version
from storage.s3.errors import Header, S3Error
from storage.s3.integrity import upload_checksum
from storage.s3.objects.conditions import write_condition
from storage.s3.objects.encryption import Encryption
from storage.s3.objects.keep_alive import Announce, answer_slowly
from storage.s3.objects.lock_rights import authorize_lock
from storage.s3.objects.read import LOOKS_MAX
from storage.s3.objects.reference_conditions import resolve_condition
from storage.s3.objects.sources import Source, Sources, check_copy_size
from storage.s3.objects.uploading import StreamedBody
from storage.s3.replication.pending import pending
from storage.s3.request import Request, RequestHeaders
from storage.s3.response import Response, document
from storage.s3.routes import Handler
from storage.s3.services import Services

_NULL = NULL_VERSION.decode()
_METADATA_DIRECTIVE = b"x-amz-metadata-directive"
_TAGGING_DIRECTIVE = b"x-amz-tagging-directive"
_CHANGES = frozenset(
    (
        b"x-amz-storage-class",
        b"x-amz-website-redirect-location",
        b"x-amz-checksum-algorithm",
        b"x-amz-server-side-encryption",
        b"x-amz-server-side-encryption-customer-algorithm",
    )
)
"""Headers that change something when an object is copied onto itself."""


def handlers(services: Services) -> Mapping[str, Handler]:
    """Return the handlers of this module by operation."""
    return {"CopyObject": Copies(services).copy}


class Copies:
    """Copies objects."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._engine = services.engine
        self._authorizer = services.authorizer
        self._clock = services.world.clock
        self._configurations = services.configurations
        self._sources = Sources(services)
        self._encryption = Encryption(services)
        self._granting = Granting(services.engine, services.settings, services.authorizer)

    async def copy(self, request: Request) -> Response | None:
        """CopyObject. On cancel: the outcome is unknown, but the object is never incomplete."""

        async def work(announce: Announce) -> Response:
            for _ in range(LOOKS_MAX):
                source = await self._sources.find(request)
                try:
                    source, read = await self._with_records(request, source)
                    record = await self._store(request, source, read, announce)
                except (ObjectMissingError, StaleCopyError):
                    if request.is_started:
                        break  # its headers describe this attempt
                    continue  # replaced since it was found
                headers = [*source.headers(), *written_version(request, record)]
                headers += self._encryption.headers(request, record)
                return _answer(record, headers)
            raise UnavailableError(f"{request.key}: its source is replaced again and again")

        return await answer_slowly(request, work)

    async def _with_records(
        self, request: Request, source: Source
    ) -> tuple[Source, list[ObjectRecord]]:
        """Return the source to copy, and the records that `guard_self_copy` needs.

        Raises:
            StaleCopyError: the source was a symlink, and has been deleted.
        """
        container, key = request.existing, request.key
        if source.named.version not in (None, _NULL):
            return source, []
        is_same_key = source.container.id == container.id and source.named.key == key
        if not is_same_key or is_at(source.record, container, key):
            return source, [source.record]
        # A source has only the record of a symlink's target. The link is read before it is
        # followed again, so that the guard notices any change in between.
        version = None if source.named.version is None else NULL_VERSION
        link = await self._engine.object(container, key, version)
        if link is None:
            raise StaleCopyError(key)
        return await self._sources.find(request), [link]

    async def _store(
        self, request: Request, source: Source, read: list[ObjectRecord], announce: Announce
    ) -> ObjectRecord:
        container, key, headers = request.existing, request.key, request.headers
        now_s = wall_s(self._clock)
        record = source.record
        _check_purpose(headers, source, container, key)
        check_copy_size(record.size_bytes)
        given = _copied_attributes(headers, record, container, now_s)
        await authorize_lock(self._authorizer, request)
        acl = await self._granting.for_object(request, container)
        status = await pending(self._configurations, container, key, given)
        sealing = await self._encryption.of_new(request)
        asked = upload_checksum(headers)
        held = stored_checksums(record.system)
        algorithm = held[0][0] if held else ChecksumAlgorithm.CRC64NVME
        condition = write_condition(headers)
        if condition is not None:
            condition = await resolve_condition(self._services, request, key, condition)
        write_id = self._engine.clock.now()
        announce([*source.headers(), *new_version_headers(container, write_id), *sealing.headers])
        async with source.body(0, record.size_bytes) as payload:
            body = StreamedBody(payload, algorithm if asked is None else asked[0])
            attributes = Attributes(
                given.content_type, given.metadata, {**given.system, **acl, **status}
            )
            upload = sealing.take(attributes, body, record.size_bytes)
            return await self._engine.put_object(
                container,
                key,
                upload.attributes,
                upload.body,
                size_bytes=upload.size_bytes,
                condition=guard_self_copy(
                    container, key, read, condition, is_null_version=source.named.version == _NULL
                ),
                versioned=versioning_of(container),
                write_id=write_id,
            )


def _copied_attributes(
    headers: RequestHeaders, source: ObjectRecord, container: ContainerRecord, now_s: float
) -> Attributes:
    """Return the attributes of a copy. Directives select those of the source or of the request.

    Raises:
        S3Error: a header is invalid.
    """
    if _replaces(headers, _METADATA_DIRECTIVE, "metadata"):
        kind, metadata = content_type(headers), read_metadata(headers)
        system = content_system(headers)
    else:
        kind, metadata = source.content_type, dict(source.metadata)
        system = {name: source.system[name] for name in CONTENT_HEADERS if name in source.system}
        system |= place_system(headers)
    if _replaces(headers, _TAGGING_DIRECTIVE, "tagging"):
        system |= tagging_system(headers)
    elif TAGS in source.system:
        system[TAGS] = source.system[TAGS]
    return Attributes(kind, metadata, system | lock_system(headers, container, now_s))


def _replaces(headers: RequestHeaders, name: bytes, kind: str) -> bool:
    """Tell whether a directive is REPLACE.

    Raises:
        S3Error: InvalidArgument, it is neither REPLACE nor COPY.
    """
    value = headers.get(name, b"COPY")
    if value not in (b"COPY", b"REPLACE"):
        raise S3Error(
            "InvalidArgument",
            f"Unknown {kind} directive.",
            ArgumentName=name.decode(),
            ArgumentValue=value.decode("latin-1"),
        )
    return value == b"REPLACE"


def _is_itself(source: Source, container: ContainerRecord, key: str) -> bool:
    """Tell whether a request names the current version of its destination as its source."""
    named = source.named
    return source.container.id == container.id and named.key == key and named.version is None


def _check_purpose(
    headers: RequestHeaders, source: Source, container: ContainerRecord, key: str
) -> None:
    """Refuse to copy an object onto itself if that would change nothing.

    Raises:
        S3Error: InvalidRequest.
    """
    if not _is_itself(source, container, key) or not _CHANGES.isdisjoint(headers):
        return
    if not _replaces(headers, _METADATA_DIRECTIVE, "metadata"):
        text = (
            "This copy request is illegal because it is trying to copy an object to itself "
            "without changing the object's metadata, storage class, website redirect location or "
            "encryption attributes."
        )
        raise S3Error("InvalidRequest", text)


def _answer(record: ObjectRecord, headers: list[Header]) -> Response:
    content: list[tuple[str, Content]] = [
        ("LastModified", iso(record.written)),
        ("ETag", quoted_etag(record)),
        *checksum_elements(record.system),
    ]
    return document("CopyObjectResult", content, *headers)
