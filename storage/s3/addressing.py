"""Determines what a request addresses: the service, a bucket or an object.

The bucket may be in the path or in the host's name. No I/O. Source: "Virtual hosting of general
purpose buckets" in the Amazon S3 User Guide.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from typing import Final, NamedTuple
from urllib.parse import unquote_to_bytes

from storage.model.path import OBJECT_NAME_BYTES_MAX
from storage.s3.errors import S3Error
from storage.s3.operations import Level

HOSTS_KNOWN_MAX: Final = 4096


class Address(NamedTuple):
    """The address of a request.

    Attributes:
        level: whether it is the service, a bucket or an object.
        bucket: name, or empty.
        key: name of the object, or empty.
    """

    level: Level
    bucket: str
    key: str


SERVICE: Final = Address(Level.SERVICE, "", "")


class Addressing:
    """Finds buckets in the names of hosts.

    Args:
        domains: the domains whose sub-domains are buckets, in lower case.
    """

    def __init__(self, domains: Sequence[str]) -> None:
        longest_first = sorted(domains, key=len, reverse=True)
        self._domains = [domain.encode("ascii") for domain in longest_first]
        self.bucket_of_host = lru_cache(maxsize=HOSTS_KNOWN_MAX)(self._bucket_of_host)

    def _bucket_of_host(self, host: bytes) -> str:
        """Return the bucket in a Host header; empty if the bucket is in the path.

        Args:
            host: the header's value, with or without a port.
        """
        name = host.lower()
        if name.startswith(b"["):
            return ""  # an IPv6 address
        name = name.partition(b":")[0].rstrip(b".")
        for domain in self._domains:
            if name == domain:
                return ""
            if name.endswith(b"." + domain):
                return name[: -len(domain) - 1].decode("latin-1")
        return ""


def read_address(host_bucket: str, raw_path: bytes) -> Address:
    """Return the address of a request.

    Args:
        host_bucket: the bucket in the host's name, or empty.
        raw_path: the path as sent.

    Raises:
        S3Error: InvalidURI, the path is not UTF-8 or contains NUL; KeyTooLongError.
    """
    if host_bucket:
        bucket, raw_key = host_bucket, raw_path[1:]
    else:
        raw_bucket, _, raw_key = raw_path[1:].partition(b"/")
        bucket = _decode(raw_bucket)
        if not bucket:
            if raw_key:
                raise S3Error("InvalidURI")
            return SERVICE
    if not raw_key:
        return Address(Level.BUCKET, bucket, "")
    return Address(Level.OBJECT, bucket, decode_key(raw_key))


def decode_key(raw: bytes) -> str:
    """Return a percent-encoded key as text.

    Raises:
        S3Error: InvalidURI, the key is not UTF-8 or contains NUL; KeyTooLongError.
    """
    key = _decode(raw)
    if len(raw) > OBJECT_NAME_BYTES_MAX:  # the decoded key may be short enough
        size_bytes = len(key.encode())
        if size_bytes > OBJECT_NAME_BYTES_MAX:
            raise S3Error("KeyTooLongError", Size=size_bytes, MaxSizeAllowed=OBJECT_NAME_BYTES_MAX)
    return key


def _decode(raw: bytes) -> str:
    try:
        text = (unquote_to_bytes(raw) if ord("%") in raw else raw).decode()
    except UnicodeDecodeError:
        raise S3Error("InvalidURI") from None
    if "\0" in text:
        raise S3Error("InvalidURI")
    return text
