"""Users from a file, with stateless tokens.

Users have the same groups as with TempAuth (OpenStack Swift, `tempauth`), so access rules that were
written for it mean the same here.
"""

from __future__ import annotations

import hmac
from collections.abc import Mapping
from functools import lru_cache, partial
from pathlib import Path
from typing import Final

from atoll.crypto.cluster_secret import (
    Derived,
    Secret,
)
from atoll.world import Clock, World, wall_s
from storage.auth.authenticator import ACCOUNT_PREFIX, ANY_USE, Grant, Identity, Use
from storage.auth.suspensions import NO_SUSPENSIONS, Suspensions
from storage.auth.tokens import TOKEN_LENGTH_MAX, Claim, TokenMaker
from storage.auth.users_file import User, read_users_file

TOKEN_LIFETIME_S: Final = 86_400
TOKENS_KNOWN_MAX: Final = 4096
NEVER_S: Final = 2**63
"""The expiry time of an identity that does not come from a token."""
TOKEN_PREFIX: Final = ACCOUNT_PREFIX + "tk"


class _Tokens:
    """The users' tokens under one version of the secret."""

    def __init__(self, users: Mapping[str, User], secret: bytes) -> None:
        self._users = users
        self._maker = TokenMaker(secret, TOKEN_PREFIX)
        self._fingerprints = {
            user.name: self._maker.fingerprint(user.key) for user in users.values()
        }
        self.read = lru_cache(maxsize=TOKENS_KNOWN_MAX)(self._read)

    def make(self, user: str, expires_s: int) -> str:
        return self._maker.make(Claim(user, expires_s, self._fingerprints[user]))

    def _read(self, token: str) -> Identity | None:
        claim = self._maker.read(token)
        if claim is None or self._fingerprints.get(claim.user) != claim.fingerprint:
            return None
        return identity_of(self._users[claim.user], claim.expires_s)


class StaticUsers:
    """An authenticator for users that do not change while the process runs.

    Args:
        users: by name.
        secret: the secret of the cluster; tokens made with another secret are invalid.
        clock: physical time, which decides when tokens expire.

    Attributes:
        token_prefixes: what the tokens begin with.
        challenges: none; the default header, which names the realm, is enough.
    """

    token_prefixes: tuple[str, ...] = (ACCOUNT_PREFIX,)
    challenges: tuple[str, ...] = ()

    def __init__(
        self,
        users: Mapping[str, User],
        secret: Secret,
        clock: Clock,
        *,
        token_lifetime_s: int = TOKEN_LIFETIME_S,
        suspended: Suspensions = NO_SUSPENSIONS,
    ) -> None:
        self._suspended = suspended
        self._users = dict(users)
        self._clock = clock
        self._token_lifetime_s = token_lifetime_s
        self._tokens = Derived(secret, partial(_Tokens, self._users))

    @classmethod
    def load(
        cls, path: Path, secret: Secret, world: World, *, token_lifetime_s: int = TOKEN_LIFETIME_S
    ) -> StaticUsers:
        """Read the users from a file.

        Raises:
            UsersFileError: the file is missing or cannot be used.
            DiskError: it cannot be read.
        """
        users = read_users_file(path, world)
        return cls(users, secret, world.clock, token_lifetime_s=token_lifetime_s)

    async def authenticate(self, user: str, key: str) -> Grant | None:
        """Return a token for a user, or None if the user or the key is wrong."""
        known = self._users.get(user)
        expected = known.key if known is not None else ""
        if not hmac.compare_digest(_bytes(key), _bytes(expected)) or known is None:
            return None
        if known.account in self._suspended:
            return None
        expires_s = self._now_s() + self._token_lifetime_s
        token = self._tokens.current.make(user, expires_s)
        return Grant(token, identity_of(known, expires_s))

    async def identify(self, token: str, use: Use = ANY_USE) -> Identity | None:
        """Return the user of a token, or None if it is not valid."""
        if len(token) > TOKEN_LENGTH_MAX:
            return None  # checked first, so that it takes no space in the cache
        for tokens in self._tokens.accepted:
            identity = tokens.read(token)
            if identity is not None and identity.expires_s > self._now_s():
                return None if identity.account in self._suspended else identity
        return None

    def _now_s(self) -> int:
        return int(wall_s(self._clock))


def identity_of(user: User, expires_s: int = NEVER_S) -> Identity:
    """Return the identity of a user, as the front doors use it."""
    groups = {user.tenant, user.name, *user.groups}
    if "admin" in user.roles:
        groups.add(user.account)
    return Identity(
        user.name,
        user.account,
        frozenset(groups),
        "reseller_admin" in user.roles,
        "reseller_reader" in user.roles,
        expires_s,
    )


def _bytes(text: str) -> bytes:
    return text.encode("utf-8", "surrogateescape")
