"""x-amz-copy-source: the source of a copy."""

from __future__ import annotations

from typing import NamedTuple
from urllib.parse import unquote_plus

from storage.s3.errors import S3Error
from storage.s3.objects.key_limits import check_key

_VERSION = "?versionId="


class CopySource(NamedTuple):
    """The address of a copy's source.

    Attributes:
        bucket: the bucket's name.
        key: the object's name.
        version: id of the version, or None for the current one.
    """

    bucket: str
    key: str
    version: str | None


def parse_copy_source(value: bytes) -> CopySource:
    """Return the address of a copy's source.

    As in S3, a plus sign stands for a space. Clients send "%2B" for a plus sign.

    Args:
        value: "bucket/key" or "/bucket/key", URL-encoded, optionally followed by "?versionId=…".

    Raises:
        S3Error: InvalidArgument.
    """
    try:
        path, found, version = value.decode("ascii").rpartition(_VERSION)
        if not found:
            path, version = version, ""
        bucket, _, key = unquote_plus(path, errors="strict").removeprefix("/").partition("/")
    except UnicodeDecodeError:
        raise _invalid("Copy Source must be URL-encoded UTF-8", value) from None
    if not bucket or not key or bucket.startswith("arn:"):
        text = "Copy Source must mention the source bucket and key: sourcebucket/sourcekey"
        raise _invalid(text, value)
    if "\0" in bucket:
        raise _invalid("Invalid copy source bucket name", value)
    check_key(key)
    if found and not version:
        raise _invalid("Version id cannot be the empty string", value)
    return CopySource(bucket, key, version or None)


def _invalid(message: str, value: bytes) -> S3Error:
    return S3Error(
        "InvalidArgument",
        message,
        ArgumentName="x-amz-copy-source",
        ArgumentValue=value.decode("latin-1"),
    )
