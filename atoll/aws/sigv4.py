"""AWS Signature Version 4: credentials, the text that is signed, and its signature.

Source: "Create a signed AWS API request" in the IAM User Guide. Every S3 request passes through
here, so the module is compiled and caches what it derives.
"""

from __future__ import annotations

import hmac
from functools import lru_cache
from hashlib import sha256
from typing import TYPE_CHECKING, Final, NamedTuple, TypeAlias

if TYPE_CHECKING:
    from hashlib import _Hash as _Sha256

_Hash: TypeAlias = "_Sha256"

ALGORITHM: Final = b"AWS4-HMAC-SHA256"
TERMINATOR: Final = "aws4_request"

CREDENTIAL_BYTES_MAX: Final = 512
"""Longer credentials are refused without parsing, because parsed ones are cached."""

_BLOCK_SIZE_BYTES: Final = 64
_INNER_PAD: Final = bytes(byte ^ 0x36 for byte in range(256))
_OUTER_PAD: Final = bytes(byte ^ 0x5C for byte in range(256))

_MALFORMED: Final = (
    'the Credential is mal-formed; expecting "<YOUR-AKID>/YYYYMMDD/REGION/SERVICE/aws4_request".'
)


class Credential(NamedTuple):
    """The access key and the scope of a signature.

    Attributes:
        access_key: id of the key.
        scope: date, region, service and terminator, as in the signed text.
        date: the date, such as b"20130524".
        region: the region, such as "us-east-1".
        service: "s3", or another service on the same port.
    """

    access_key: str
    scope: bytes
    date: bytes
    region: str
    service: str


def read_credential(value: bytes) -> Credential | str:
    """Return the parsed credential, or an error message.

    The access key may itself contain slashes.
    """
    if len(value) > CREDENTIAL_BYTES_MAX:
        return _MALFORMED
    return _read_credential(value)


@lru_cache(maxsize=4096)
def _read_credential(value: bytes) -> Credential | str:
    parts = value.decode("latin-1").rsplit("/", 4)
    if len(parts) != 5 or not parts[0]:
        return _MALFORMED
    access_key, date, region, service, terminator = parts
    if terminator != TERMINATOR:
        return f'incorrect terminal "{terminator}". This endpoint uses "{TERMINATOR}".'
    if len(date) != 8 or not (date.isascii() and date.isdigit()):
        return (
            f'incorrect date format "{date}". This date in the credential must be in the format '
            '"yyyyMMdd".'
        )
    scope = value.removeprefix(access_key.encode("latin-1") + b"/")
    return Credential(access_key, scope, date.encode("ascii"), region, service)


def canonical_request(
    method: str,
    path: bytes,
    query: bytes,
    headers: dict[bytes, bytes],
    signed_headers: bytes,
    content_sha256: bytes,
) -> bytes:
    """Return the canonical request. The path and the query must already be in canonical form.

    Args:
        headers: the request's header values, by lower-case name.
        signed_headers: the names of the signed headers, joined by semicolons.
    """
    return b"\n".join(
        (
            method.encode("ascii"),
            path,
            query,
            *[
                name + b":" + _trimmed(headers.get(name, b""))
                for name in header_names(signed_headers)
            ],
            b"",
            signed_headers,
            content_sha256,
        )
    )


@lru_cache(maxsize=64)
def header_names(signed_headers: bytes) -> tuple[bytes, ...]:
    """Split the value of SignedHeaders."""
    return tuple(signed_headers.split(b";"))


def _trimmed(value: bytes) -> bytes:
    words = value.split()
    return words[0] if len(words) == 1 else b" ".join(words)


def string_to_sign(timestamp: bytes, credential: Credential, canonical: bytes) -> bytes:
    """Return the text that is signed for a canonical request."""
    digest = sha256(canonical).hexdigest().encode("ascii")
    return b"\n".join((ALGORITHM, timestamp, credential.scope, digest))


def verify(secret: str, credential: Credential, text: bytes, signature: bytes) -> bool:
    """Return whether a signature in hexadecimal is that of a text. Compares in constant time."""
    return hmac.compare_digest(sign(secret, credential, text), signature)


def signing_key(secret: str, credential: Credential) -> bytes:
    """Return the signing key that is derived from a secret for a day, region and service."""
    return _signing_key(secret, credential.date, credential.region, credential.service)


@lru_cache(maxsize=4096)
def _signing_key(secret: str, date: bytes, region: str, service: str) -> bytes:
    key = hmac.digest(b"AWS4" + secret.encode(), date, "sha256")
    for part in (region, service, TERMINATOR):
        key = hmac.digest(key, part.encode("latin-1"), "sha256")
    return key


def sign(secret: str, credential: Credential, text: bytes) -> bytes:
    """Return the signature of a text in hexadecimal (HMAC-SHA256 with the `signing_key`).

    The states after the two key blocks of HMAC (RFC 2104) are cached, so this takes a third of the
    time of `hmac`.
    """
    inner, outer = _hmac_halves(secret, credential.date, credential.region, credential.service)
    inner, outer = inner.copy(), outer.copy()
    inner.update(text)
    outer.update(inner.digest())
    return outer.hexdigest().encode("ascii")


@lru_cache(maxsize=4096)
def _hmac_halves(secret: str, date: bytes, region: str, service: str) -> tuple[_Hash, _Hash]:
    key = _signing_key(secret, date, region, service).ljust(_BLOCK_SIZE_BYTES, b"\0")
    return sha256(key.translate(_INNER_PAD)), sha256(key.translate(_OUTER_PAD))
