"""Listings of objects and of their versions.

Both keys and common prefixes count towards the size of a page. The order is that of UTF-8 bytes.
Source: ListObjects, ListObjectsV2 and ListObjectVersions in the Amazon S3 API Reference.
"""

from __future__ import annotations

from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from atoll.aws.xml import (
    Content,
    Fragment,
    element,
    escape_all,
    rows,
    url_encode,
    url_encode_all,
)
from storage.model.dates import iso
from storage.model.listing import Entry, Query
from storage.model.row import STORAGE_CLASS, Row
from storage.model.version_rows import VersionEntry, VersionQuery
from storage.s3.access.owner import owner_content
from storage.s3.attributes.archives import ARCHIVES, RESTORED_STATUS
from storage.s3.attributes.etags import s3_etag
from storage.s3.attributes.new import STANDARD
from storage.s3.attributes.versions import parse_version_id
from storage.s3.bucket_details import DETAILS, reference_mark
from storage.s3.errors import S3Error
from storage.s3.listed_metadata import describe_page, wants_metadata
from storage.s3.listed_references import ListedReferences
from storage.s3.objects.references import S3Access
from storage.s3.parameters import KEYS_MAX
from storage.s3.request import Request
from storage.s3.response import Response, document
from storage.s3.routes import Handler
from storage.s3.services import Services

_TOKEN_FORM = b"1"


def handlers(services: Services) -> Mapping[str, Handler]:
    """Return the handlers of this module by operation."""
    listings = Listings(services)
    return {
        "ListObjects": listings.list_objects,
        "ListObjectsV2": listings.list_objects_v2,
        "ListObjectVersions": listings.list_versions,
    }


Head = Sequence[tuple[str, Content]]
"""Elements that come before the keys of a listing."""


class Page(NamedTuple):
    """The parameters of a listing request, without its starting point.

    Attributes:
        prefix: only names that begin with it.
        delimiter: names that contain it after the prefix are grouped into common prefixes.
        keys_max: the maximum number of keys and common prefixes.
        is_encoded: whether names are percent-encoded in the response.
        shows_restore: whether archived objects have a restore status.
        shows_metadata: whether objects have their tags and metadata, as at MinIO.
    """

    prefix: str
    delimiter: str
    keys_max: int
    is_encoded: bool
    shows_restore: bool
    shows_metadata: bool

    def show(self, name: str) -> str:
        """Return a name as in the response, but before XML escaping."""
        return url_encode(name) if self.is_encoded else name

    def show_all(self, names: Sequence[str]) -> Sequence[str]:
        """Return names as in the response, escaped for XML."""
        return url_encode_all(names) if self.is_encoded else escape_all(names)

    def head(self, bucket: str, begin: Head, *, more: bool) -> Head:
        """Return the elements that come before the keys of a listing.

        The order is S3's own, which some clients rely on.

        Args:
            bucket: the bucket's name.
            begin: elements with the start of this page and of the next one.
            more: whether there is a next page.
        """
        return (
            ("Name", bucket),
            ("Prefix", self.show(self.prefix)),
            *begin,
            ("MaxKeys", self.keys_max),
            ("Delimiter", self.show(self.delimiter) or None),
            ("EncodingType", "url" if self.is_encoded else None),
            ("IsTruncated", more),
        )

    def prefixes(self, names: Sequence[str]) -> Fragment:
        """Return the elements for common prefixes."""
        return rows("CommonPrefixes", {"Prefix": self.show_all(names)})


def read_page(request: Request) -> Page:
    """Return the parameters of a listing request.

    Raises:
        S3Error: InvalidArgument.
    """
    parameters = request.parameters
    encoding = parameters.get("encoding-type")
    if encoding not in (None, "", "url"):
        message = "Invalid Encoding Method specified in Request"
        raise _refuse(message, "encoding-type", encoding)
    return Page(
        parameters.text("prefix"),
        parameters.text("delimiter"),
        parameters.integer("max-keys", KEYS_MAX, 0, KEYS_MAX),
        encoding == "url",
        b"RestoreStatus" in request.headers.get(b"x-amz-optional-object-attributes", b""),
        wants_metadata(request),
    )


