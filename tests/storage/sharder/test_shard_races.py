"""Writers, readers with old maps and competing sharders, over a network that loses messages."""

from __future__ import annotations

from collections import Counter

import pytest
import trio

from storage.model.errors import ObjectMissingError, StoreError
from storage.model.listing import Query
from storage.model.shards import shard_map
from tests.storage.proxy.distant_cluster import run
from tests.storage.sharder.shard_steps import current, put, resharding, run_sharder

WRITERS = 6
NAMES_EACH = 3
BOUNDARIES = [b"0/1", b"1", b"1/3", b"1/4", b"2"]


class Race:
    """Each name has one writer, so its state is known after an acknowledged write."""

    def __init__(self, cluster, container):
        self.cluster = cluster
        self.random = cluster.network.random
        self.records = [container]
        self.exists = {}  # None while that is unknown
        self.changes = Counter()
        self.replaced = 0

    def any_record(self):
        return self.random.choice(self.records[-4:] + self.records[:1])

    async def write(self, writer, steps):
        for _ in range(steps):
            name = f"{self.random.randrange(NAMES_EACH)}/{writer}"
            store, is_put = self.random.choice(self.cluster.stores), not self.exists.get(name)
            was_known = self.exists.get(name, False) is not None
            self.exists[name] = None
            self.changes[name] += 1
            try:
                if is_put:
                    await put(store, self.any_record(), name)
                else:
                    await store.delete_object(self.any_record(), name)
            except ObjectMissingError:
                raise AssertionError(f"{name} is lost") from None
            except StoreError:
                was_known = False  # it may still take effect, at any time
            if was_known:
                self.exists[name] = is_put
            await self.check(self.random.choice(self.cluster.stores))

    async def check(self, store):
        exists, changes = dict(self.exists), self.changes.copy()
        try:
            entries = await store.list_objects(self.any_record(), Query())
        except StoreError:
            return
        listed = [entry.name for entry in entries]
        assert listed == sorted(set(listed))
        for name, expected in exists.items():
            if expected is not None and changes[name] == self.changes[name]:
                assert (name in listed) == expected, name

    async def reshard(self, store):
        while True:
            try:
                root = await current(store)
                self.records.append(root)
                if shard_map(root).targets:
                    self.replaced += await resharding(store).run_once("a", "c")
                    continue
                active = shard_map(root).active
                first = self.random.randrange(len(active))
                stop = self.random.randint(first + 1, len(active))
                low, high = active[first].start, active[stop].start if active[stop:] else b"9"
                inner = [b for b in BOUNDARIES if low < b < high and self.random.random() < 0.4]
                sizes = [1] * len(active)
                await resharding(store).replace(root, range(first, stop), [low, *inner], sizes)
            except StoreError:
                await trio.sleep(0.05)


def race(seed, steps):
    async def main(cluster, container):
        state = Race(cluster, container)
        cluster.network.loss = 0.004 * (seed % 3)
        cluster.network.latency_s_max = 0.02
        cluster.network.slow_s[0, seed % 4] = 0.3 * (seed % 2)
        async with trio.open_nursery() as background:
            for store in cluster.stores[: 1 + seed % 2]:
                background.start_soon(state.reshard, store)
            async with trio.open_nursery() as writers:
                for writer in range(WRITERS):
                    writers.start_soon(state.write, writer, steps)
            background.cancel_scope.cancel()
        await run_sharder(cluster.memory)
        await state.check(cluster.memory.store)
        assert state.replaced

    devices, replicas = ((4, 3), (7, 3), (3, 3), (4, 1), (7, 5))[seed % 5]
    run(seed, 3, main, devices=devices, replicas=replicas)


@pytest.mark.sample(seed=[0])
@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
def test_no_name_is_lost_or_comes_back(seed):
    race(seed, 10)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(30))
def test_no_name_is_lost_or_comes_back_in_long_runs(seed):
    race(seed, 30)
