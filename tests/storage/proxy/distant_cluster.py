"""Coordinators on several nodes, and devices that they reach over a network as bad as one likes.

Messages take their time, so they overtake each other; they get lost on their way there or back; and
what was sent arrives although its sender has given up.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from typing import Any

import trio

from atoll.world import Random
from atoll.world.simulated import SimulatedClock
from storage.model.container import ContainerRecord
from storage.model.errors import StoreError
from storage.model.mutation import Mutation, Outcome
from storage.model.timestamp import HybridClock, process_id
from storage.proxy.agreement.voters import Voters
from storage.proxy.settings import EngineSettings
from storage.proxy.store import Store
from storage.replica.interface import ReplicaFailedError
from storage.simulation.seeded import run_seeded
from storage.writer.client import CommitUnknownError
from tests.storage.memory_store import MemoryStore, memory_store

SETTINGS = EngineSettings(inline_size_bytes_max=1024, write_deadline_s=1.0)


@dataclass
class BadNetwork:
    """What is between the nodes.

    Attributes:
        random: decides.
        latency_s_max: of one way.
        loss: how often a message is lost.
        cut: (coordinator, device) that do not reach each other.
        slow_s: how much longer a message takes between others.
        groups_left: how many groups of mutations still arrive, until all coordinators die.
    """

    random: Random
    nursery: trio.Nursery
    latency_s_max: float = 0.01
    loss: float = 0.0
    cut: set[tuple[int, int]] = field(default_factory=set)
    slow_s: dict[tuple[int, int], float] = field(default_factory=dict)
    groups_left: float = math.inf

    async def travel(self, coordinator: int, device: int) -> None:
        """Let a message go one way; one that is lost never arrives."""
        slow_s = self.slow_s.get((coordinator, device), 0.0)
        await trio.sleep(slow_s + self.random.random() * self.latency_s_max)
        if (coordinator, device) in self.cut or self.random.random() < self.loss:
            await trio.sleep_forever()


class Distant:
    """A device of another node."""

    is_local = False

    def __init__(self, replica: Any, coordinator: int, network: BadNetwork) -> None:
        self._replica = replica
        self._coordinator = coordinator
        self._network = network
        self.number = replica.number

    @property
    def is_reachable(self) -> bool:
        return (self._coordinator, self.number) not in self._network.cut

    def __getattr__(self, name: str) -> Callable[..., Awaitable[Any]]:
        ask = getattr(self._replica, name)

        async def read(*arguments: Any) -> Any:
            with trio.move_on_after(SETTINGS.write_deadline_s):
                await self._travel()
                answer = await ask(*arguments)
                await self._travel()
                return answer
            raise ReplicaFailedError(self.number, "no answer")

        return read

    def start_commit(self, *_: object) -> None:
        """Leave every group to `commit`."""

    async def commit(self, group: Sequence[Mutation], deadline_s: float) -> list[Outcome]:
        answers: list[list[Outcome]] = []
        answered = trio.Event()

        async def deliver() -> None:
            await self._travel()
            if self._network.groups_left <= 0:
                return
            self._network.groups_left -= 1
            answers.append(await self._replica.commit(group, deadline_s))
            await self._travel()
            answered.set()

        self._network.nursery.start_soon(deliver)
        with trio.move_on_after(deadline_s):
            await answered.wait()
            return answers[0]
        raise CommitUnknownError("no answer")

    async def _travel(self) -> None:
        await self._network.travel(self._coordinator, self.number)


@dataclass
class DistantCluster:
    """Several coordinators over the same devices.

    Attributes:
        memory: the devices, with a coordinator that has them all at hand.
        network: between the others and the devices.
        stores: of the others.
        clocks: that they read.
    """

    memory: MemoryStore
    network: BadNetwork
    stores: list[Store]
    clocks: list[SimulatedClock]


@asynccontextmanager
async def distant_cluster(
    seed: int,
    coordinators: int,
    *,
    devices: int = 3,
    replicas: int = 3,
    policies: Sequence[str] = (),
) -> AsyncIterator[DistantCluster]:
    """Open a cluster with a container "c" of the account "a"."""
    async with (
        memory_store(seed=seed, devices=devices, replicas=replicas, policies=policies) as memory,
        trio.open_nursery() as nursery,
    ):
        await memory.store.create_container("a", "c", {})
        network = BadNetwork(memory.world.random, nursery)
        stores, clocks = [], []
        for number in range(coordinators):
            clock = SimulatedClock()
            replicas_seen = {
                device: Distant(one.replica, number, network)
                for device, one in memory.devices.items()
            }
            stores.append(
                Store(
                    replace(memory.world, clock=clock),
                    HybridClock(clock, process_id(1 + number, 0, 0)),
                    memory.hasher,
                    memory.placement,
                    Voters(replicas_seen, SETTINGS.write_deadline_s),
                    SETTINGS,
                )
            )
            clocks.append(clock)
        yield DistantCluster(memory, network, stores, clocks)
        nursery.cancel_scope.cancel()


def run(
    seed: int,
    coordinators: int,
    work: Callable[[DistantCluster, ContainerRecord], Awaitable[None]],
    **shape: Any,
) -> None:
    """Do something in a cluster that a seed decides everything about."""

    async def main() -> None:
        async with distant_cluster(seed, coordinators, **shape) as cluster:
            container = await cluster.memory.store.container("a", "c")
            assert container is not None
            await work(cluster, container)

    run_seeded(seed, main)


async def race(
    cluster: DistantCluster, attempt: Callable[[int, Store], Awaitable[object]]
) -> Counter[str]:
    """Have all coordinators do something at once; return how often what came of it."""
    outcomes: Counter[str] = Counter()

    async def one(number: int, store: Store) -> None:
        try:
            await attempt(number, store)
        except StoreError as error:
            outcomes[type(error).__name__] += 1
        else:
            outcomes["done"] += 1

    async with trio.open_nursery() as nursery:
        for number, store in enumerate(cluster.stores):
            nursery.start_soon(one, number, store)
    return outcomes
