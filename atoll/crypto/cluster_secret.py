"""The cluster's secret as a running process follows it, and the keys that are derived from it.

A rotation replaces the secret without a restart, so nobody may keep a derived key for good. What
grants access is checked with the *accepted* secrets. Stored data opens with all *known* ones.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final, Generic, NamedTuple, TypeAlias, TypeVar

from atoll.cluster import Cluster, require_cluster
from atoll.errors import RefusedError
from atoll.ticking import rest
from atoll.world import DiskError, World

REREAD_S: Final = 1.0
T = TypeVar("T")


class Versions(NamedTuple):
    """The versions of the secret at one moment, oldest first.

    Attributes:
        current: signs and encrypts.
        accepted: the current one and, during a rotation, its predecessor or successor.
        known: all that the cluster has ever had.
    """

    current: bytes
    accepted: tuple[bytes, ...]
    known: tuple[bytes, ...]

    @classmethod
    def of(cls, cluster: Cluster) -> Versions:
        """Return the versions in a cluster's file."""
        current = bytes.fromhex(cluster.token_secret)
        known = tuple(map(bytes.fromhex, cluster.all_secrets))
        return cls(current, known[-2:] if cluster.is_rotating else (current,), known)

    @property
    def retired(self) -> tuple[bytes, ...]:
        """Those that only open stored data."""
        return self.known[: -len(self.accepted)]


class ClusterSecret:
    """Follows the secret of a data folder.

    Raises:
        RefusedError: the folder has no cluster.
    """

    def __init__(self, data: Path, world: World) -> None:
        self._data = data
        self._world = world
        self._read_s = world.clock.monotonic_s()
        self._versions = Versions.of(require_cluster(world.disk, data))

    def versions(self) -> Versions:
        """Return the versions, as they were at most `REREAD_S` ago."""
        now_s = self._world.clock.monotonic_s()
        if now_s - self._read_s >= REREAD_S:
            with suppress(DiskError, OSError, RefusedError):  # a node outlives its folder
                self._versions = Versions.of(require_cluster(self._world.disk, self._data))
            self._read_s = now_s
        return self._versions


Secret: TypeAlias = bytes | ClusterSecret
"""The cluster's secret, or a fixed one."""


def versions_of(secret: Secret) -> Versions:
    """Return the versions of a secret; a fixed one has only itself."""
    if isinstance(secret, ClusterSecret):
        return secret.versions()
    return Versions(secret, (secret,), (secret,))


async def watch_retirements(secret: Secret, on_retired: Callable[[], None]) -> None:
    """Call a function whenever a version stops being accepted; return at once for a fixed one."""
    accepted = set(versions_of(secret).accepted)
    while isinstance(secret, ClusterSecret):
        await rest(REREAD_S)
        before, accepted = accepted, set(secret.versions().accepted)
        if before - accepted:
            on_retired()


class Derived(Generic[T]):
    """A value that is computed once for each version of a secret. Lists start with the newest."""

    def __init__(self, secret: Secret, derive: Callable[[bytes], T]) -> None:
        self._secret = secret
        self._derive = derive
        self._values: dict[bytes, T] = {}
        self._accepted: tuple[tuple[bytes, ...], list[T]] = (), []

    @property
    def current(self) -> T:
        """The value that signs and encrypts."""
        return self._value(versions_of(self._secret).current)

    @property
    def accepted(self) -> list[T]:
        """The values that verify credentials. Every request needs them, so the list is shared."""
        versions, cached = versions_of(self._secret).accepted, self._accepted
        if versions != cached[0]:
            cached = self._accepted = versions, list(map(self._value, reversed(versions)))
        return cached[1]

    @property
    def known(self) -> list[T]:
        """The values that open stored data."""
        return list(map(self._value, reversed(versions_of(self._secret).known)))

    def _value(self, version: bytes) -> T:
        if version not in self._values:
            self._values[version] = self._derive(version)
        return self._values[version]