class Listings:
    """Handles listing requests.

    Args:
        services: the application's services.
    """

    def __init__(self, services: Services) -> None:
        self._engine = services.engine
        self._services = services
        self._references = ListedReferences(services.engine)

    async def list_objects(self, request: Request) -> Response:
        """ListObjects, version 1, whose pages begin after a name."""
        page = read_page(request)
        marker = request.parameters.text("marker")
        entries, more = await self._list(request, page, marker)
        needs_marker = more and (page.delimiter or page.shows_metadata)
        next_marker = page.show(entries[-1].name) if needs_marker else None
        entries, details = await describe_page(self._services, request, entries)
        owner = owner_content(request.existing.account)
        begin = (("Marker", page.show(marker)), ("NextMarker", next_marker))
        head = page.head(request.bucket, begin, more=more)
        return _answer("ListBucketResult", head, _write(entries, details, page, owner))

    async def list_objects_v2(self, request: Request) -> Response:
        """ListObjectsV2, whose pages begin with a token."""
        parameters = request.parameters
        page = read_page(request)
        token, start_after = parameters.get("continuation-token"), parameters.get("start-after")
        marker = _read_token(token) if token else start_after or ""
        entries, more = await self._list(request, page, marker)
        next_token = _write_token(entries[-1].name) if more else None
        entries, details = await describe_page(self._services, request, entries)
        shows_owner = parameters.text("fetch-owner").lower() == "true"
        owner = owner_content(request.existing.account) if shows_owner else None
        begin = (
            ("StartAfter", None if start_after is None else page.show(start_after)),
            ("ContinuationToken", token),
            ("NextContinuationToken", next_token),
            ("KeyCount", len(entries)),
        )
        head = page.head(request.bucket, begin, more=more)
        return _answer("ListBucketResult", head, _write(entries, details, page, owner))

    async def _list(self, request: Request, page: Page, marker: str) -> tuple[list[Entry], bool]:
        """Return the entries of a page, and whether there are more after them."""
        if not page.keys_max:
            return [], False
        query = Query(
            limit=page.keys_max + 1, marker=marker, prefix=page.prefix, delimiter=page.delimiter
        )
        entries = await self._engine.list_objects(request.existing, query)
        access = S3Access(self._services, request, "")
        await self._references.resolve(request.existing, entries, access)
        return entries[: page.keys_max], len(entries) > page.keys_max

    async def list_versions(self, request: Request) -> Response:
        """ListObjectVersions, including delete markers.

        The newest version of each key comes first.
        """
        parameters = request.parameters
        page = read_page(request)
        key_marker, version_marker = parameters.text("key-marker"), _read_marker(request)
        entries: list[VersionEntry] = []
        if page.keys_max:
            query = VersionQuery(
                page.keys_max + 1, key_marker, version_marker, page.prefix, page.delimiter
            )
            entries = await self._engine.list_versions(request.existing, query)
        more = len(entries) > page.keys_max > 0
        entries = entries[: page.keys_max]
        access = S3Access(self._services, request, "")
        references = await self._references.resolve(request.existing, entries, access)
        last = entries[-1] if more else None
        entries, details = await describe_page(self._services, request, entries)
        if references and request.header(DETAILS.encode()):
            marks = {(one.name, one.version): reference_mark(record) for one, record in references}
            details = [
                details[number] + marks.get((entry.name, entry.version), "")
                for number, entry in enumerate(entries)
            ]
        begin = (
            ("KeyMarker", page.show(key_marker)),
            ("VersionIdMarker", parameters.text("version-id-marker")),
            ("NextKeyMarker", None if last is None else page.show(last.name)),
            ("NextVersionIdMarker", last.version_id if last and last.version else None),
        )
        head = page.head(request.bucket, begin, more=more)
        owner = owner_content(request.existing.account)
        keys = page.show_all([entry.name for entry in entries])
        version_ids = escape_all([entry.version_id for entry in entries])
        written = [
            _write_version(
                entry, entry.row, keys[number], version_ids[number], details[number], page, owner
            )
            for number, entry in enumerate(entries)
            if entry.row
        ]
        prefixes = page.prefixes([entry.name for entry in entries if entry.row is None])
        return _answer("ListVersionsResult", head, "".join(written) + prefixes)


