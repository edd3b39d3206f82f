"""Several nodes write to a container while it moves, over a bad network, and its mover dies."""

from __future__ import annotations

from collections import Counter

import pytest
import trio

from storage.fleet.container_mover import ContainerMover, Tell
from storage.fleet.move_orders import Order, find_order, give_order
from storage.model.container import ContainerRecord, Move, Stage
from storage.model.errors import ObjectMissingError, OutcomeUnknownError, StoreError
from storage.model.listing import Query
from storage.placement.epochs import Epochs
from storage.proxy.engine import Attributes
from storage.proxy.store import Store
from tests.storage.memory_store import BytesBody
from tests.storage.proxy.distant_cluster import DistantCluster, run
from tests.storage.proxy.moving_env import POLICIES, spend_nothing

PLAIN = Attributes("text/plain", {}, {})
NAMES, WRITERS, KILLS = 4, 3, 3
SIZES = (10, 3000)


class Writer:
    """Writes names of its own through one node, and knows what may be there.

    Attributes:
        possible: by name: payloads of which one is there; nothing for none.
    """

    def __init__(self, number: int, store: Store, cluster: DistantCluster) -> None:
        self.number = number
        self.store = store
        self.random = cluster.memory.world.random
        self.possible: dict[str, set[bytes | None]] = {
            f"{number}-{one}": {None} for one in range(NAMES)
        }
        self.outcomes: Counter[str] = Counter()

    async def step(self, count: int) -> None:
        """Write, delete or read one name."""
        name = f"{self.number}-{self.random.randrange(NAMES)}"
        data = f"{name} {count} ".encode() * SIZES[self.random.randrange(2)]
        kind = self.random.randrange(4)
        try:
            container = await self.store.container("a", "c")
            assert container is not None
            if kind == 0:
                await self.read(container, name)
            elif kind == 1:
                await self.change(name, None, container)
            else:
                await self.change(name, data, container)
            self.outcomes["done"] += 1
        except StoreError as error:
            self.outcomes[type(error).__name__] += 1

    async def change(self, name: str, data: bytes | None, container: ContainerRecord) -> None:
        before = set(self.possible[name])
        self.possible[name].add(data)
        try:
            if data is None:
                await self.store.delete_object(container, name)
            else:
                await self.store.put_object(container, name, PLAIN, BytesBody(data))
        except ObjectMissingError:
            assert None in before
        except OutcomeUnknownError:
            return
        except StoreError:
            self.possible[name] = before
            raise
        self.possible[name] = {data}

    async def read(self, container: ContainerRecord, name: str) -> None:
        """See that what is there may be there; then it is."""
        found = await self.store.get_object(container, name)
        data = None
        if found is not None:
            record, opening = found
            async with opening as payload:
                pieces = [bytes(one) async for one in payload.read(0, record.size_bytes)]
            data = b"".join(pieces)
        assert data in self.possible[name], (name, data and data[:20])
        self.possible[name] = {data}


def mover(cluster: DistantCluster, epochs: Epochs) -> ContainerMover:
    async def wait(_: Tell) -> None:
        """Return when all requests are over that began before, as nodes tell each other."""
        since = epochs.current
        epochs.enter(since + 1, since)
        while epochs.oldest <= since:
            await trio.sleep(0.01)

    memory = cluster.memory
    replicas = {number: device.replica for number, device in memory.devices.items()}
    store = cluster.stores[-1]  # over the same bad network
    return ContainerMover(store, memory.placement, replicas, Epochs(), wait, spend_nothing)


async def move_and_write(cluster: DistantCluster, _: ContainerRecord) -> None:
    memory, network = cluster.memory, cluster.network
    network.loss = 0.01
    epochs = Epochs()
    writers = [Writer(number, store, cluster) for number, store in enumerate(cluster.stores[:-1])]
    is_over = False

    async def write_on(writer: Writer) -> None:
        count = 0
        while not is_over:
            with epochs.request():
                await writer.step(count)
            count += 1

    await give_order(memory.store, Order("a", "c", 1))
    async with trio.open_nursery() as nursery:
        for writer in writers:
            nursery.start_soon(write_on, writer)
        for _ in range(KILLS):
            with trio.move_on_after(memory.world.random.random() * 2):
                await mover(cluster, epochs).run_once()
        while await find_order(memory.store, "a", "c") is not None:
            await mover(cluster, epochs).run_once()
        is_over = True
    network.loss = 0
    container = await memory.store.container("a", "c")
    assert container is not None
    assert (container.policy, container.move) == (1, None)
    living = []
    for writer in writers:
        assert writer.outcomes["done"] > writer.outcomes.total() / 2, writer.outcomes
        for name in writer.possible:
            await writer.read(container, name)
            living += [name for one in writer.possible[name] if one is not None]
    listed = [one.name for one in await memory.store.list_objects(container, Query())]
    assert listed == sorted(living)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(6))
@pytest.mark.sample(seed=[0])
def test_nothing_is_lost_or_undone(seed: int) -> None:
    run(seed, WRITERS + 1, move_and_write, devices=6, policies=POLICIES)


def test_a_move_is_kept_in_the_container() -> None:
    assert Move(Stage.SOON, 2).text() == "soon 2"
