"""Opens IAM's data in the store when a request first needs it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from atoll.aws.regions import Region
from atoll.crypto.cluster_secret import Secret
from atoll.world import World
from identity.credentials.fixed_users import FixedUsers
from storage.auth.keys import Keys

if TYPE_CHECKING:
    from storage.proxy.engine import Engine
    from storage.services.iam import Iam


@dataclass(slots=True)
class LazyIam:
    """Provides IAM with the current `users.toml`.

    Attributes:
        keys: identity's own access keys, with which users may have begun sessions.
        secret: the cluster's secret.
    """

    engine: Callable[[], Awaitable[Engine]]
    fixed_users: FixedUsers
    keys: Keys
    secret: Secret
    region: Region
    world: World
    _opened: Iam | None = None

    async def __call__(self) -> Iam:
        """Return IAM; raises UnavailableError if the store does not run."""
        from storage.services.iam import Iam  # S3's modules are large

        users = await self.fixed_users.by_name()
        if self._opened is None or self._opened.users != users:
            engine = await self.engine()
            self._opened = Iam(engine, users, self.keys, self.secret, self.region, self.world)
        return self._opened
