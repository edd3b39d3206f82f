"""Several processes' engines over the same devices, that may die and lose answers."""

from __future__ import annotations

import random
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from typing import Any, cast

import trio

from storage.model.container import ContainerRecord
from storage.model.mutation import Mutation, Outcome
from storage.model.object import ObjectRecord
from storage.model.timestamp import HybridClock, process_id
from storage.placement.voters import Placement
from storage.proxy.agreement.voters import Voters
from storage.proxy.engine import Attributes
from storage.proxy.settings import EngineSettings
from storage.proxy.store import Store
from storage.replica.interface import Replica
from storage.replica.local import LocalReplica
from storage.writer.client import CommitUnknownError, DeviceUnavailableError, DiskClient
from tests.storage.memory_store import BytesBody, MemoryStore, build_ring, memory_store

ACCOUNT = "AUTH_q"
DEADLINE_S = 60.0
SETTINGS = EngineSettings(inline_size_bytes_max=1024, request_deadline_s=DEADLINE_S)
PLAIN = Attributes("text/plain", {}, {})


class LossyReplica:
    """A replica that now and then takes a group and does not say so, or the reverse."""

    def __init__(self, replica: LocalReplica, chance: random.Random, rate: float) -> None:
        self._replica = replica
        self._chance = chance
        self._rate = rate

    def __getattr__(self, name: str) -> Any:
        return getattr(self._replica, name)

    def start_commit(self, *_: object) -> None:
        """Leave every group to `commit`."""

    async def commit(self, group: Sequence[Mutation], deadline_s: float) -> list[Outcome]:
        fate = self._chance.random()
        if fate < self._rate:
            raise DeviceUnavailableError("lost on the way")
        outcomes = await self._replica.commit(group, deadline_s)
        if fate < 2 * self._rate:
            raise CommitUnknownError("the answer is lost")
        return outcomes


class Process:
    """An engine of its own, and what runs in it."""

    def __init__(self, store: Store, nursery: trio.Nursery) -> None:
        self.store = store
        self.nursery = nursery
        self.is_dead = False

    async def call(self, work: Callable[[], Awaitable[Any]]) -> Any:
        """Do something; it is cut off where it stands when the process dies."""
        result = None
        done = trio.Event()

        async def run() -> None:
            nonlocal result
            try:
                result = await work()
            except Exception as error:
                result = error
            done.set()

        self.nursery.start_soon(run)
        await done.wait()
        if isinstance(result, Exception):
            raise result
        return result

    def die(self) -> None:
        """Stop at once: nothing is given back."""
        self.is_dead = True
        self.nursery.cancel_scope.cancel()


class QuotaCluster:
    """Devices, and a process that never dies and whose messages are never lost."""

    def __init__(self, memory: MemoryStore, nursery: trio.Nursery, seed: int) -> None:
        self.memory = memory
        self.chance = random.Random(seed)
        self._nursery = nursery
        self._slots = 1

    @property
    def store(self) -> Store:
        return self.memory.store

    async def start(self, *, loss: float = 0.0, settles: bool = True) -> Process:
        """Start a process; one that does not settle keeps what it took."""
        slot, self._slots = self._slots, self._slots + 1
        return await self._nursery.start(self._live, slot, loss, settles)

    async def _live(
        self, slot: int, loss: float, settles: bool, *, task_status: trio.TaskStatus[Process]
    ) -> None:
        world, devices = self.memory.world, self.memory.devices
        ring = build_ring(len(devices), len(devices))
        async with trio.open_nursery() as nursery:
            replicas: dict[int, Replica] = {}
            for number, device in devices.items():
                client = DiskClient(world, f"/run/disk-{number}.sock")
                nursery.start_soon(client.run)
                replica = LocalReplica(number, device.index, device.payloads, client, world)
                replicas[number] = cast(Replica, LossyReplica(replica, self.chance, loss))
            store = Store(
                world,
                HybridClock(world.clock, process_id(0, slot, 0)),
                self.memory.hasher,
                Placement(ring, ring, {0: ring}),
                Voters(replicas, 5.0),
                SETTINGS,
            )
            process = Process(store, nursery)
            if settles:
                nursery.start_soon(_settle, process)
            task_status.started(process)
            await trio.sleep_forever()

    async def limit(self, **values: int) -> None:
        """Limit the container "c": `count=3`, `bytes=10`."""
        metadata = {f"x-container-meta-quota-{name}": str(most) for name, most in values.items()}
        await self.store.update_container(ACCOUNT, "c", metadata)

    async def limit_account(self, **values: int) -> None:
        metadata = {
            "x-account-quota-" + name.replace("_", "-"): str(most) for name, most in values.items()
        }
        await self.store.update_account(ACCOUNT, metadata)

    async def used(self, container: str = "c") -> tuple[int, int]:
        """Return the bytes and objects in a container."""
        counters = await self.store.counters(await self.container(container))
        return counters.size_bytes, counters.objects

    async def container(self, name: str = "c") -> ContainerRecord:
        record = await self.store.container(ACCOUNT, name)
        assert record is not None
        return record


async def _settle(process: Process) -> None:
    """Like `Quotas.run`, without the last words of a process that is stopped in peace."""
    while True:
        await trio.sleep(0.25)
        await process.store.quotas.tidy()


async def put(
    store: Store, name: str, size_bytes: int, *, container: str = "c", is_announced: bool = True
) -> ObjectRecord:
    """Write an object; one that is not announced comes in pieces, its length unknown."""
    record = await store.container(ACCOUNT, container)
    assert record is not None
    body = BytesBody(bytes(size_bytes), piece=700)
    announced = size_bytes if is_announced else None
    return await store.put_object(record, name, PLAIN, body, size_bytes=announced)


@asynccontextmanager
async def quota_cluster(seed: int = 0, devices: int = 1) -> AsyncIterator[QuotaCluster]:
    """Open devices with an account and a container "c"."""
    async with memory_store(
        seed=seed, devices=devices, replicas=devices, settings=SETTINGS
    ) as memory:
        await memory.store.create_container(ACCOUNT, "c", {})
        async with trio.open_nursery() as nursery:
            yield QuotaCluster(memory, nursery, seed)
            nursery.cancel_scope.cancel()
