"""Access keys: pairs of id and secret, with which S3 requests are signed."""

from __future__ import annotations

import re
from base64 import b32encode, urlsafe_b64encode
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple, Protocol

from storage.auth.authenticator import Identity

ACCESS_KEY_FORM: Final = re.compile(r"[A-Za-z0-9_.-]{3,128}")
FIXED_KEY_FORM: Final = re.compile(r"[A-Za-z0-9_./+@-]{3,128}")
"""The form of a key that an operator chooses, which may be an e-mail address or in base64."""
FIXED_KEY_RULE: Final = "must be 3 to 128 letters, digits, or any of . _ - / + @"
ACCESS_KEY_RANDOM_BYTES: Final = 10
SECRET_KEY_RANDOM_BYTES: Final = 30
_PREFIX: Final = "ATOL"


class AccessKey(NamedTuple):
    """A key and the user or role it belongs to.

    Attributes:
        access_key: the id, which requests contain.
        secret: the secret, with which requests are signed.
        identity: the current identity of the user or role.
        identity_policies: JSON documents that say what the user may do; None if only the user's
            groups decide that.
        session_policies: for a session, JSON documents that restrict its rights.
        role_arn: the ARN of the role that was assumed, if any.
        arn: the ARN by which policies refer to the session of a role or federated user; empty for
            all others, whose identity determines it.
        id: the unique id in IAM, which is never used again; empty if IAM does not know the user.
        issued_s: when the session began, in seconds since 1970; None for a key that does not
            expire.
        context: the condition keys that a session got when it began, by lower-case name.
    """

    access_key: str
    secret: str
    identity: Identity
    identity_policies: tuple[str, ...] | None = None
    session_policies: tuple[str, ...] | None = None
    role_arn: str = ""
    arn: str = ""
    id: str = ""
    issued_s: int | None = None
    tags: Mapping[str, str] = {}
    context: Mapping[str, Sequence[str]] = {}

    @property
    def is_limited(self) -> bool:
        """Whether policies of its own decide or restrict what it may do."""
        return self.identity_policies is not None or self.session_policies is not None


class Keys(Protocol):
    """Knows access keys."""

    async def find(self, access_key: str) -> AccessKey | None:
        """Return the key with an id, or None if there is no valid one."""


class TokenKeys(Protocol):
    """Knows tokens that stand in for an access key."""

    async def key_of(self, token: str) -> AccessKey | None:
        """Return a key without id and secret that has a token's rights; None if it is not valid."""


class TokenExpiredError(Exception):
    """The session has expired; the client needs a new one."""


class Sessions(Protocol):
    """Knows the temporary keys of sessions, which are used together with a token."""

    async def open(self, access_key: str, token: str) -> AccessKey | None:
        """Return the key of a session, or None if key and token are not a valid pair.

        Raises:
            TokenExpiredError: the pair was valid, but has expired.
        """


class NoSessions:
    """Used where there are no sessions."""

    async def open(self, access_key: str, token: str) -> AccessKey | None:
        """Return None."""
        return None


def new_access_key(random: bytes) -> str:
    """Return a new access key id, made from random bytes."""
    return _PREFIX + b32encode(random).decode("ascii")


def new_secret_key(random: bytes) -> str:
    """Return a new secret, made from random bytes.

    It never begins with "-", because command lines would take it for an option.
    """
    return re.sub("^-", "_", urlsafe_b64encode(random).decode("ascii"))
