"""Responses, and the conversion of the store's errors to S3's errors."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from atoll.aws.xml import Content
from atoll.aws.xml import document as xml_document
from storage.model.errors import (
    AccountMissingError,
    BodyIncompleteError,
    BodyTooLargeError,
    ContainerMissingError,
    ContainerNotEmptyError,
    EtagMismatchError,
    LockedError,
    ObjectMissingError,
    OutcomeUnknownError,
    PayloadLostError,
    PreconditionFailedError,
    QuotaExceededError,
    ReadOnlyError,
    SealedError,
    StoreError,
    StoreFullError,
    TagsRefusedError,
    UnavailableError,
    VersionMissingError,
)
from storage.s3.errors import Header, S3Error, too_large, wrong_md5

XML: Header = (b"Content-Type", b"application/xml")

CODE_OF_STORE_ERROR: dict[type[StoreError], str] = {
    AccountMissingError: "NoSuchBucket",
    ContainerMissingError: "NoSuchBucket",
    ObjectMissingError: "NoSuchKey",
    ContainerNotEmptyError: "BucketNotEmpty",
    PreconditionFailedError: "PreconditionFailed",
    BodyTooLargeError: "EntityTooLarge",
    EtagMismatchError: "BadDigest",
    BodyIncompleteError: "IncompleteBody",
    UnavailableError: "ServiceUnavailable",
    OutcomeUnknownError: "ServiceUnavailable",
    PayloadLostError: "InternalError",
    StoreFullError: "InsufficientStorage",
    ReadOnlyError: "AccessDenied",
    QuotaExceededError: "QuotaExceeded",
    VersionMissingError: "NoSuchVersion",
    LockedError: "AccessDenied",
    SealedError: "InvalidRequest",
}


class Response(NamedTuple):
    """A response with its complete body, if it has one.

    Attributes:
        status: the status code.
        headers: all headers except the length and those of every response.
        body: the whole body.
        length_bytes: for HEAD, the size of the body that GET would send.
    """

    status: int
    headers: Iterable[Header] = ()
    body: bytes = b""
    length_bytes: int | None = None


def document(root: str, content: Content, *headers: Header) -> Response:
    """Return a response with an XML document."""
    return Response(200, [XML, *headers], xml_document(root, content))


def of_store_error(error: StoreError, bucket: str, key: str) -> S3Error:
    """Return the S3 error for an error of the store.

    Args:
        error: the store's error.
        bucket: the requested bucket.
        key: the requested key.
    """
    if isinstance(error, ReadOnlyError):
        return S3Error("AccessDenied", str(error))
    if isinstance(error, EtagMismatchError):
        return wrong_md5(error.announced, error.etag)
    if isinstance(error, BodyTooLargeError):
        return too_large(error.size_bytes, error.size_bytes_max)
    if isinstance(error, TagsRefusedError):
        if error.is_missing:
            return S3Error("NoSuchKey", Key=key)
        return S3Error("PreconditionFailed", Condition=error.header)
    known = (
        CODE_OF_STORE_ERROR[kind] for kind in type(error).__mro__ if kind in CODE_OF_STORE_ERROR
    )
    code = next(known, "InternalError")
    if code in ("NoSuchBucket", "BucketNotEmpty"):
        return S3Error(code, BucketName=bucket)
    if code == "NoSuchKey":
        return S3Error(code, Key=key)
    return S3Error(code)
