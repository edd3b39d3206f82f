"""Errors of multipart uploads. All of them are the caller's mistakes.

The names are S3's error codes (Amazon S3 API Reference, "Error responses").
"""

from __future__ import annotations

from storage.model.errors import StoreError


class MultipartError(StoreError):
    """The base of all errors of multipart uploads."""


class NoSuchUploadError(MultipartError):
    """There is no such upload: never begun, aborted, or completed (with other parts)."""


class InvalidPartOrderError(MultipartError):
    """The part numbers of a completion do not ascend, or it names no parts.

    Attributes:
        number: the number of the first part that is out of order; 0 if no part is named.
    """

    def __init__(self, number: int, etag: str) -> None:
        self.number = number
        self.etag = etag
        super().__init__(f"part {number} comes too late" if number else "no part is named")


class InvalidPartError(MultipartError):
    """A part that a completion names was not uploaded, or has another ETag or checksum."""

    def __init__(self, number: int, etag: str) -> None:
        self.number = number
        self.etag = etag
        super().__init__(f"part {number} with ETag {etag} is not there")


class PartChecksumMissingError(MultipartError):
    """The completion does not name the checksum of each part, but must; S3: InvalidRequest.

    Attributes:
        number: the number of the first part without a checksum.
    """

    def __init__(self, number: int) -> None:
        self.number = number
        super().__init__(f"the completion names no checksum of part {number}")


class EntityTooSmallError(MultipartError):
    """A part that is not the last one is too small.

    Attributes:
        size_bytes_min: the minimum.
    """

    def __init__(self, number: int, etag: str, size_bytes: int, size_bytes_min: int) -> None:
        self.number = number
        self.etag = etag
        self.size_bytes = size_bytes
        self.size_bytes_min = size_bytes_min
        super().__init__(f"part {number} has {size_bytes} of at least {size_bytes_min} bytes")


class EntityTooLargeError(MultipartError):
    """The parts together are larger than an object may be.

    Attributes:
        size_bytes: the size of all parts.
        size_bytes_max: the maximum.
    """

    def __init__(self, size_bytes: int, size_bytes_max: int) -> None:
        self.size_bytes = size_bytes
        self.size_bytes_max = size_bytes_max
        super().__init__(f"{size_bytes} bytes are over {size_bytes_max}")


class SizeMismatchError(MultipartError):
    """The object has another size than the completion announced; S3: InvalidRequest."""

    def __init__(self, size_bytes: int) -> None:
        self.size_bytes = size_bytes
        super().__init__(f"the parts have {size_bytes} bytes")


class ChecksumMismatchError(MultipartError):
    """The object has another checksum than the completion announced; S3: BadDigest.

    Attributes:
        checksum: the checksum of the object, as base64.
    """

    def __init__(self, checksum: str) -> None:
        self.checksum = checksum
        super().__init__(f"the object's checksum is {checksum}")
