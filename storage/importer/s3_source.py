"""Reads an S3 endpoint, such as MinIO, as the source of an import."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager
from operator import attrgetter
from typing import Final

from atoll.aws.s3_client import ListedObject, RemoteS3Error, S3Client, S3Endpoint
from atoll.world import World
from storage.importer.s3_findings import UNSUPPORTED, examine_bucket, examine_version, is_minio
from storage.importer.s3_settings import read_settings
from storage.importer.source import (
    ANSWER_S_MAX,
    CONNECTIONS_MAX,
    NULL,
    SHORT_BYTES_MAX,
    TIMEOUT_S,
    Content,
    Description,
    Findings,
    Scan,
    Settings,
    SourceAddress,
    SourceChangedError,
    SourceEntry,
    SourceError,
    SourcePage,
    content_of,
    error_for,
    range_header,
)
from storage.model.header_text import decode
from storage.model.imports import source_version
from storage.model.lock import HOLD, MODE, UNTIL
from storage.model.object import ObjectRecord
from storage.model.policies import Policies
from storage.model.row import STORAGE_CLASS
from storage.model.timestamp import at_milliseconds
from storage.proxy.engine import Attributes
from storage.s3.attributes.metadata import decode_value
from storage.s3.attributes.new import (
    CONTENT_HEADERS,
    CONTENT_TYPE,
    REDIRECT,
    STANDARD,
    STORAGE_CLASSES,
)
from storage.s3.attributes.retention import MODES, parse_date
from storage.s3.attributes.tags import TAGS, format_stored

_METADATA: Final = "x-amz-meta-"
_SYSTEM: Final = {
    **{name: name for name in CONTENT_HEADERS},
    "x-amz-website-redirect-location": REDIRECT,
    "x-amz-object-lock-legal-hold": HOLD,
}
_IMPOSSIBLE_NAMES: Final = ("XMinioInvalidObjectName", "XMinioInvalidResourceName")
"""MinIO refuses to list prefixes that none of its objects can have, such as "a//b"."""


class S3Source:
    """An S3 endpoint; `storage.importer.source.Source` describes the methods."""

    def __init__(self, world: World, address: SourceAddress, secret: str) -> None:
        endpoint = S3Endpoint(
            url=address.url,
            access_key=address.user,
            secret=secret,
            region=address.region,
            ca_pem=address.ca_pem,
        )
        # Tags are read while a download holds its connection, so the two must not share a pool.
        self._requests, self._downloads = (
            S3Client(
                world,
                endpoint,
                TIMEOUT_S,
                connections_max=CONNECTIONS_MAX,
                answer_s_max=ANSWER_S_MAX,
            )
            for _ in range(2)
        )

    async def account(self) -> Settings:
        """S3 has no settings of an account."""
        return Settings({}, [])

    async def buckets(self) -> list[str]:
        """Return the names of all buckets."""
        with _as_source_error():
            return await self._requests.buckets()

    async def settings(self, bucket: str, policies: Policies) -> Settings:
        """Return the configuration of a bucket."""
        with _as_source_error():
            return await read_settings(self._requests, bucket, policies)

    async def iam_export(self) -> bytes:
        """Return the archive that `mc admin cluster iam export` writes. Only MinIO has it."""
        with _as_source_error():
            return await self._requests.get("minio", "admin/v3/export-iam")

    async def page(
        self, bucket: str, scan: Scan, limit: int, following: Mapping[str, str]
    ) -> SourcePage:
        """Return a page of a listing."""
        after = {"key-marker" if scan.has_versions else "start-after": scan.after}
        query = {"prefix": scan.prefix, "delimiter": scan.delimiter, **(following or after)}
        query = {name: value for name, value in query.items() if value} | {"max-keys": str(limit)}
        client = self._requests
        with _as_source_error():
            try:
                page = await (client.list_versions if scan.has_versions else client.list_objects)(
                    bucket, query
                )
            except RemoteS3Error as error:
                if error.code in _IMPOSSIBLE_NAMES and scan.prefix:
                    return SourcePage([], {})
                raise
        entries = [*map(_entry, page.objects), *map(SourceEntry, page.prefixes)]
        return SourcePage(sorted(entries, key=attrgetter("name")), page.following)

    async def describe(self, record: ObjectRecord) -> Description:
        """Return the attributes of a version."""
        with _as_source_error():
            answer = await self._requests.request(
                "HEAD", record.container, record.name, _selecting(record)
            )
            _check_etag(record, answer.headers)
            return await self._description(record, answer.headers, reads_tags=True)

    async def examine_bucket(self, bucket: str) -> Findings:
        """Look for open uploads and a quota."""
        with _as_source_error():
            return await examine_bucket(self._requests, bucket)

    async def examine_version(self, record: ObjectRecord) -> Findings:
        """Look for additional checksums and an ACL."""
        with _as_source_error():
            version = _selecting(record)
            return await examine_version(self._requests, record.container, record.name, version)

    @asynccontextmanager
    async def read(
        self, record: ObjectRecord, span: tuple[int, int] | None = None, part: int = 0
    ) -> AsyncIterator[Content]:
        """Read a version, a range of it, or a part."""
        query = _selecting(record) | ({"partNumber": str(part)} if part else {})
        is_short = (record.size_bytes if span is None else span[1] - span[0]) <= SHORT_BYTES_MAX
        with _as_source_error():
            async with self._downloads.download(
                record.container, record.name, query, range_header(span), is_short=is_short
            ) as download:
                status, headers, _ = download.answer
                _check_etag(record, headers)
                content = content_of(status, headers, download, span)
                if span is None and not part:
                    # MinIO counts tags on each GET, which saves a request for most objects.
                    count = headers.get("x-amz-tagging-count", "0" if is_minio(headers) else "")
                    description = await self._description(record, headers, reads_tags=count != "0")
                    content = content._replace(description=description)
                yield content

    async def aclose(self) -> None:
        """Close all connections."""
        await self._requests.aclose()
        await self._downloads.aclose()

    async def _description(
        self, record: ObjectRecord, headers: Mapping[str, str], *, reads_tags: bool
    ) -> Description:
        metadata, system = {}, _retention(headers)
        for name, value in headers.items():
            if name.startswith(_METADATA):
                metadata[name.removeprefix(_METADATA)] = decode_value(value.encode("latin-1"))
            elif name in _SYSTEM:
                system[_SYSTEM[name]] = decode(value.encode("latin-1"))
        system |= _storage_class(headers.get("x-amz-storage-class"))
        tags = await self._tags(record, headers) if reads_tags else {}
        if tags:
            system[TAGS] = format_stored(dict(sorted(tags.items())))
        content_type = decode(headers.get("content-type", CONTENT_TYPE).encode("latin-1"))
        encryption = headers.get("x-amz-server-side-encryption", "")
        attributes = Attributes(content_type, metadata, system)
        has_md5 = not encryption.startswith("aws:kms")
        return Description(attributes, bool(encryption), has_md5, knows_tags=tags is not None)

    async def _tags(
        self, record: ObjectRecord, headers: Mapping[str, str]
    ) -> dict[str, str] | None:
        """Return the tags of a version; None if the source does not implement tagging."""
        query = {"tagging": "", **_selecting(record)}
        try:
            tagging = await self._requests.document("Tagging", record.container, record.name, query)
        except RemoteS3Error as error:
            if error.code == "NoSuchTagSet":
                return {}
            if error.status in UNSUPPORTED and headers.get("x-amz-tagging-count", "0") == "0":
                return None
            raise
        tags = tagging.find("TagSet") or ()
        return {tag.value("Key") or "": tag.value("Value") or "" for tag in tags}


@contextmanager
def _as_source_error() -> Iterator[None]:
    try:
        yield
    except RemoteS3Error as error:
        raise error_for(error.status, str(error)) from error


def _selecting(record: ObjectRecord) -> dict[str, str]:
    """Return the query that selects a version. Not every store accepts ids without versioning."""
    version = source_version(record)
    return {"versionId": version} if version else {}


def _entry(listed: ListedObject) -> SourceEntry:
    return SourceEntry(
        listed.key,
        listed.version_id or NULL,
        at_milliseconds(max(listed.modified_ms, 0)),
        listed.size_bytes,
        listed.etag,
        listed.is_delete_marker,
        system=_storage_class(listed.element.value("StorageClass")),
    )


def _storage_class(name: str | None) -> dict[str, str]:
    return {STORAGE_CLASS: name} if name in STORAGE_CLASSES and name != STANDARD else {}


def _retention(headers: Mapping[str, str]) -> dict[str, str]:
    mode = headers.get("x-amz-object-lock-mode")
    if not mode:
        return {}
    until_s = parse_date(headers.get("x-amz-object-lock-retain-until-date", ""))
    if mode not in MODES or until_s is None:
        raise SourceError("the source sent an invalid retention")
    return {MODE: mode, UNTIL: str(until_s)}


def _check_etag(record: ObjectRecord, headers: Mapping[str, str]) -> None:
    if headers.get("etag", "").strip('"') != record.etag:
        raise SourceChangedError("its ETag at the source is not the listed one")
