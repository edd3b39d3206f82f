"""A late write to a deleted container must not touch an object of its successor.

Both containers' objects have the same voters, which need not know either container.
"""

from contextlib import asynccontextmanager
from dataclasses import replace
from unittest.mock import patch

import pytest
import trio

from atoll.world import wall_s
from atoll.world.simulated import SimulatedClock
from storage.model.container import VERSIONING
from storage.model.errors import ContainerMissingError, OutcomeUnknownError
from storage.model.row import STORAGE_CLASS
from storage.model.timestamp import HybridClock, process_id
from storage.proxy.agreement.request_scope import RequestScope, request_scope
from storage.proxy.agreement.voters import Voters
from storage.proxy.engine import Attributes, Versioning
from storage.proxy.store import Store
from tests.distinct import distinct_bytes
from tests.storage.memory_store import BytesBody, memory_store
from tests.storage.pauses import paused
from tests.storage.proxy.erasure.erasure_env import Coded

CLUSTERS = {
    "one copy": {"devices": 4, "replicas": 1},
    "three copies": {"devices": 9, "replicas": 3},
    "erasure code": {"devices": 12, "replicas": 3, "policies": ["coded=ec:2+2"]},
}
PLAIN = Attributes("", {}, {})


def name_apart_from_rows(store, container):
    """Return a name whose voters hold as few of its container's rows as possible."""
    targets = [store.records.writes.target(container, f"o{number}") for number in range(300)]
    return min(
        targets, key=lambda one: len({*one.name.voters} & {*one.container_voters})
    ).object_name


class Race:
    """Two nodes: one writes to the container late, and the other has created it again by then."""

    def __init__(self, memory, ahead_s):
        self.memory, self.store = memory, memory.store
        clock = SimulatedClock()
        clock.offset_ns = int(ahead_s * 1e9)
        self.late = Store(
            replace(memory.world, clock=clock),
            HybridClock(clock, process_id(1, 0, 0)),
            memory.hasher,
            memory.placement,
            memory.voters,
            self.store.records.context.settings,
        )
        clocks = memory.world.clock, clock
        for store in (self.store, self.late):
            store.time._peers = lambda: [wall_s(one) - one.monotonic_s() for one in clocks]

    async def create(self, values=None):
        await self.store.create_container("a", "c", values or {})
        self.old = await self.late.container("a", "c")
        self.name = name_apart_from_rows(self.late, self.old)

    def request(self, write, *arguments, **options):
        """Return a client's request for the old container, which must fail."""

        async def run():
            request_scope.set(RequestScope())
            with pytest.raises((ContainerMissingError, OutcomeUnknownError)) as caught:
                await write(self.old, self.name, *arguments, **options)
            self.error = caught.type

        return run

    def put(self, body, size_bytes):
        return self.request(self.late.put_object, PLAIN, body, size_bytes=size_bytes)

    async def create_again(self, size_bytes=100):
        with patch.object(self.store.containers, "_let_leases_run_out"):  # another client's wait
            await self.store.delete_container("a", "c")
        await self.store.create_container("a", "c", {})
        await self.put_newer(size_bytes)

    async def put_newer(self, size_bytes=100):
        self.new, self.data = await self.store.container("a", "c"), distinct_bytes(size_bytes)
        body = BytesBody(self.data)
        await self.store.put_object(self.new, self.name, PLAIN, body, size_bytes=size_bytes)

    async def check(self):
        assert await Coded(self.memory, self.new).get(self.name) == self.data


@pytest.fixture(params=CLUSTERS)
def racing(request, autojump_clock):
    @asynccontextmanager
    async def start(values=None, ahead_s=0):
        async with memory_store(**CLUSTERS[request.param]) as memory:
            race = Race(memory, ahead_s)
            await race.create(values)
            yield race
            await race.check()

    return start


@pytest.mark.parametrize("size_bytes", [100, 300_000])
async def test_a_slow_upload_is_refused(racing, size_bytes, autojump_clock):
    async with racing() as race:
        body = BytesBody(distinct_bytes(size_bytes)[::-1])
        async with paused(race.put(body, size_bytes), body, "receive"):
            await race.create_again(size_bytes)
    assert race.error is ContainerMissingError


async def test_a_slow_upload_to_a_storage_class_is_refused(autojump_clock):
    policies = ("hot=3", "cold=3,class=GLACIER")
    async with memory_store(devices=9, replicas=3, policies=policies) as memory:
        race, body = Race(memory, ahead_s=0), BytesBody(distinct_bytes(20_000, "late"))
        await race.create()
        cold = Attributes("", {}, {STORAGE_CLASS: "GLACIER"})
        upload = race.request(race.late.put_object, cold, body, size_bytes=20_000)
        async with paused(upload, body, "receive"):
            await race.create_again()
        await race.check()
        assert race.error is ContainerMissingError


@pytest.mark.parametrize("versioned", [Versioning.ENABLED, Versioning.SUSPENDED])
async def test_a_late_delete_marker_is_refused(racing, versioned, autojump_clock):
    async with racing({VERSIONING: "Enabled"}) as race:
        delete = race.request(race.late.delete_object, versioned=versioned)
        async with paused(delete, race.late.records.recorder, "store"):
            await race.create_again()
    assert race.error is ContainerMissingError


@pytest.mark.parametrize("ahead_s", [0, 5])
async def test_a_write_that_is_delayed_on_its_way_loses(racing, ahead_s, autojump_clock):
    """It has its timestamp already. The voters refuse that, and the writer tries again."""
    async with racing(ahead_s=ahead_s) as race:
        async with paused(race.put(BytesBody(b"late"), 4), Voters, "write"):
            await race.create_again()


async def seconds_to_create_again(memory, offsets_s):
    store, clock = memory.store, memory.world.clock
    own_s = wall_s(clock) - clock.monotonic_s()
    store.time._peers = lambda: [one and own_s + one for one in offsets_s]
    await store.create_container("a", "c", {})
    await store.delete_container("a", "c")
    start_s = trio.current_time()
    await store.create_container("a", "c", {})
    return trio.current_time() - start_s


@pytest.mark.parametrize(
    ("devices", "offsets_s", "wait_s"),
    [(1, [], 0), (3, [], 1), (3, [2, -3, None], 6), (3, [2, 86_400], 3), (3, [15, -15], 21)],
    ids=["one device", "equal clocks", "drift", "a wrong clock", "beyond the allowed drift"],
)
async def test_a_creation_waits_no_longer_than_needed(devices, offsets_s, wait_s, autojump_clock):
    async with memory_store(devices=devices, replicas=devices) as memory:
        assert await seconds_to_create_again(memory, offsets_s) == pytest.approx(wait_s, abs=0.05)


async def test_two_creations_do_not_outvote_each_other(autojump_clock):
    async with memory_store(devices=3, replicas=3) as memory:
        race = Race(memory, ahead_s=5)
        await race.create()
        await race.store.delete_container("a", "c")
        with trio.fail_after(15):
            async with trio.open_nursery() as nursery:
                for store in (race.store, race.late):
                    nursery.start_soon(store.create_container, "a", "c", {})
                    await trio.sleep(3)
        assert (await race.store.container("a", "c")).generation == 2
