"""What the code for standbys needs of its own cluster."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, replace
from functools import cached_property, partial
from typing import NamedTuple, cast

from atoll.crypto.cluster_secret import Secret
from atoll.crypto.sealer import Sealer
from atoll.world import wall_ms
from ring.file import decode
from storage.auth.users_file import User, read_users_file
from storage.node.node import Node
from storage.placement.rings import Rings
from storage.proxy.store import Store
from storage.s3.encryption.keyring import Keyring


class DeviceNumbers(NamedTuple):
    """Any device that votes from now on is `listed`, `queued`, or numbered from `next_device`."""

    listed: frozenset[int]
    next_device: int
    queued: frozenset[int] = frozenset()


def device_numbers(rings: Rings) -> DeviceNumbers | None:
    """Return the numbers; None after `atoll cluster recover`, while quorums may be reduced."""
    if rings.lost:
        return None
    all_rings = (*rings.by_name.values(), *rings.other.values())
    next_device = max(decode(ring.data).next_device_id for ring in all_rings)
    queued = (request.added.id for request in rings.file.queue if request.added)
    overtaken = (number for number in queued if number < next_device)
    return DeviceNumbers(frozenset(rings.devices), next_device, frozenset(overtaken))


@dataclass(frozen=True)
class Site:
    """This cluster, in one process.

    Attributes:
        users: returns those of users.toml.
        rings: returns a text that changes with each step of a ring change, and never repeats.
        request: registers work with the epoch of the rings.
        devices: returns `device_numbers` of the current rings.
    """

    store: Store
    cluster_id: str
    secret: Secret
    users: Callable[[], Mapping[str, User]]
    rings: Callable[[], str] = str
    request: Callable[[], AbstractContextManager[None]] = nullcontext
    devices: Callable[[], DeviceNumbers | None] = lambda: None

    @classmethod
    def of(cls, node: Node) -> Site:
        """Return the site of an open node."""

        def rings() -> str:
            current = node.follower.rings
            both = (*sorted(current.by_name.items()), *sorted(current.target.items()))
            return repr((current.file.stage.name, [(name, r.checksum) for name, r in both]))

        def devices() -> DeviceNumbers | None:
            return device_numbers(node.follower.rings)

        users = partial(read_users_file, node.folder.users, node.store.world)
        cluster_id = node.cluster.cluster_id
        return cls(node.store, cluster_id, node.secret, users, rings, node.epochs.request, devices)

    def with_fixed_users(self) -> Site:
        """Return the site with its present users, for a process that reads them at a reload."""
        users = self.users()
        return replace(self, users=lambda: users)

    @property
    def keyring(self) -> Keyring:
        """The master keys; only workers and keepers have them."""
        return cast(Keyring, self.store.keys)

    def now_ms(self) -> int:
        """Return the time."""
        return wall_ms(self.store.world.clock)

    def seal(self, data: bytes) -> str:
        """Encrypt a secret for this site's documents."""
        return self._sealer.seal(data, b"").hex()

    def unseal(self, text: str) -> bytes:
        """Reverse `seal`."""
        return self._sealer.open(bytes.fromhex(text), b"")

    def unseal_credential(self, text: str) -> bytes:
        """Like `unseal`, for a secret that admits a caller: a rotation of the keys revokes it."""
        return self._sealer.open_credential(bytes.fromhex(text), b"")

    @cached_property
    def _sealer(self) -> Sealer:
        return Sealer(self.secret, "atoll 2026 site documents", self.store.world.random)
