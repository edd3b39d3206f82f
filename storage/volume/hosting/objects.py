"""The store as volumes use it: containers of the system's account, and images of services."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Final

from atoll.failures import Failure
from storage.model.container import ContainerRecord
from storage.model.errors import (
    ObjectMissingError,
    PayloadLostError,
    PreconditionFailedError,
    StoreError,
    StoreFullError,
)
from storage.model.index import IndexFailedError
from storage.model.listing import Query
from storage.model.object import ObjectRecord
from storage.model.path import RESERVED_PREFIX
from storage.model.reserved import SYSTEM_ACCOUNT
from storage.model.timestamp import ClockDriftError
from storage.node.node import Node
from storage.proxy.engine import Attributes, Condition, Engine
from storage.proxy.payloads.fanout import FAILURES
from storage.proxy.system_containers import ensure_container
from storage.services.account import StoredAccount
from storage.volume import loans
from storage.volume.cluster import Listed
from storage.volume.errors import DamagedError, MissingError, NoRoomError, UnreachableError
from storage.volume.model import Origin

PAGE: Final = 1000


@contextmanager
def _request(node: Node) -> Iterator[None]:
    """Hold the rings still, and put the store's errors in the words of volumes."""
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

    def __init__(self, pieces: Sequence[bytes]) -> None:
        self._pieces = iter(pieces)

    async def receive(self) -> bytes:
        return next(self._pieces, b"")


class _Found:
    """Implements `storage.volume.cluster.Found`."""

    def __init__(
        self, node: Node, container: Callable[[], Awaitable[ContainerRecord]], record: ObjectRecord
    ) -> None:
        self.etag = record.etag
        self.size_bytes = record.size_bytes
        self._node = node
        self._container = container
        self._record = record

    @property
    def paths(self) -> list[Path]:
        devices = self._node.local.by_number.values()
        usable = (one.folder.payloads for one in devices if one.replica.failed is None)
        return [payloads.path(self._record.payload_id) for payloads in usable]

    async def read(self, start: int, stop: int) -> bytearray:
        node, data = self._node, bytearray()
        with _request(node):
            async with node.store.open(await self._container(), self._record) as payload:
                async for chunk in payload.read(start, stop):
                    data += chunk
        return data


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

    async def container(self) -> ContainerRecord:
        """Return the container; raises as the store."""
        found = await self._store.recent_container(SYSTEM_ACCOUNT, self._name)
        return found or await ensure_container(
            self._store, SYSTEM_ACCOUNT, self._name, self._policy
        )

    async def find(self, name: str) -> _Found | None:
        """Return an object."""
        with _request(self.node):
            record = await self._store.object(await self.container(), name)
        return None if record is None else _Found(self.node, self.container, record)

    async def put(self, name: str, pieces: Sequence[bytes], etag: str | None) -> bool:
        """Store an object if the present one has this etag."""
        with _request(self.node):
            try:
                await self._store.put_object(
                    await self.container(),
                    name,
                    Attributes("", {}, {}),
                    _Pieces(pieces),
                    size_bytes=sum(map(len, pieces)),
                    condition=_having(etag),
                )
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
        container = partial(self._container, origin)
        with _request(self._node):
            record = await self._node.store.object(await container(), origin.name)
        return None if record is None else _Found(self._node, container, record)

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
