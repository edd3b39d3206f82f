"""Combines several authenticators: each one judges only its own tokens and access keys."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import chain

from storage.auth.authenticator import ANY_USE, Authenticator, Grant, Identity, Use
from storage.auth.keys import AccessKey, Keys


class Authenticators:
    """An authenticator that asks several others.

    Args:
        makers: the others; their tokens have different prefixes.
    """

    def __init__(self, makers: Sequence[Authenticator]) -> None:
        self._makers = makers
        self.token_prefixes: tuple[str, ...] = tuple(
            chain.from_iterable(maker.token_prefixes for maker in makers)
        )
        self.challenges: tuple[str, ...] = tuple(
            chain.from_iterable(maker.challenges for maker in makers)
        )

    async def authenticate(self, user: str, key: str) -> Grant | None:
        """Return a token from the first one that accepts the user and key, or None."""
        for maker in self._makers:
            grant = await maker.authenticate(user, key)
            if grant is not None:
                return grant
        return None

    async def identify(self, token: str, use: Use = ANY_USE) -> Identity | None:
        """Return the user of a token, or None if it is not valid."""
        for maker in self._makers:
            if token.startswith(maker.token_prefixes):
                return await maker.identify(token, use)
        return None


class SeveralKeys:
    """Finds access keys in several sources.

    Args:
        makers: the sources, asked in this order.
    """

    def __init__(self, makers: Sequence[Keys]) -> None:
        self._makers = makers

    async def find(self, access_key: str) -> AccessKey | None:
        """Return the key with an id, or None if there is no valid one."""
        for maker in self._makers:
            found = await maker.find(access_key)
            if found is not None:
                return found
        return None
