"""Version ids, and the versioning of buckets."""

from __future__ import annotations

import re
from collections.abc import Mapping

from storage.model.container import SYNC_TO, ContainerRecord
from storage.model.imports import foreign_write_id, source_version
from storage.model.object import NULL_VERSION, ObjectRecord, State
from storage.proxy.engine import Versioning
from storage.s3.errors import Header, S3Error
from storage.s3.marks import ON, VERSIONING
from storage.s3.request import Request

NULL = "null"
DELETE_MARKER: Header = (b"x-amz-delete-marker", b"true")

_VERSION_ID = re.compile(r"[0-9a-f]{24}")
_IS_SYNCED = (
    "This bucket is a source of Swift's container sync, which does not send versions. "
    "Remove its X-Container-Sync-To before you enable versioning."
)


def versioning_of(container: ContainerRecord) -> Versioning:
    """Return a bucket's versioning status."""
    held = container.metadata.get(VERSIONING)
    return Versioning(held[0]) if held is not None and held[0] else Versioning.OFF


def is_versioned(container: ContainerRecord) -> bool:
    """Tell whether a bucket has or had versioning. Its responses then contain version ids."""
    return VERSIONING in container.metadata


def refuse_versions_with_sync(changes: Mapping[str, str], bucket: ContainerRecord) -> None:
    """Refuse to enable versioning on a source of container sync, which sends only null versions.

    Raises:
        S3Error: InvalidBucketState.
    """
    if changes.get(VERSIONING) == ON and bucket.values.get(SYNC_TO):
        raise S3Error("InvalidBucketState", _IS_SYNCED)


def version_id(record: ObjectRecord) -> str:
    """Return a version's id in the form for clients."""
    return NULL if record.is_null else source_version(record) or record.write_id.hex()


def show_version(version: bytes) -> str:
    """Return the id for clients of a version, given its write id or `NULL_VERSION`."""
    return NULL if version == NULL_VERSION else version.hex()


def version_header(record: ObjectRecord) -> Header:
    """Return the header with the version id."""
    return b"x-amz-version-id", version_id(record).encode("ascii")


def version_headers(request: Request, record: ObjectRecord) -> list[Header]:
    """Return the header with the version id, if the bucket has or had versioning."""
    return [version_header(record)] if is_versioned(request.existing) else []


def written_version(request: Request, record: ObjectRecord) -> list[Header]:
    """Return the header with the id of a newly written version. A null version has none."""
    return [] if record.is_null else version_headers(request, record)


def new_version_headers(bucket: ContainerRecord, write_id: bytes) -> list[Header]:
    """Return what `written_version` will return for a write."""
    if versioning_of(bucket) is not Versioning.ENABLED:
        return []
    return [(b"x-amz-version-id", write_id.hex().encode("ascii"))]


def asked_version(request: Request) -> bytes | None:
    """Return the requested version, or None.

    Raises:
        S3Error: InvalidArgument.
    """
    text = request.parameters.get("versionId")
    return None if text is None else parse_version_id(text, request.container)


def parse_version_id(text: str, bucket: ContainerRecord | None) -> bytes:
    """Parse a version id; return the version's write id or `NULL_VERSION`.

    Args:
        bucket: if it was imported, it also has ids in the form of its source.

    Raises:
        S3Error: InvalidArgument.
    """
    if text == NULL:
        return NULL_VERSION
    if _VERSION_ID.fullmatch(text):
        return bytes.fromhex(text)
    foreign = foreign_write_id(bucket, text)
    if foreign is not None:
        return foreign
    message = "Invalid version id specified" if text else "Version id cannot be the empty string"
    raise S3Error("InvalidArgument", message, ArgumentName="versionId", ArgumentValue=text)


def is_delete_marker(record: ObjectRecord) -> bool:
    """Tell whether a record is a delete marker."""
    return record.state == State.DELETE_MARKER
