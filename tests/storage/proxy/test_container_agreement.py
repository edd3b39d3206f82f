"""Containers that several nodes make, change, fill and delete at once."""

from __future__ import annotations

import pytest
import trio

from storage.model.container import VERSIONING, ContainerRecord
from storage.model.errors import (
    ContainerMissingError,
    ContainerNotEmptyError,
    OutcomeUnknownError,
    StoreError,
    UnavailableError,
)
from storage.model.listing import Query
from storage.model.mutation import Promise
from storage.model.object import NULL_VERSION
from storage.proxy.engine import Attributes, Versioning
from storage.proxy.store import Store
from tests.storage.memory_store import BytesBody
from tests.storage.proxy.distant_cluster import DistantCluster, race, run

pytestmark = pytest.mark.slow
PLAIN = Attributes("text/plain", {}, {})
SEEDS = range(3)


def cut_off(cluster: DistantCluster, device: int | None) -> None:
    if device is not None:
        cluster.network.cut = {(number, device) for number in range(len(cluster.stores))}


@pytest.mark.parametrize("away", [None, 1])
@pytest.mark.parametrize("seed", SEEDS)
def test_one_creates_and_nothing_that_was_said_is_lost(seed: int, away: int | None) -> None:
    async def work(cluster: DistantCluster, _: ContainerRecord) -> None:
        cut_off(cluster, away)

        async def create(number: int, store: Store) -> None:
            values = {f"x-container-meta-{number}": "there"}
            created.append(await store.create_container("a", "new", values))

        created: list[bool] = []
        assert await race(cluster, create) == {"done": 5}
        assert created.count(True) == 1
        for store in cluster.stores:
            container = await store.container("a", "new")
            assert container is not None
            assert len(container.values) == 5

    run(seed, 5, work)


@pytest.mark.parametrize("away", [None, 2])
@pytest.mark.parametrize("seed", range(8))
def test_no_acknowledged_object_goes_with_its_container(seed: int, away: int | None) -> None:
    async def work(cluster: DistantCluster, container: ContainerRecord) -> None:
        cut_off(cluster, away)
        written: list[str] = []

        async def act(number: int, store: Store) -> None:
            await trio.sleep(cluster.network.random.random() * 0.15)
            if number % 2:
                await store.delete_container("a", "c")
                return
            await store.put_object(container, f"o{number}", PLAIN, BytesBody(b"x"))
            written.append(f"o{number}")

        outcomes = await race(cluster, act)
        assert not outcomes["UnavailableError"]
        for store in cluster.stores:
            held = await store.container("a", "c")
            assert (held is None) is not bool(written) or outcomes["OutcomeUnknownError"]
            if written:
                assert held is not None
                listed = {entry.name for entry in await store.list_objects(held, Query())}
                assert listed >= set(written)

    run(seed, 4, work)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_deletion_that_nobody_ends_holds_up_no_write(seed: int) -> None:
    """Its leader died after the devices had promised it to take no rows."""

    async def work(cluster: DistantCluster, container: ContainerRecord) -> None:
        memory = cluster.memory
        key = memory.hasher("a", "c")
        for device in memory.devices.values():
            device.writer.apply([[Promise(key, memory.clock.now(), is_deletion=True)]])
        await cluster.stores[0].put_object(container, "o", PLAIN, BytesBody(b"x"))
        with pytest.raises(ContainerNotEmptyError):
            await cluster.stores[1].delete_container("a", "c")
        await cluster.stores[2].put_object(container, "p", PLAIN, BytesBody(b"x"))

    run(seed, 3, work)


@pytest.mark.parametrize("seed", range(6))
def test_a_container_comes_and_goes_while_messages_are_lost(seed: int) -> None:
    """Whatever was answered, all nodes agree in the end, and it can be used."""

    async def work(cluster: DistantCluster, _: ContainerRecord) -> None:
        cluster.network.loss = 0.05

        async def act(number: int, store: Store) -> None:
            for step in range(4):
                try:
                    if (number + step) % 2:
                        await store.create_container("a", "n", {})
                    else:
                        await store.delete_container("a", "n")
                except (ContainerMissingError, OutcomeUnknownError):
                    continue

        await race(cluster, act)
        cluster.network.loss = 0.0
        found = [await store.container("a", "n") for store in cluster.stores]
        assert all(one == found[0] for one in found)
        if found[0] is None:
            assert await cluster.stores[0].create_container("a", "n", {})
        held = await cluster.stores[1].container("a", "n")
        assert held is not None
        await cluster.stores[2].put_object(held, "o", PLAIN, BytesBody(b"x"))
        with pytest.raises(StoreError):
            await cluster.stores[0].delete_container("a", "n")

    run(seed, 3, work)


@pytest.mark.parametrize("seed", SEEDS)
def test_no_write_slips_through_that_knew_nothing_of_versions(seed: int) -> None:
    """Whoever began before they were switched on would replace what has to be kept."""

    async def work(cluster: DistantCluster, container: ContainerRecord) -> None:
        one, other = cluster.stores
        await one.put_object(container, "o", PLAIN, BytesBody(b"kept"))
        await other.update_container("a", "c", {VERSIONING: "Enabled"})
        with pytest.raises((UnavailableError, OutcomeUnknownError)):
            await one.put_object(container, "o", PLAIN, BytesBody(b"late"))
        with pytest.raises((UnavailableError, OutcomeUnknownError)):
            await one.delete_object(container, "o")
        container = await one.container("a", "c") or container
        await one.put_object(container, "o", PLAIN, BytesBody(b"new"), versioned=Versioning.ENABLED)
        assert await one.object(container, "o", NULL_VERSION) is not None

    run(seed, 2, work)
