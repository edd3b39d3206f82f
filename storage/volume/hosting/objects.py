"""The store as volumes use it: containers of the system's account, and images of services."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Container, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Final

import trio

from atoll.failures import Failure
from storage.model.container import ContainerRecord
from storage.model.errors import (
    ObjectMissingError,
    PayloadLostError,
    PreconditionFailedError,
    StoreError,
    StoreFullError,
)
from storage.model.features import ADOPTED_SEGMENTS
from storage.model.fragments import file_name, map_of
from storage.model.index import IndexFailedError
from storage.model.listing import Query
from storage.model.object import STORED_SIZE, ObjectRecord, Where
from storage.model.path import RESERVED_PREFIX
from storage.model.reserved import SYSTEM_ACCOUNT
from storage.model.timestamp import ClockDriftError
from storage.node.node import Node
from storage.proxy.engine import Attributes, Condition, Engine
from storage.proxy.objects.adoption import ExistingPayload, adopt_object
from storage.proxy.payloads.fanout import FAILURES
from storage.proxy.payloads.hashing import Hashes
from storage.proxy.system_containers import ensure_container
from storage.services.account import StoredAccount
from storage.volume import loans
from storage.volume.cluster import Holders, Listed, Site
from storage.volume.errors import DamagedError, MissingError, NoRoomError, UnreachableError
from storage.volume.model import Origin

PAGE: Final = 1000
ALONE: Final = "local"
"""The name of a node that is the only one, and has no address."""


@contextmanager
def _request(node: Node) -> Iterator[None]:
    """Pin the version of the rings, and translate the store's errors into those of volumes."""
    try:
        with node.epochs.request():
            yield
    except ObjectMissingError as error:
        raise MissingError(f"{error} was replaced") from error
    except PayloadLostError as error:
        raise DamagedError(f"no device has a good copy: {error}") from error
    except StoreFullError as error:
        raise NoRoomError(f"the devices are full: {error}") from error
    except (StoreError, Failure, ClockDriftError, IndexFailedError, *FAILURES) as error:
        raise UnreachableError(f"the store does not answer: {error}") from error


class _Pieces:
    """The body of an upload."""

    def __init__(self, pieces: Sequence[bytes], token: bytes) -> None:
        self._token = token
        self._pieces = iter(pieces)

    async def receive(self) -> bytes:
        return next(self._pieces, b"")

    def hand_over(self, hashes: Hashes) -> None:
        """Save the MD5 of a large body. The store verifies it with other checksums."""
        hashes.skip(self._token)


class _Found:
    """Implements `storage.volume.cluster.Found`."""

    def __init__(
        self,
        node: Node,
        container: Callable[[], Awaitable[ContainerRecord]],
        record: ObjectRecord,
        policies: Sequence[int],
    ) -> None:
        self.etag = record.etag
        self.size_bytes = record.size_bytes
        self._node = node
        self._container = container
        self._record = record
        self._policies = policies

    def stripes(self) -> tuple[int, Sequence[Holders]]:
        node, record, placement = self._node, self._record, self._node.placement
        is_encoded = record.manifest_size_bytes or STORED_SIZE in record.system
        if is_encoded or record.location.where == Where.INLINE:
            return self.size_bytes, ()
        name_hash = node.store.hasher(record.account, record.container, record.name)
        policies = [one for one in self._policies if one in placement.policies]
        if (fragments := map_of(record)) is None:
            voters = [one for policy in policies for one in placement.object(policy, name_hash)]
            return self.size_bytes, [Holders(record.payload_id, _sites(node, voters))]
        homes = [placement.fragments(one, name_hash) for one in policies if placement.erasure(one)]
        holders = []
        for number in range(fragments.data_count):
            devices = [some[number] for some in (*homes, fragments.devices) if number < len(some)]
            holders.append(Holders(file_name(record.payload_id, number), _sites(node, devices)))
        return fragments.piece_bytes, holders

    async def read(self, start: int, stop: int) -> bytearray:
        node, data = self._node, bytearray()
        with _request(node):
            async with node.store.open(await self._container(), self._record) as payload:
                async for chunk in payload.read(start, stop):
                    data += chunk
        return data


async def _find(
    node: Node, container: Callable[[], Awaitable[ContainerRecord]], name: str
) -> _Found | None:
    with _request(node):
        record = await node.store.object(now := await container(), name)
    policies = (now.policy, now.moved.policy) if now.is_moving else (now.policy,)
    return None if record is None else _Found(node, container, record, policies)


def _sites(node: Node, devices: Sequence[int | None]) -> list[Site]:
    """Return the sites of those devices that a node is known to have."""
    owners: dict[str, Container[int]] = {node.identity.address or ALONE: node.local.by_number}
    owners |= {address: known.devices for address, known in node.peers.known.items()}
    numbers = dict.fromkeys(one for one in devices if one is not None)
    return [Site(owner, one) for one in numbers for owner, own in owners.items() if one in own]


