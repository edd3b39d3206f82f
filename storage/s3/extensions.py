"""Refuses the headers and parameters that would change a request's meaning, but are not obeyed.

Ignoring them would report success for something else: an archive that was not unpacked, a listing
that starts too early, an object that was replaced although a condition protected it.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from storage.s3.errors import S3Error
from storage.s3.request import Request

_EXTRACT_TAR: Final = b"x-amz-meta-snowball-auto-extract"
_READ_ZIP: Final = b"x-minio-extract"
_FORCE_DELETE: Final = b"x-minio-force-delete"
_HEADERS: Final[Mapping[str, tuple[bytes, bytes]]] = {
    "PutObject": (_EXTRACT_TAR, b"false"),
    "GetObject": (_READ_ZIP, b"false"),
    "HeadObject": (_READ_ZIP, b"false"),
    "ListObjectsV2": (_READ_ZIP, b"false"),
    "CopyObject": (b"x-amz-copy-source-range", b""),
    "DeleteObject": (_FORCE_DELETE, b"false"),
    "CreateBucket": (b"x-amz-bucket-namespace", b"global"),
    "AbortMultipartUpload": (b"x-amz-if-match-initiated-time", b""),
}
"""By operation: a header, and its value that asks for the default behaviour."""

_IF_TAG: Final = (b"if-match", b"if-none-match")
_IF_SAME: Final = (b"if-match", b"x-amz-if-match-size", b"x-amz-if-match-last-modified-time")
_GUARDS: Final = frozenset(
    (
        *_IF_TAG,
        *_IF_SAME,
        b"if-unmodified-since",
        b"content-range",
        # With these, MinIO's replication keeps times and ETags, adds a delete marker instead of
        # deleting a version, or only tests its permissions.
        b"x-minio-source-mtime",
        b"x-minio-source-etag",
        b"x-minio-source-deletemarker",
        b"x-minio-source-replication-check",
    )
)
"""Headers that limit a change. Operations other than reads refuse those that they do not obey."""
_OBEYED_GUARDS: Final[Mapping[str, tuple[bytes, ...]]] = {
    "PutObject": _IF_TAG,
    "CopyObject": _IF_TAG,
    "CreateMultipartUpload": _IF_TAG,
    "CompleteMultipartUpload": _IF_TAG,
    "DeleteObject": _IF_SAME,
    # A part replaces no object, so these protect nothing there.
    "UploadPart": (*_IF_TAG, b"content-range"),
    "UploadPartCopy": _IF_TAG,
}
_READS: Final = frozenset(("GET", "HEAD", "OPTIONS"))

_PARAMETERS: Final[Mapping[str, tuple[str, ...]]] = {
    "PutObject": ("append",),
    "GetObject": ("lambdaArn",),
    "ListObjects": ("replication-metrics", "replication-check", "replication-reset-status"),
    "CreateBucket": ("replication-reset",),
}
"""By operation: the parameters that turn it into an operation of another store."""
_MISPLACED: Final[Mapping[str, tuple[str, ...]]] = {
    "PutObject": ("partNumber", "versionId"),
    "CopyObject": ("partNumber", "versionId"),
    "CreateMultipartUpload": ("versionId",),
    "CompleteMultipartUpload": ("versionId",),
    "DeleteObject": ("partNumber",),
    "DeleteObjects": ("versionId",),
    "ListObjects": ("start-after", "continuation-token"),
    "ListObjectsV2": ("marker",),
    "ListObjectVersions": ("marker", "start-after", "continuation-token"),
}
"""By operation: the parameters of similar operations, with which a client means to narrow it."""


def refuse_extensions(request: Request) -> None:
    """Raise NotImplemented or InvalidArgument if a request has such a header or parameter."""
    operation, headers = request.operation.name, request.headers
    if operation in _HEADERS:
        header, default = _HEADERS[operation]
        if header in headers and headers[header].lower() != default:
            raise _unsupported(header, operation)
    if request.method not in _READS and not _GUARDS.isdisjoint(headers):
        ignored = _GUARDS.intersection(headers).difference(_OBEYED_GUARDS.get(operation, ()))
        if ignored:
            raise _unsupported(min(ignored), operation)
    if request.query_string:
        _refuse_parameters(request, operation)


def _refuse_parameters(request: Request, operation: str) -> None:
    for name in _PARAMETERS.get(operation, ()):
        if name in request.parameters:
            raise S3Error("NotImplemented", f"The parameter {name} is not supported.")
    for name in _MISPLACED.get(operation, ()):
        value = request.parameters.get(name)
        if value or (value is not None and name == "partNumber"):
            message = f"{operation} does not accept the parameter {name}."
            raise S3Error("InvalidArgument", message, ArgumentName=name, ArgumentValue=value)


def _unsupported(header: bytes, operation: str) -> S3Error:
    name = header.decode()
    message = f"The header {name} is not supported for {operation}."
    return S3Error("NotImplemented", message, Header=name)


def refuse_forced_deletion(request: Request) -> None:
    """Raise BucketNotEmpty with the reason, if DeleteBucket was meant to delete the objects too."""
    if request.headers.get(_FORCE_DELETE, b"false").lower() != b"false":
        text = f"The bucket is not empty, and the header {_FORCE_DELETE.decode()} is not supported."
        raise S3Error("BucketNotEmpty", text, BucketName=request.bucket)
