"""Fernet tokens, and the rotation of their keys.

Keys rotate as in Keystone. The first one is staged: all processes know it before it is used. The
last one makes new tokens. The others only read old tokens, until they are deleted.
(https://github.com/fernet/spec)
"""

from __future__ import annotations

from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Sequence

from atoll.world import Random
from identity.tokens.claim import Claim, pack_claim, unpack_claim

KEY_SIZE_BYTES = 32
TOKEN_LENGTH_MAX = 2048
"""Longer tokens are neither made nor read."""
TOKEN_PREFIX = "gAAAAA"  # noqa: S105 - the version and the leading zeros of the time
"""The first characters of every Fernet token until the year 2106."""


def new_key(random: Random) -> str:
    """Return a new key."""
    return urlsafe_b64encode(random.randbytes(KEY_SIZE_BYTES)).decode("ascii")


def rotate(keys: Sequence[str], new: str, active_max: int) -> tuple[str, ...]:
    """Rotate Fernet keys: the staged key becomes the primary one, and `new` is staged.

    Args:
        keys: the staged key, older keys, and the current key.
        new: becomes the staged one.
        active_max: how many keys to keep, including the new one; at least 2.
    """
    staged, *others = keys
    return (new, *[*others, staged][-(active_max - 1) :])


class TokenSealer:
    """Makes and reads tokens.

    Args:
        keys: the staged key, older keys, and the current key.
    """

    def __init__(self, keys: Sequence[str]) -> None:
        from cryptography.fernet import Fernet, InvalidToken, MultiFernet  # heavy

        self._refusals = InvalidToken, ValueError  # the latter: it is not even ASCII
        staged, *others = keys
        self._fernet = MultiFernet([Fernet(key) for key in (*reversed(others), staged)])

    def seal(self, claim: Claim) -> str:
        """Return a token with a claim."""
        token = self._fernet.encrypt_at_time(pack_claim(claim), claim.issued_s)
        return token.rstrip(b"=").decode("ascii")

    def open(self, token: str) -> Claim | None:
        """Return the claim of a token, or None if none of our keys made it."""
        if len(token) > TOKEN_LENGTH_MAX:
            return None
        padded = token + "=" * (-len(token) % 4)
        try:
            data = self._fernet.decrypt(padded)
        except self._refusals:
            return None
        if urlsafe_b64encode(urlsafe_b64decode(padded)) != padded.encode():
            return None  # the last character has unused bits; only one spelling is valid
        return unpack_claim(data)
