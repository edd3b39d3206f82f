"""What requests go by without asking, and what nobody may go by any more."""

from __future__ import annotations

import pytest
import trio

from storage.model.container import ContainerRecord
from storage.model.errors import UnavailableError
from storage.proxy.agreement.leases import LEASE_S, LEASES_MAX, Leases
from storage.proxy.engine import Attributes
from storage.simulation.seeded import run_seeded
from tests.storage.memory_store import BytesBody
from tests.storage.proxy.distant_cluster import DistantCluster, run

PLAIN = Attributes("text/plain", {}, {})


def test_it_is_asked_once_in_a_lease() -> None:
    async def work(cluster: DistantCluster, container: ContainerRecord) -> None:
        store = cluster.stores[0]
        assert await store.recent_container("a", "c") == container
        cluster.network.cut = {(0, device) for device in range(3)}
        assert await store.recent_container("a", "c") == container
        await trio.sleep(LEASE_S)
        with pytest.raises(UnavailableError):
            await store.recent_container("a", "c")

    run(0, 1, work)


@pytest.mark.parametrize("seed", range(5))
def test_what_was_changed_is_known_to_all_when_one_is_told(seed: int) -> None:
    async def work(cluster: DistantCluster, _: ContainerRecord) -> None:
        async def read() -> None:
            while True:
                await trio.sleep(cluster.network.random.random() * LEASE_S / 10)
                before = told[-1]
                found = await reader.recent_container("a", "c")
                assert found is not None
                assert int(found.values.get("x-container-meta-n", "0")) >= before

        writer, reader = cluster.stores
        told = [0]
        async with trio.open_nursery() as nursery:
            nursery.start_soon(read)
            for number in range(1, 6):
                await writer.update_container("a", "c", {"x-container-meta-n": str(number)})
                told.append(number)
                await trio.sleep(cluster.network.random.random() * LEASE_S)
            nursery.cancel_scope.cancel()

    run(seed, 2, work)


@pytest.mark.parametrize("seed", range(5))
def test_a_container_made_anew_has_its_objects_for_all(seed: int) -> None:
    """Even where who deleted it has not been told yet that this is done."""

    async def work(cluster: DistantCluster, _: ContainerRecord) -> None:
        async def delete() -> None:
            await deleter.delete_container("a", "c")

        deleter, maker, reader = cluster.stores
        assert await reader.recent_container("a", "c")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(delete)
            while await maker.container("a", "c"):
                await reader.recent_container("a", "c")
            await maker.create_container("a", "c", {})
            made = await maker.container("a", "c")
            assert made is not None
            await maker.put_object(made, "o", PLAIN, BytesBody(b"new"))
            found = await reader.recent_container("a", "c")
            assert found is not None
            assert await reader.object(found, "o")

    run(seed, 3, work)


def test_leases_are_limited() -> None:
    async def work() -> None:
        async def ask(key: int) -> int:
            asked.append(key)
            return key

        asked: list[int] = []
        leases = Leases(ask)
        for key in range(3 * LEASES_MAX):
            assert await leases.record(key) == key
        assert await leases.record(0) == 0
        assert asked.count(0) == 2

    run_seeded(0, work)
