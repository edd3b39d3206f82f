"""One wrong clock destroys nothing, with the real keepers of a simulated cluster."""

from contextlib import suppress
from dataclasses import replace
from functools import partial

import pytest
import trio

from atoll.world import wall_s
from storage.model.errors import StoreError
from storage.model.lock import COMPLIANCE, MODE, UNTIL
from storage.proxy.engine import Attributes, BytesBody, Versioning
from storage.proxy.erasure.repair import RESENDS_MAX
from storage.simulation import cluster as simulated
from storage.simulation import machine
from storage.simulation.cluster import HOUR_S, REQUEST_DEADLINE_S, WRITE_DEADLINE_S, Shape
from storage.simulation.faults import DATA as DATA_FOLDER
from tests.storage.fleet.test_healer import Scene, play
from tests.storage.pauses import paused
from tests.storage.proxy.erasure.erasure_env import PLAIN, some_bytes

pytestmark = pytest.mark.slow
DAY_S = 24 * HOUR_S
AGE_S = 2 * REQUEST_DEADLINE_S
DATA = some_bytes(5000)
ONE = Shape(1, 4, 3, 1, coded=(2, 2))
TWO = Shape(2, 2, 3, 1, coded=(2, 2))
"""No majority can find a clock off, and each node has the majority of some names."""
FOUR = Shape(4, 1, 3, 1, coded=(2, 2))
NAMES = "abcdef"


@pytest.fixture(autouse=True)
def only_deletions(monkeypatch):
    async def create_container(_scene, store):
        await store.create_container("a", "coded", {}, simulated.CODED)

    monkeypatch.setattr(machine, "DUTIES", ("reconstructor", "expirer"))
    monkeypatch.setattr(Scene, "fill", create_container)


def set_clock(scene, number, offset_s, restart=""):
    """Set a machine's clock, and restart those of its processes whose names start so."""
    chosen = scene.cluster.machines[number]
    scene.cluster.skew(chosen, offset_s)
    for name, process in chosen.processes.items():
        if restart and name.startswith(restart):
            process.die()


async def put(store, name="o", attributes=PLAIN, **options):
    container = await store.container("a", "coded")
    return await store.put_object(container, name, attributes, BytesBody(DATA), **options)


async def get(store, name="o"):
    found = await store.get_object(await store.container("a", "coded"), name)
    assert found is not None, f"{name} is gone"
    async with found[1] as payload:
        return b"".join([bytes(chunk) async for chunk in payload.read(0, len(DATA))])


def count(scene, table):
    total = 0
    for each in scene.cluster.machines:
        for index in each.indexes.values():
            with index.snapshot() as snapshot:
                total += len(list(snapshot.scan(table, b"")))
    return total


async def put_slowly(scene, meanwhile):
    """Delay a PUT's record while the keepers sweep, and then read the object."""

    async def run(store):
        async with paused(partial(put, store), store.records.recorder, "store"):
            await meanwhile()
            await trio.sleep(12)
        assert await get(store) == DATA

    await scene.worker.call(run)


@pytest.mark.sample(shape=[ONE, FOUR])
@pytest.mark.parametrize("restart", ["", "keeper"])
@pytest.mark.parametrize("shape", [ONE, TWO, FOUR], ids=["one", "two", "four"])
def test_a_clock_that_jumps_ahead_spares_a_running_put(shape, restart):
    async def story(scene):
        async def jump():
            await trio.sleep(1)
            set_clock(scene, 0, DAY_S, restart)
            if shape is not ONE:  # or the writer's own devices would take a record from the future
                await trio.sleep(8)
                set_clock(scene, 0, 0)

        await put_slowly(scene, jump)

    play(shape, story)


def test_a_machine_that_starts_with_a_fast_clock_spares_a_running_put():
    async def story(scene):
        scene.cluster.machines[0].cut_power(0)
        set_clock(scene, 0, DAY_S)
        scene.cluster.machines[0].disk.files.pop(DATA_FOLDER.clocks, None)
        await trio.sleep(6)
        await put_slowly(scene, trio.lowlevel.checkpoint)

    play(FOUR, story)


@pytest.mark.parametrize("is_corrected", [False, True])
def test_the_put_of_a_slow_clock_is_spared(is_corrected):
    async def story(scene):
        async def correct():
            if is_corrected:
                set_clock(scene, 0, DAY_S, "keeper")
                set_clock(scene, 1, DAY_S, "keeper")

        set_clock(scene, 0, DAY_S)  # a day passes, except for the writer
        await trio.sleep(AGE_S + 5)
        await put_slowly(scene, correct)

    play(TWO, story)


