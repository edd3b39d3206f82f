"""A container in a store in memory that moves between storage policies."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager
from dataclasses import dataclass

import trio

from storage.auditor.range_audit import read_range
from storage.device.comparison import range_of
from storage.device.container_names import names_in
from storage.fleet.container_mover import ContainerMover, Tell
from storage.fleet.move_orders import Order, find_order, give_order
from storage.model.checksum import unpack_body
from storage.model.container import ContainerRecord, Stage
from storage.model.fragments import Fragment, scan_fragments
from storage.model.index import walk
from storage.model.listing import Query
from storage.model.object import ObjectRecord, Where
from storage.model.versions import decode_entry
from storage.placement.epochs import Epochs
from storage.proxy.engine import Attributes, Condition, Versioning
from storage.proxy.settings import EngineSettings
from storage.proxy.store import Store
from tests.distinct import distinct_bytes
from tests.storage.memory_store import BytesBody, MemoryStore, memory_store
from tests.storage.stored_payloads import images

PLAIN = Attributes("text/plain", {"color": "red"}, {"content-encoding": "identity"})
POLICIES = ("three=3,default", "coded=ec:4+2", "two=2", "one=1")
ACCOUNT, CONTAINER = "AUTH_a", "c"
BIG = distinct_bytes(307_200)


async def spend_nothing(_: int) -> None:
    await trio.lowlevel.checkpoint()


async def move_bucket(memory: MemoryStore, account: str, name: str, policy: int) -> None:
    """Move any container, without waiting for running requests."""
    await give_order(memory.store, Order(account, name, policy))
    replicas = {number: device.replica for number, device in memory.devices.items()}
    await ContainerMover(
        memory.store, memory.placement, replicas, Epochs(), lambda _: trio.sleep(0), spend_nothing
    ).run_once()
    assert await find_order(memory.store, account, name) is None


@dataclass
class Moving:
    """A container, and who moves it.

    Attributes:
        at: called when all requests are said to be over, with the stage that is left then.
    """

    memory: MemoryStore
    at: Callable[[Stage], Awaitable[None]] | None = None

    @property
    def store(self) -> Store:
        return self.memory.store

    async def container(self) -> ContainerRecord:
        found = await self.store.container(ACCOUNT, CONTAINER)
        assert found is not None
        return found

    def mover(self) -> ContainerMover:
        async def wait(_: Tell) -> None:
            move = (await self.container()).move
            if self.at is not None and move is not None:
                await self.at(move.stage)

        memory = self.memory
        replicas = {number: device.replica for number, device in memory.devices.items()}
        return ContainerMover(
            memory.store, memory.placement, replicas, Epochs(), wait, spend_nothing
        )

    async def order(self, policy: str) -> None:
        found = self.store.policies.find(policy)
        assert found is not None
        await give_order(self.store, Order(ACCOUNT, CONTAINER, found.number))

    async def move(self, policy: str) -> None:
        """Move the container, and see that it is there."""
        await self.order(policy)
        await self.mover().run_once()
        order = await find_order(self.store, ACCOUNT, CONTAINER)
        assert order is None, order
        container = await self.container()
        assert self.store.policies.name_of(container.policy) == policy
        assert container.move is None

    async def put(
        self,
        name: str,
        data: bytes,
        versioned: Versioning = Versioning.OFF,
        condition: Condition | None = None,
    ) -> ObjectRecord:
        return await self.store.put_object(
            await self.container(),
            name,
            PLAIN,
            BytesBody(data),
            versioned=versioned,
            condition=condition,
        )

    async def get(self, name: str, version: bytes | None = None) -> bytes | None:
        found = await self.store.get_object(await self.container(), name, version)
        if found is None:
            return None
        record, opening = found
        async with opening as payload:
            return b"".join([bytes(one) async for one in payload.read(0, record.size_bytes)])

    async def names(self) -> list[str]:
        return [one.name for one in await self.store.list_objects(await self.container(), Query())]

    def faults(self, names: Iterable[str]) -> list[str]:
        """Return what an audit of all policies says of the indexes, near some names."""
        ranges = {range_of(self.memory.hasher(ACCOUNT, CONTAINER, name)) for name in names}
        found = []
        for device in self.memory.devices.values():
            with device.index.snapshot() as snapshot:
                for policy in self.store.policies.all:
                    found += [read_range(snapshot, policy.number, one).fault for one in ranges]
        return [fault for fault in found if fault]

    def left_in(self, policy: str) -> list[str]:
        """Return what devices still have of the container in a policy."""
        found = self.store.policies.find(policy)
        assert found is not None
        left = []
        for number, device in self.memory.devices.items():
            with device.index.snapshot() as snapshot:
                names = names_in(snapshot, found.number, ACCOUNT, CONTAINER, b"").names
                fragments = list(scan_fragments(snapshot, found.number, b"", b""))
            left += [f"device {number}: {name}" for name in names]
            left += [f"device {number}: fragment {one.number}" for one in fragments]
        return left

    def unnamed(self) -> set[object]:
        """Return payloads that no record names, and those that a record lacks."""
        found: set[object] = set()
        for number, device in self.memory.devices.items():
            with device.index.snapshot() as snapshot:
                held = {("inline", bytes(key)) for key, _ in snapshot.scan("inline", b"")}
                named = set[tuple[str, bytes]]()
                for key, body in walk(snapshot, "objects", b"", b""):
                    record = decode_entry(key, unpack_body(body))
                    where = None if record is None else record.location.where
                    if record is not None and where in (Where.INLINE, Where.FILE):
                        kind = "inline" if where == Where.INLINE else "file"
                        named.add((kind, record.payload_id))
                for _, body in walk(snapshot, "fragments", b"", b""):
                    fragment = Fragment(*unpack_body(body))
                    named.add(("file", fragment.file_name))
            held |= {("file", name) for name in images(device.payloads)}
            found |= {(number, one) for one in held ^ named}
        return found


@asynccontextmanager
async def moving(devices: int = 6, policy: str = "three", seed: int = 0) -> AsyncIterator[Moving]:
    settings = EngineSettings(inline_size_bytes_max=1024)
    async with memory_store(
        seed=seed, devices=devices, replicas=min(3, devices), settings=settings, policies=POLICIES
    ) as memory:
        found = memory.store.policies.find(policy)
        assert found is not None
        await memory.store.create_container(ACCOUNT, CONTAINER, {}, found.number)
        yield Moving(memory)
