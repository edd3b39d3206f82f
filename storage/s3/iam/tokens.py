"""The tokens of sessions. They contain everything about the session, so nothing is stored.

A token is base64 of a version and a compressed msgpack list, which is encrypted with AES-256-GCM
and bound to the session's access key id. The session's secret key is derived from that id and the
cluster's secret. Every process of the cluster can read tokens, and only the cluster can create
them.

A session's context follows the compressed list as a msgpack map, where version 0.3.0 ignores it.
"""

from __future__ import annotations

import binascii
import zlib
from base64 import b64decode, b64encode, urlsafe_b64encode
from collections.abc import Mapping, Sequence
from enum import Enum
from functools import lru_cache
from typing import Final, NamedTuple

import msgpack
from blake3 import blake3

from atoll.crypto.sealer import Sealer, UnsealError
from atoll.world import Random
from storage.auth.keys import SECRET_KEY_RANDOM_BYTES
from storage.s3.iam.names import SESSION_KEY_ID, new_id

VERSION: Final = 2
"""Tokens of version 1 do not contain the start of the session.

It counts as 1970, so that whatever invalidates older sessions invalidates them, too.
"""

_VERSIONS: Final = (b"\x01", b"\x02")
TOKEN_LENGTH_MAX: Final = 4096
"""Longer tokens are neither created nor read."""

ISSUER: Final = "issuer"
"""In a context: "GetSessionToken", or the service that assumed the role. It is no condition key."""
SIGNER: Final = "signer"
"""In a context: the id and the fingerprint of an access key that the session must not outlive."""

TOKENS_KNOWN_MAX: Final = 2048
_CONTEXT: Final = "atoll 2026 session token"
_KEY_CONTEXT: Final = "atoll 2026 session secret key"


class Origin(Enum):
    """The kind of owner of a session."""

    FIXED = "fixed"
    """A user whom IAM does not manage: of the file of users, or of identity."""
    USER = "user"
    """A user of IAM."""
    ROLE = "role"
    """A role."""


class Session(NamedTuple):
    """The content of a token.

    Attributes:
        origin: see `Origin`.
        account: storage account.
        id: id of the user or role. The session becomes invalid when it is deleted.
        title: name of a role's session or of a federated user; empty for a user's own session.
        expires_s: when it expires, in seconds since 1970.
        policies: documents of policies that restrict it.
        policy_arns: ARNs of managed policies that restrict it.
        issued_s: when it began, in seconds since 1970.
        context: condition keys that all its requests have, by lower-case name.
    """

    origin: Origin
    account: str
    name: str
    id: str
    title: str
    expires_s: int
    policies: tuple[str, ...] = ()
    policy_arns: tuple[str, ...] = ()
    issued_s: int = 0
    context: Mapping[str, Sequence[str]] = {}

    def stored_fields(self) -> tuple[object, ...]:
        """Return the list that tokens and grants store, which lacks the context."""
        return (self.origin.value, *self[1:-1])


class Issued(NamedTuple):
    """The credentials of a new session, for the client."""

    access_key: str
    secret: str
    token: str


class TokenTooLongError(Exception):
    """The policies of a session do not fit into a token."""


class SessionTokens:
    """Creates and reads tokens.

    Args:
        secret: the cluster's secret.
        random: random numbers for ids and nonces.
    """

    def __init__(self, secret: bytes, random: Random) -> None:
        self._random = random
        self._sealer = Sealer(secret, _CONTEXT, random)
        self._secret = blake3(secret, derive_key_context=_KEY_CONTEXT).digest()
        self._read = lru_cache(maxsize=TOKENS_KNOWN_MAX)(self._open)

    def issue(self, session: Session) -> Issued:
        """Return the key and token of a new session.

        Raises:
            TokenTooLongError: its policies are too long.
        """
        access_key = new_id(SESSION_KEY_ID, self._random)
        # See `new_secret_key`. All releases must derive the same secret, so the id changes instead.
        while self.secret(access_key).startswith("-"):
            access_key = new_id(SESSION_KEY_ID, self._random)
        packed = zlib.compress(msgpack.packb(session.stored_fields()), 9)
        if session.context:
            packed += msgpack.packb(session.context)
        sealed = bytes([VERSION]) + self._sealer.seal(packed, access_key.encode())
        token = b64encode(sealed).decode("ascii")
        if len(token) > TOKEN_LENGTH_MAX:
            raise TokenTooLongError(f"the token would have {len(token)} characters")
        return Issued(access_key, self.secret(access_key), token)

    def secret(self, access_key: str) -> str:
        """Return the secret that belongs to a session's access key id."""
        digest = blake3(access_key.encode(), key=self._secret).digest(SECRET_KEY_RANDOM_BYTES)
        return urlsafe_b64encode(digest).decode("ascii")

    def fingerprint(self, secret: str) -> str:
        """Return a value that changes with a secret, and reveals nothing about it."""
        return blake3(b"\0" + secret.encode(), key=self._secret).hexdigest(16)

    def read(self, access_key: str, token: str) -> Session | None:
        """Return the content of a token, even if expired; None if it is invalid for this key."""
        if len(token) > TOKEN_LENGTH_MAX:
            return None  # so that it takes no room in the cache
        return self._read(access_key, token)

    def _open(self, access_key: str, token: str) -> Session | None:
        try:
            sealed = b64decode(token, validate=True)
            if sealed[:1] not in _VERSIONS:
                return None
            packed = self._sealer.open(sealed[1:], access_key.encode())
        except (binascii.Error, ValueError, UnsealError):  # ValueError: not ASCII
            return None
        stream = zlib.decompressobj()
        origin, *fields = msgpack.unpackb(stream.decompress(packed), use_list=False)
        context = msgpack.unpackb(stream.unused_data, use_list=False) if stream.unused_data else {}
        return Session(Origin(origin), *fields)._replace(context=context)
