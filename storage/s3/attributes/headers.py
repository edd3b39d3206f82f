"""The response headers that describe an object."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Mapping
from typing import Final
from urllib.parse import parse_qsl

from atoll.aws.xml import Content
from storage.model.dates import http_date
from storage.model.header_text import encode
from storage.model.lock import HOLD, MODE, UNTIL
from storage.model.object import ObjectRecord
from storage.model.row import STORAGE_CLASS
from storage.proxy.manifest import Segment
from storage.proxy.multipart.checksums import (
    CHECKSUM_TYPE,
    ChecksumAlgorithm,
    ChecksumType,
    checksum_key,
)
from storage.s3.attributes.archives import ARCHIVES, RESTORED_HEADER
from storage.s3.attributes.etags import s3_etag
from storage.s3.attributes.metadata import show_metadata
from storage.s3.attributes.new import CONTENT_HEADERS, REDIRECT
from storage.s3.attributes.retention import format_date
from storage.s3.attributes.tags import TAGS
from storage.s3.checksums import Checksum, element_of, header_of
from storage.s3.errors import Header
from storage.s3.marks import REPLICA, REPLICATION_STATUS

_CHECKSUMS: Final = {checksum_key(one): one for one in ChecksumAlgorithm}
_CHECKSUM_HEADERS: Final = {key: header_of(one).encode("ascii") for key, one in _CHECKSUMS.items()}
_FULL_OBJECT: Final = ChecksumType.FULL_OBJECT.value
_PLAIN: Final = {name: name.title().encode("ascii") for name in CONTENT_HEADERS} | {
    REDIRECT: b"x-amz-website-redirect-location",
    STORAGE_CLASS: b"x-amz-storage-class",
    MODE: b"x-amz-object-lock-mode",
    HOLD: b"x-amz-object-lock-legal-hold",
    REPLICATION_STATUS: b"x-amz-replication-status",
}
"""System metadata that is returned unchanged, with its headers."""


def object_headers(record: ObjectRecord) -> list[Header]:
    """Return an object's headers, except for its version. The first one is the content type."""
    headers = [
        (b"Content-Type", encode(record.content_type)),
        (b"ETag", b'"%b"' % s3_etag(record.etag, record.system).encode("ascii")),
        (b"Last-Modified", http_date(record.written)),
        (b"Accept-Ranges", b"bytes"),
    ]
    if record.metadata:
        headers += show_metadata(record.metadata)
    for name, value in record.system.items():
        header = _PLAIN.get(name)
        if header is not None:
            headers.append((header, encode(value)))
            if name == STORAGE_CLASS and value in ARCHIVES:
                headers.append(RESTORED_HEADER)
        elif name == UNTIL:
            date = format_date(int(value)).encode("ascii")
            headers.append((b"x-amz-object-lock-retain-until-date", date))
        elif name == REPLICA:
            headers.append((_PLAIN[REPLICATION_STATUS], b"REPLICA"))
        elif name == TAGS:
            count = len(parse_qsl(value, keep_blank_values=True))
            if count:
                headers.append((b"x-amz-tagging-count", b"%d" % count))
    return headers


def quoted_etag(record: ObjectRecord) -> str:
    """Return an object's entity tag in quotes, as in headers and documents."""
    return f'"{record.etag}"'


def etag_header(record: ObjectRecord) -> Header:
    """Return the header of an object's entity tag."""
    return b"ETag", quoted_etag(record).encode("ascii")


def stored_checksums(system: Mapping[str, str]) -> list[tuple[ChecksumAlgorithm, str]]:
    """Return the checksums in an object's system metadata, in Base64. Most objects have one."""
    return [(_CHECKSUMS[name], value) for name, value in system.items() if name in _CHECKSUMS]


def checksum_headers(system: Mapping[str, str]) -> list[Header]:
    """Return the headers of an object's checksum."""
    headers = [
        (_CHECKSUM_HEADERS[name], text.encode("ascii"))
        for name, text in system.items()
        if name in _CHECKSUM_HEADERS
    ]
    if headers:
        headers.append((b"x-amz-checksum-type", checksum_type(system).encode("ascii")))
    return headers


def part_checksum_headers(system: Mapping[str, str], part: Segment | None) -> list[Header]:
    """Return the headers of a part's checksum, in the algorithm of the object."""
    held = stored_checksums(system)
    if not held or part is None or not part.checksum:
        return []
    text = b64encode(part.checksum)
    return [
        (header_of(held[0][0]).encode("ascii"), text),
        (b"x-amz-checksum-type", checksum_type(system).encode("ascii")),
    ]


def checksum_elements(system: Mapping[str, str]) -> list[tuple[str, Content]]:
    """Return the elements of an object's checksum."""
    elements: list[tuple[str, Content]] = [
        (element_of(algorithm), text) for algorithm, text in stored_checksums(system)
    ]
    if elements:
        elements.append(("ChecksumType", checksum_type(system)))
    return elements


def checksum_type(system: Mapping[str, str]) -> str:
    """Return S3's name for the type of an object's checksum."""
    return system.get(CHECKSUM_TYPE, _FULL_OBJECT)


def checksum_system(checksum: Checksum | None) -> dict[str, str]:
    """Return the system metadata that stores the checksum of a whole object."""
    if checksum is None:
        return {}
    return {checksum_key(checksum.algorithm): checksum.text}
