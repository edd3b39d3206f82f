"""Stateless tokens: whoever has the cluster's secret can verify them.

A token is the prefix, followed by URL-safe base64. This contains a msgpack list (version, user,
expiry in seconds since 1970, fingerprint of the user's key) and 16 bytes of keyed BLAKE3. So all
processes of a cluster accept the token, it survives restarts, and it becomes invalid when the
user's key changes.
"""

from __future__ import annotations

import binascii
import hmac
from base64 import b64decode, urlsafe_b64encode
from typing import Final, NamedTuple

import msgpack
from blake3 import blake3

TOKEN_VERSION: Final = 1
TOKEN_LENGTH_MAX: Final = 1024
"""The maximum length of a token; longer ones are never made, and are rejected unread."""

SECRET_SIZE_BYTES_MIN: Final = 16
_MAC_SIZE_BYTES: Final = 16
_FINGERPRINT_SIZE_BYTES: Final = 8
_CONTEXT: Final = "atoll 2026 swift token"


class Claim(NamedTuple):
    """The contents of a token.

    Attributes:
        user: name.
        expires_s: in seconds since 1970.
        fingerprint: the fingerprint of the key that the user had when the token was made.
    """

    user: str
    expires_s: int
    fingerprint: bytes


class TokenMaker:
    """Creates and verifies tokens.

    Args:
        secret: the secret of the cluster, at least 16 bytes.
        prefix: the prefix of every token, such as "AUTH_tk".

    Raises:
        ValueError: the secret is too short.
    """

    def __init__(self, secret: bytes, prefix: str) -> None:
        if len(secret) < SECRET_SIZE_BYTES_MIN:
            raise ValueError(f"the secret must have at least {SECRET_SIZE_BYTES_MIN} bytes")
        self._secret = blake3(secret, derive_key_context=_CONTEXT).digest()
        self._prefix = prefix

    def fingerprint(self, key: str) -> bytes:
        """Return the fingerprint of a user's key for a token; it does not reveal the key."""
        return blake3(key.encode(), key=self._secret).digest(_FINGERPRINT_SIZE_BYTES)

    def make(self, claim: Claim) -> str:
        """Return a token."""
        body: bytes = msgpack.packb((TOKEN_VERSION, *claim))
        return self._prefix + _encode(body + self._mac(body)).decode("ascii")

    def read(self, token: str) -> Claim | None:
        """Return the contents of a token, or None if it is not one of ours."""
        text = token.removeprefix(self._prefix)
        if len(text) == len(token):
            return None
        try:
            encoded = text.encode("ascii")
            padded = encoded + b"=" * (-len(text) % 4)
            sealed = b64decode(padded, altchars=b"-_", validate=True)
        except (UnicodeEncodeError, binascii.Error):
            return None
        if _encode(sealed) != encoded:  # the last letter has unused bits, which must not vary
            return None
        body, mac = sealed[:-_MAC_SIZE_BYTES], sealed[-_MAC_SIZE_BYTES:]
        if not hmac.compare_digest(mac, self._mac(body)):
            return None
        version, *fields = msgpack.unpackb(body)
        return Claim(*fields) if version == TOKEN_VERSION else None

    def _mac(self, body: bytes) -> bytes:
        return blake3(body, key=self._secret).digest(_MAC_SIZE_BYTES)


def _encode(sealed: bytes) -> bytes:
    return urlsafe_b64encode(sealed).rstrip(b"=")