def test_a_put_that_looks_abandoned_after_a_correction_is_not_acknowledged():
    """The keeper was down while the clock was slow, so only the writer can know."""

    class CorrectedBody(BytesBody):
        async def receive(self):
            set_clock(scene, 0, DAY_S)
            return await super().receive()

    async def upload(store):
        container = await store.container("a", "coded")
        with pytest.raises(StoreError, match="clock"):
            await store.put_object(container, "o", PLAIN, CorrectedBody(DATA))

    async def story(started):
        nonlocal scene
        scene = started
        await scene.worker.call(upload)
        assert not count(scene, "fragments")

    scene = None
    play(ONE, story)


def test_a_fast_clock_leaves_time_to_resend_a_replaced_record():
    async def story(scene):
        for _ in range(2):
            await scene.call(put)
        set_clock(scene, 0, DAY_S)
        await trio.sleep(RESENDS_MAX * WRITE_DEADLINE_S - 5)
        assert count(scene, "fragments") == 8
        await scene.until(lambda: count(scene, "fragments") == 4, seconds=15)

    play(TWO, story)


@pytest.mark.parametrize("shape", [ONE, TWO], ids=["one", "two"])
def test_garbage_goes_after_a_jump_although_the_keepers_keep_restarting(shape):
    async def abandon(store):
        with trio.CancelScope() as scope:
            async with paused(partial(put, store), store.records.recorder, "store"):
                scope.cancel()

    async def story(scene):
        await scene.worker.call(abandon)
        await scene.until(lambda: count(scene, "fragments") == 4, seconds=5)
        with trio.fail_after(AGE_S + 20):
            while count(scene, "fragments"):
                for number in range(shape.nodes):
                    set_clock(scene, number, DAY_S, "keeper")
                await trio.sleep(7)

    play(shape, story)


def test_objects_expire_when_both_clocks_say_so():
    async def story(scene):
        at_s = int(wall_s(scene.worker.machine.clock)) + HOUR_S
        for name in NAMES:
            expiring = Attributes("", {}, {"x-delete-at": str(at_s)})
            await scene.call(partial(put, name=name, attributes=expiring))
        set_clock(scene, 1, DAY_S)
        await trio.sleep(5)
        for name in NAMES:
            assert await scene.call(partial(get, name=name)) == DATA
        set_clock(scene, 0, DAY_S)
        await scene.until(lambda: not count(scene, "fragments"))

    play(TWO, story)


def test_a_fast_clock_keeps_tombstones():
    async def delete(store):
        await store.delete_object(await store.container("a", "coded"), "o")

    async def story(scene):
        await scene.call(put)
        await scene.call(delete)
        await trio.sleep(1)
        records, rows = count(scene, "objects"), count(scene, "rows")
        for number in range(2):
            set_clock(scene, number, DAY_S)
            await trio.sleep(5)
            set_clock(scene, number, 0)
            await trio.sleep(5)
        assert (count(scene, "objects"), count(scene, "rows")) == (records, rows)

    play(TWO, story)


@pytest.mark.parametrize("change", ["delete", "unlock"])
def test_a_fast_clock_does_not_end_a_retention(change):
    async def weaken(store, record):
        container = await store.container("a", "coded")
        if change == "delete":
            await store.delete_version(container, record.name, record.version_id)
        else:
            await store.amend_object(container, record.name, lambda _: PLAIN, record.version_id)

    async def story(scene):
        until_s = int(wall_s(scene.worker.machine.clock)) + HOUR_S
        locked = Attributes("", {}, {MODE: COMPLIANCE, UNTIL: str(until_s)})
        store_locked = partial(put, attributes=locked, versioned=Versioning.ENABLED)
        records = [await scene.call(partial(store_locked, name=name)) for name in NAMES]
        set_clock(scene, 1, DAY_S)
        for record in records:
            with suppress(StoreError):
                await scene.worker.call(partial(weaken, record=record))

        async def check(store):
            container = await store.container("a", "coded")
            for name in NAMES:
                record = await store.object(container, name)
                assert record is not None
                assert UNTIL in record.system

        await scene.call(check)
        set_clock(scene, 0, DAY_S)
        await scene.call(partial(weaken, record=records[0]))

    play(TWO, story)


def test_a_worker_that_starts_with_a_slow_clock_dates_nothing():
    """A lifecycle rule would take its objects for a day older than they are."""

    async def story(scene):
        for number in range(2):
            set_clock(scene, number, DAY_S)
        set_clock(scene, 2, 0, "worker")
        await trio.sleep(0.01)
        await scene.until(lambda: scene.worker.node is not None)
        await scene.worker.call(lambda _: scene.worker.node.peers.meet_all())
        assert scene.worker.node.clock.drift_ms

    play(replace(TWO, nodes=3), story)