def _answer(root: str, head: Iterable[tuple[str, Content]], rest: str) -> Response:
    written = "".join([element(name, content) for name, content in head])
    return document(root, Fragment(written + rest))


def _write(
    entries: Sequence[Entry], details: Sequence[str], page: Page, owner: Fragment | None
) -> str:
    """Return the elements for keys and common prefixes."""
    keys: list[str] = []
    prefixes: list[str] = []
    found: list[Row] = []
    for name, row in entries:
        if row is None:
            prefixes.append(name)
        else:
            keys.append(name)
            found.append(row)
    columns = {
        "Key": page.show_all(keys),
        "LastModified": [iso(row.created) for row in found],
        "ETag": [f"&quot;{s3_etag(row.etag, row.extra)}&quot;" for row in found],
        "Size": [str(row.size_bytes) for row in found],
    }
    if owner is not None:
        columns["Owner"] = [owner] * len(found)
    columns["StorageClass"] = [_class_of(row) for row in found]
    contents: str = rows("Contents", columns)
    if page.shows_restore:  # `rows` has no optional columns; names are escaped, so none matches
        for archive in ARCHIVES:
            shown = element("StorageClass", archive)
            contents = contents.replace(shown, shown + element("RestoreStatus", RESTORED_STATUS))
    if page.shows_metadata:
        end = "</Contents>"
        of_objects = [details[index] for index, entry in enumerate(entries) if entry.row]
        starts = contents.split(end)
        contents = "".join([starts[index] + text + end for index, text in enumerate(of_objects)])
    return contents + page.prefixes(prefixes)


def _write_version(
    entry: VersionEntry, row: Row, key: str, version_id: str, details: str, page: Page, owner: str
) -> str:
    """Return an entry as text, because `element` would take most of a listing's time."""
    is_latest = "true" if entry.is_latest else "false"
    shared = (
        f"<Key>{key}</Key><VersionId>{version_id}</VersionId>"
        f"<IsLatest>{is_latest}</IsLatest><LastModified>{iso(row.created)}</LastModified>"
    )
    if entry.is_delete_marker:
        return f"<DeleteMarker>{shared}<Owner>{owner}</Owner></DeleteMarker>"
    is_restored = page.shows_restore and _class_of(row) in ARCHIVES
    restore: str = element("RestoreStatus", RESTORED_STATUS) if is_restored else ""
    return (
        f"<Version>{shared}<ETag>&quot;{s3_etag(row.etag, row.extra)}&quot;</ETag>"
        f"<Size>{row.size_bytes}</Size><Owner>{owner}</Owner>"
        f"<StorageClass>{_class_of(row)}</StorageClass>{restore}{details}</Version>"
    )


def _class_of(row: Row) -> str:
    return STANDARD if row.extra is None else row.extra.get(STORAGE_CLASS, STANDARD)


def _read_marker(request: Request) -> bytes:
    """Return the version after which a listing of versions begins; empty if not given.

    Raises:
        S3Error: InvalidArgument, it is not a version, or the key is missing.
    """
    parameters = request.parameters
    marker = parameters.text("version-id-marker")
    if not marker:
        return b""
    if not parameters.text("key-marker"):
        message = "A version-id marker cannot be specified without a key marker."
        raise _refuse(message, "version-id-marker", marker)
    try:
        return parse_version_id(marker, request.container)
    except S3Error:
        raise _refuse("Invalid version id specified", "version-id-marker", marker) from None


def _write_token(name: str) -> str:
    return urlsafe_b64encode(_TOKEN_FORM + name.encode()).decode("ascii")


def _read_token(token: str) -> str:
    """Return the name after which a page begins.

    Raises:
        S3Error: InvalidArgument, the token is invalid.
    """
    try:
        data = urlsafe_b64decode(token.encode("ascii"))
        if data.startswith(_TOKEN_FORM):
            return data[len(_TOKEN_FORM) :].decode()
    except ValueError:  # from Base64, ASCII or UTF-8
        pass
    message = "The continuation token provided is incorrect"
    raise _refuse(message, "continuation-token", token) from None


def _refuse(message: str, name: str, value: str) -> S3Error:
    return S3Error("InvalidArgument", message, ArgumentName=name, ArgumentValue=value)