async def locate_payload(node: Node, device: int, name: bytes) -> tuple[str, int] | None:
    """See `storage.volume.cluster.Cluster.locate`."""
    local = node.local.by_number.get(device)
    if local is None or local.replica.failed is not None:
        return None
    with _request(node):
        path, offset = await local.replica.locate(name)
    return str(path.relative_to(local.folder.root)), offset


class StoreObjects:
    """Implements `storage.volume.cluster.Objects`.

    Args:
        node: has the store.
    """

    def __init__(self, node: Node, name: str, policy: int = 0) -> None:
        self.node = node
        self._store = node.store
        self._name = name
        self._policy = policy
        self._last_seen: ContainerRecord | None = None

    async def container(self) -> ContainerRecord:
        """Return the container; raises as the store."""
        found = await self._store.recent_container(SYSTEM_ACCOUNT, self._name)
        self._last_seen = found or await ensure_container(
            self._store, SYSTEM_ACCOUNT, self._name, self._policy
        )
        return self._last_seen

    async def find(self, name: str) -> _Found | None:
        """Return an object."""
        return await _find(self.node, self.container, name)

    async def put(self, name: str, pieces: Sequence[bytes], etag: str | None) -> bool:
        """Store an object if the present one has this etag."""
        with _request(self.node):
            try:
                await self._store.put_object(
                    await self.container(),
                    name,
                    Attributes("", {}, {}),
                    _Pieces(pieces, self.node.clock.now()),
                    size_bytes=sum(map(len, pieces)),
                    condition=_having(etag),
                )
            except PreconditionFailedError:
                return False
        return True

    def adopters(self, name: str) -> Sequence[Site]:
        """Return the voters of a replicated object, unless one is slow: `put` can leave it out."""
        node, container = self.node, self._last_seen
        policy = container.policy if container else self._policy
        if (
            not self._store.features.is_active(ADOPTED_SEGMENTS)
            or (container and container.is_moving)
            or policy not in node.placement.policies
            or node.placement.erasure(policy)
        ):
            return ()
        voters = node.placement.object(policy, self._store.hasher(SYSTEM_ACCOUNT, self._name, name))
        now_s, sites = trio.current_time(), _sites(node, voters)
        is_slow = any(node.latencies.syncs.is_straggler(number, now_s) for number in voters)
        return () if is_slow or len(sites) < len(voters) else sites

    async def adopt(self, name: str, payload: ExistingPayload, etag: str | None) -> bool:
        """Store an object from existing files if the present one has this etag."""
        with _request(self.node):
            container = await self.container()
            try:
                await adopt_object(self._store.records, container, name, payload, _having(etag))
            except PreconditionFailedError:
                return False
        return True

    async def delete(self, name: str, etag: str) -> bool:
        """Delete an object if it has this etag."""
        with _request(self.node):
            try:
                await self._store.delete_object(await self.container(), name, _having(etag))
            except (PreconditionFailedError, ObjectMissingError):
                return False
        return True

    async def listing(self, prefix: str) -> list[Listed]:
        """Return the objects whose names begin so."""
        found: list[Listed] = []
        while True:
            query = Query(PAGE, found[-1].name if found else "", prefix=prefix)
            with _request(self.node):
                page = await self._store.list_objects(await self.container(), query)
            found += [Listed(name, row.etag, row.size_bytes) for name, row in page if row]
            if len(page) < PAGE:
                return found

    async def size_bytes(self) -> int:
        """Return the size of all objects together."""
        with _request(self.node):
            return (await self._store.counters(await self.container())).size_bytes


class StoreLender:
    """Implements `storage.volume.cluster.Lender`."""

    def __init__(self, node: Node) -> None:
        self._node = node

    async def find(self, origin: Origin) -> _Found | None:
        """Return an image."""
        return await _find(self._node, partial(self._container, origin), origin.name)

    async def borrow(self, origin: Origin, family: str) -> bool:
        """Have an image stay until it is given back; tell whether it does."""
        with _request(self._node):
            is_lent = await loans.borrow(self._account(origin), *origin[1:], family)
        return is_lent and await self.find(origin) is not None

    async def give_back(self, origin: Origin, family: str) -> None:
        """End a loan."""
        with _request(self._node):
            await loans.give_back(self._account(origin), *origin[1:], family)

    async def _container(self, origin: Origin) -> ContainerRecord:
        account = RESERVED_PREFIX + origin.service
        found = await self._node.store.recent_container(account, origin.container)
        if found is None:
            raise MissingError(f"there is no image {origin.name!r}")
        return found

    def _account(self, origin: Origin) -> StoredAccount:
        async def engine() -> Engine:
            return self._node.store

        return StoredAccount(RESERVED_PREFIX + origin.service, engine)


def _having(etag: str | None) -> Condition:
    def judge(current: ObjectRecord | None, /) -> None:
        if (current and current.etag) != etag:
            raise PreconditionFailedError("it was changed meanwhile")

    return judge
