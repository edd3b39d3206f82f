"""Reads an S3 endpoint, such as MinIO, as the source of an import."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager
from email.utils import parsedate_to_datetime
from operator import attrgetter
from typing import Final

from atoll.aws.s3_client import ListedObject, RemoteS3Error, S3Client, S3Endpoint
from atoll.world import World
from storage.importer.s3_findings import (
    ARCHIVED,
    UNSUPPORTED,
    examine_bucket,
    examine_version,
    is_minio,
    refusal_code,
)
from storage.importer.s3_regions import S3Regions
from storage.importer.s3_settings import read_settings
from storage.importer.source import (
    NULL,
    SHORT_BYTES_MAX,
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

TOKEN_SEPARATOR: Final = "\n"  # noqa: S105
"""Between a secret and its session token, which are sealed together."""
_METADATA: Final = "x-amz-meta-"
_SYSTEM: Final = {
    **{name: name for name in CONTENT_HEADERS},
    "x-amz-website-redirect-location": REDIRECT,
    "x-amz-object-lock-legal-hold": HOLD,
}
_IMPOSSIBLE_NAMES: Final = ("XMinioInvalidObjectName", "XMinioInvalidResourceName")
"""MinIO refuses to list prefixes that none of its objects can have, such as "a//b"."""
_CANNOT_EXIST: Final = (*_IMPOSSIBLE_NAMES, "KeyTooLongError", "InvalidArgument", "InvalidURI")
_ENCODINGS: Final = ("gzip", "identity")
"""What to accept, in this order. Google's and Cloudflare's stores unpack gzip-encoded objects
unless gzip is accepted, whereas a reverse proxy may then compress the others."""
_TRANSFORMED: Final = (
    "the source unpacks or compresses it in transit, so it cannot be verified; "
    "set Cache-Control: no-transform on it there"
)


class S3Source:
    """An S3 endpoint; `storage.importer.source.Source` describes the methods."""

    def __init__(self, world: World, address: SourceAddress, secret: str) -> None:
        secret, _, token = secret.partition(TOKEN_SEPARATOR)
        endpoint = S3Endpoint(
            url=address.url,
            access_key=address.user,
            secret=secret,
            region=address.region,
            ca_pem=address.ca_pem,
            token=token,
        )
        self._regions = S3Regions(world, endpoint)

    async def account(self) -> Settings:
        """S3 has no settings of an account."""
        return Settings({}, [])

    async def buckets(self) -> list[str]:
        """Return the names of all buckets."""
        with _as_source_error():
            return await (await self._client()).buckets()

    async def settings(self, bucket: str, policies: Policies) -> Settings:
        """Return the configuration of a bucket."""
        with _as_source_error():
            return await read_settings(await self._client(bucket), bucket, policies)

    async def has_versions(self, bucket: str) -> bool:
        """Return whether a bucket has or had versioning."""
        with _as_source_error():
            try:
                client, query = await self._client(bucket), {"versioning": ""}
                document = await client.document("VersioningConfiguration", bucket, "", query)
            except RemoteS3Error as error:
                if error.status in UNSUPPORTED:
                    return False
                raise
        return bool(document.value("Status"))

    async def iam_export(self) -> bytes:
        """Return the archive that `mc admin cluster iam export` writes. Only MinIO has it."""
        with _as_source_error():
            return await (await self._client()).get("minio", "admin/v3/export-iam")

    async def page(
        self, bucket: str, scan: Scan, limit: int, following: Mapping[str, str]
    ) -> SourcePage:
        """Return a page of a listing."""
        after = {"key-marker" if scan.has_versions else "start-after": scan.after}
        query = {"prefix": scan.prefix, "delimiter": scan.delimiter, **(following or after)}
        query = {name: value for name, value in query.items() if value} | {"max-keys": str(limit)}
        with _as_source_error():
            client = await self._client(bucket)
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

    async def probe(self, bucket: str, name: str, version: str = "") -> SourceEntry | None:
        """Find a version without a listing."""
        if not {"", ".", ".."}.isdisjoint(name.lstrip("/").removesuffix("/").split("/")):
            return None  # a server that normalizes paths would answer for another object
        query = {"versionId": version} if version else {}
        with _as_source_error():
            client = await self._client(bucket)
            try:
                return _probed(name, await self._head(bucket, name, query))
            except RemoteS3Error as error:
                if _is_marker(error.headers) and "x-amz-version-id" in error.headers:
                    return _probed(name, error.headers)
                if error.status == 404 or (
                    error.status == 400
                    and await refusal_code(client, bucket, name, query) in _CANNOT_EXIST
                ):
                    return None
                raise

    async def describe(self, record: ObjectRecord) -> Description:
        """Return the attributes of a version."""
        with _as_source_error():
            query = _selecting(record)
            headers = await self._head(record.container, record.name, query, record)
            _check_etag(record, headers)
            return await self._description(record, headers, reads_tags=True)

    async def examine_bucket(self, bucket: str) -> Findings:
        """Look for open uploads and a quota."""
        with _as_source_error():
            return await examine_bucket(await self._client(bucket), bucket)

    async def examine_version(self, record: ObjectRecord) -> Findings:
        """Look for additional checksums, an ACL and archived content."""
        with _as_source_error():
            client, version = await self._client(record.container), _selecting(record)
            return await examine_version(client, record.container, record.name, version)

    @asynccontextmanager
    async def read(
        self, record: ObjectRecord, span: tuple[int, int] | None = None, part: int = 0
    ) -> AsyncIterator[Content]:
        """Read a version, a range of it, or a part."""
        query = _selecting(record) | ({"partNumber": str(part)} if part else {})
        is_short = (record.size_bytes if span is None else span[1] - span[0]) <= SHORT_BYTES_MAX
        is_whole = span is None and not part
        with _as_source_error():
            client = (await self._regions.of(record.container)).downloads
            for encoding in _ENCODINGS:
                sent = {"accept-encoding": encoding, **range_header(span)}
                async with client.download(
                    record.container, record.name, query, sent, is_short=is_short
                ) as download:
                    status, headers, _ = download.answer
                    if _is_transformed(headers, record if is_whole else None):
                        continue
                    _check_etag(record, headers)
                    content = content_of(status, headers, download, span)
                    if is_whole:
                        # MinIO counts tags on each GET, which saves a request for most objects.
                        count = headers.get("x-amz-tagging-count", "0" if is_minio(headers) else "")
                        description = await self._description(
                            record, headers, reads_tags=count != "0"
                        )
                        content = content._replace(description=description)
                    yield content
                    return
        raise SourceError(_TRANSFORMED)

    async def aclose(self) -> None:
        """Close all connections."""
        await self._regions.aclose()

    async def _client(self, bucket: str = "") -> S3Client:
        return (await self._regions.of(bucket)).requests

    async def _head(
        self, bucket: str, name: str, query: Mapping[str, str], listed: ObjectRecord | None = None
    ) -> Mapping[str, str]:
        client = await self._client(bucket)
        for encoding in _ENCODINGS:
            answer = await client.request(
                "HEAD", bucket, name, query, {"accept-encoding": encoding}
            )
            if not _is_transformed(answer.headers, listed):
                return answer.headers
        raise SourceError(_TRANSFORMED)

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
        client = await self._client(record.container)
        try:
            tagging = await client.document("Tagging", record.container, record.name, query)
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
        if error.code == ARCHIVED:
            raise SourceError("it is archived; restore it at the source, and repeat") from error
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
        is_latest=listed.element.value("IsLatest") == "true",
    )


def _is_marker(headers: Mapping[str, str]) -> bool:
    return headers.get("x-amz-delete-marker") == "true"


def _probed(name: str, headers: Mapping[str, str]) -> SourceEntry:
    """Return the entry for the response to a HEAD. That of a delete marker may lack its time."""
    try:
        modified = parsedate_to_datetime(headers.get("last-modified") or headers["date"])
        size_bytes = 0 if _is_marker(headers) else int(headers["content-length"])
    except (KeyError, ValueError, OverflowError):
        raise SourceError(f"the source sent no valid time or size for {name!r}") from None
    return SourceEntry(
        name,
        headers.get("x-amz-version-id") or NULL,
        at_milliseconds(max(int(modified.timestamp()), 0) * 1000),
        size_bytes,
        headers.get("etag", "").strip('"'),
        _is_marker(headers),
        system=_storage_class(headers.get("x-amz-storage-class")),
    )


def _is_transformed(headers: Mapping[str, str], listed: ObjectRecord | None) -> bool:
    """Tell whether a response has another encoding than the stored object.

    Args:
        listed: the object's listing entry, if the response should have its size.
    """
    etag, length = headers.get("etag", "").strip('"'), headers.get("content-length")
    if etag.startswith("W/") or etag.endswith("-gzip"):
        return True
    if "gzip" not in headers.get("content-encoding", ""):
        return headers.get("x-goog-stored-content-encoding") == "gzip"
    is_resized = listed is not None and etag == listed.etag and length != str(listed.size_bytes)
    return length is None or is_resized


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
