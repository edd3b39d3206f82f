"""The API's tokens, `NAME.SECRET`. Only their hashes are stored.

Each request reads its token from a majority, so a revocation takes effect on all nodes at once.
"""

from __future__ import annotations

import hmac
from dataclasses import dataclass, replace

from blake3 import blake3

from atoll.world import World, wall_s
from storage.volume.catalog.documents import Documents
from storage.volume.cluster import Objects
from storage.volume.errors import ExistsError, MissingError
from storage.volume.model import NAME
from storage.volume.remote.protocol import TokenError


@dataclass(frozen=True, slots=True)
class Token:
    """The right to manage the volumes of one pool."""

    name: str
    pool: str
    digest: str
    created_s: int
    is_revoked: bool = False
    revision: int = 0

    @property
    def id(self) -> str:
        """Distinguishes it from other tokens that had its name. It is not secret."""
        return f"{self.name}.{self.digest[:16]}"


class Tokens:
    """All tokens. Methods raise as those of `Documents`. On cancel: they may take effect."""

    def __init__(self, world: World, objects: Objects) -> None:
        self.documents = Documents(Token, "tokens/", objects, world.random)
        self._world = world

    async def create(self, name: str, pool: str) -> str:
        """Return a new token. It may have the name of a revoked one."""
        text = f"{name}.{self._world.random.randbytes(32).hex()}"
        new = Token(name, pool, _digest(text), int(wall_s(self._world.clock)))

        def add(stored: Token | None) -> Token:
            if stored and not stored.is_revoked and stored.digest != new.digest:
                raise ExistsError(f"there is a token {name!r} already")
            return new

        await self.documents.change(name, add)
        return text

    async def revoke(self, name: str) -> Token:
        """Refuse a token from now on; idempotent."""
        token = await self.documents.change(name, lambda t: t and replace(t, is_revoked=True))
        if token is None:
            raise MissingError(f"there is no token {name!r}")
        return token

    async def is_revoked(self, id_: str) -> bool:
        """Return whether a token is known to be revoked, even if a new one has its name."""
        token = await self.documents.get(id_.rpartition(".")[0])
        return token is not None and (token.is_revoked or token.id != id_)

    async def verify(self, text: str) -> Token:
        """Return a valid token, or raise TokenError."""
        name = text.rpartition(".")[0]
        token = await self.documents.get(name) if NAME.fullmatch(name) else None
        if token is None or not hmac.compare_digest(token.digest, _digest(text)):
            raise TokenError("the token is not valid in this cluster")
        if token.is_revoked:
            raise TokenError(f"the token {name!r} was revoked")
        return token


def _digest(text: str) -> str:
    return blake3(text.encode()).hexdigest()
