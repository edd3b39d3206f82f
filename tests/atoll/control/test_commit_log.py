"""No acknowledged commit is lost or visible before it is durable, and old writers are fenced."""

import itertools
import random

import pytest
import trio
from sqlalchemy import delete, insert, text
from sqlalchemy.exc import IntegrityError

from atoll.control.backups.repository import COPIES, PIECES
from atoll.control.commit_log import DamagedLogError, FencedError, NotReadyError
from atoll.control.commit_log.slots import CONTAINER
from atoll.control.epoch import begin_epoch
from atoll.failures import UnavailableError
from atoll.fairness.limiter import urgently
from atoll.object_store import once, read_whole
from atoll.saga.model import SCHEMA as SAGAS
from atoll.sql import BusyError, ClosedError, DatabaseError, DatabaseSettings
from atoll.sql.group_commit import GROUP_S_MAX
from atoll.sql.journal import remove_mark
from storage.services.account import StoredAccount
from tests.atoll.control.logged_cluster import NAMES, add_shelf, logged_cluster
from tests.atoll.library.model import books, shelves
from tests.migrated_databases import open_engines

pytestmark = pytest.mark.slow
DEADLINE_S = DatabaseSettings().deadline_s


@pytest.fixture(autouse=True)
def real_migrations(monkeypatch):
    """Other tests get a copy of a migrated file, which would bypass the log."""
    monkeypatch.setattr("atoll.sql.opening.open_engines", open_engines)


def fenced():
    return pytest.RaisesGroup(FencedError, flatten_subgroups=True)


async def test_another_node_has_every_commit_and_migration(tmp_path, autojump_clock):
    def fill(connection):
        add_shelf(connection, "s2")
        connection.execute(insert(books), [{"id": n, "shelf_id": "s2", "title": n} for n in "xy"])
        connection.execute(text("UPDATE shelves SET name = hex(randomblob(8))"))

    async with logged_cluster(tmp_path) as cluster:
        one, warm, cold = map(cluster.node, ("one", "warm", "cold"))
        assert not await warm.log.follow()
        async with one.serve(["a"]) as services:
            await services.add("s1")
            assert await warm.log.follow()
            first_term = services.log.term
        async with one.serve() as services:  # creates "b" through the log
            assert services.log.term > first_term > 0
            for name in NAMES:
                await services.databases[name].write(fill)
            await services.databases["a"].write(
                lambda c: c.execute(delete(shelves).where(shelves.c.id == "s2"))
            )
            term = services.log.term
        assert term < await warm.log.take_over() < await cold.log.take_over()
        assert one.dump() == warm.dump() == cold.dump()
        assert (cold.shelves("a"), cold.shelves("b")) == ({"s1"}, {"s2"})
        assert cold.dump()["a.sqlite"]["books"] == []


async def test_a_lone_node_starts_the_log_amid_writes_when_it_gains_a_node(
    tmp_path, autojump_clock
):
    async with logged_cluster(tmp_path) as cluster:
        one, two = cluster.node("one"), cluster.node("two")
        cluster.has_several_nodes, one.store.is_away = False, True
        async with one.serve() as services:
            await services.add("alone")
            assert services.log.status() == {"term": 0, "sequence": 0, "is_ready": False}
            cluster.has_several_nodes, one.store.is_away = True, False

            async def check_before_the_checkpoint(_operation, container, _is_done):
                if container == COPIES:
                    assert not await two.log.is_ready()
                    with pytest.raises(NotReadyError):
                        await two.log.take_over()

            async def write(prefix):
                for number in itertools.count():
                    await services.add(f"{prefix}{number}")
                    if services.log.is_ready:
                        return

            one.store.hook = check_before_the_checkpoint
            async with trio.open_nursery() as nursery:
                for prefix in "xyz":
                    nursery.start_soon(write, prefix)
                await services.log.run_once()
        await two.log.take_over()
        assert two.dump() == one.dump()
        assert len(two.shelves()) > 4


async def test_waiting_commits_share_an_entry_and_fail_separately(tmp_path, autojump_clock):
    def add_twice(connection):
        add_shelf(connection, "undone")
        add_shelf(connection, "s0")

    async def fail():
        with pytest.raises(IntegrityError):
            await services.databases["a"].write(add_twice)

    async with logged_cluster(tmp_path) as cluster:
        one, two = cluster.node("one"), cluster.node("two")
        async with one.serve() as services:
            await services.add("s0")
            before = services.log.status()["sequence"]
            async with trio.open_nursery() as nursery:
                for number in range(1, 20):
                    nursery.start_soon(services.add, f"s{number}", NAMES[number % 2])
                    nursery.start_soon(fail)
            assert services.log.status()["sequence"] - before <= 3
        await two.log.take_over()
        assert two.dump() == one.dump()
        assert two.shelves() == {f"s{number}" for number in range(0, 20, 2)}


def slow_down(node, monkeypatch, entry_s):
    """Make every transaction outlast `GROUP_S_MAX`, and every entry of the log take `entry_s`."""
    threads = type(node.world.threads)
    run = threads.run

    async def run_slowly(*arguments):
        await trio.sleep(2 * GROUP_S_MAX)
        return await run(*arguments)

    async def delay(_operation, container, is_done):
        if container == CONTAINER and not is_done:
            await trio.sleep(entry_s)

    monkeypatch.setattr(threads, "run", run_slowly)
    node.store.hook = delay


async def test_reports_do_not_starve_other_writes_on_a_slow_machine(
    tmp_path, autojump_clock, monkeypatch
):
    """A starved write raises BusyError."""

    async def report(host):
        for number in itertools.count():
            with urgently():
                await services.add(f"report {number} of {host}")
            await trio.sleep(4)

    async with logged_cluster(tmp_path) as cluster:
        one = cluster.node("one")
        async with one.serve() as services, trio.open_nursery() as nursery:
            slow_down(one, monkeypatch, entry_s=2)
            for host in range(4):
                nursery.start_soon(report, host)
            for number in range(3):
                await trio.sleep(3)
                await services.add(f"request {number}")
            nursery.cancel_scope.cancel()


async def test_a_group_after_an_outage_still_ends_in_time(tmp_path, autojump_clock, monkeypatch):
    """The outage makes one commit last over a minute. The next group must not take as long."""

    async def arrive():
        for number in itertools.count():  # faster than they run, so the queue is never empty
            nursery.start_soon(services.add, f"later {number}")
            await trio.sleep(GROUP_S_MAX)

    async with logged_cluster(tmp_path) as cluster:
        one = cluster.node("one")
        async with one.serve() as services, trio.open_nursery() as nursery:
            one.store.is_away = True
            with pytest.raises(DatabaseError, match="may still"):
                await services.add("before")
            await trio.sleep(60)
            one.store.is_away = False
            with trio.fail_after(60):
                while not await services.shelves():
                    await trio.sleep(1)
            slow_down(one, monkeypatch, entry_s=0)
            nursery.start_soon(arrive)
            await trio.sleep(GROUP_S_MAX * 2)
            with trio.fail_after(DEADLINE_S / 4):
                await services.add("after")
            nursery.cancel_scope.cancel()


async def test_bookkeeping_shares_the_entry_of_the_next_write(tmp_path, autojump_clock):
    async def bookkeeping():
        await services.databases["a"].wait_for_group()
        await services.add("bookkeeping")

    async with logged_cluster(tmp_path) as cluster, cluster.node("one").serve() as services:
        before = services.log.status()["sequence"]
        async with trio.open_nursery() as nursery:
            nursery.start_soon(bookkeeping)
            await trio.sleep(0.01)
            await services.add("request")
        assert services.log.status()["sequence"] == before + 1


async def test_without_quorum_writes_fail_in_time_and_reads_show_only_durable_state(
    tmp_path, autojump_clock
):
    async def expect_failure(shelf):
        with trio.fail_after(DEADLINE_S + 1), pytest.raises(DatabaseError, match="may still"):
            await services.add(shelf)

    async with logged_cluster(tmp_path) as cluster:
        one, two = cluster.node("one"), cluster.node("two")
        async with one.serve() as services:
            one.store.is_away = True
            async with trio.open_nursery() as nursery:
                for _ in range(2):  # the duplicate's error would reveal the first
                    nursery.start_soon(expect_failure, "unknown")
            with trio.fail_after(DEADLINE_S + 1), pytest.raises(BusyError):
                await services.add("refused")
            assert await services.shelves() == set()
            one.store.is_away = False
            await services.add("later")
        await two.log.take_over()
        assert two.shelves() == one.shelves() == {"unknown", "later"}


async def test_commits_and_checkpoints_go_on_in_a_full_store(tmp_path, autojump_clock):
    async with logged_cluster(tmp_path) as cluster:
        one, two = cluster.node("one"), cluster.node("two")
        images = StoredAccount("\0image", one.store.engine)
        async with one.serve() as services:
            await images.write("data", "first", once(b"x"))
            for device in cluster.memory.devices.values():
                device.writer._floor_bytes = 2**62
            with pytest.raises(UnavailableError, match="full"):
                await images.write("data", "second", once(b"x"))
            await services.add("s")
            assert (await services.checkpoint())["files"]
        await two.log.take_over()
        assert two.shelves() == {"s"}


async def test_an_entry_whose_confirmation_is_lost_counts_once(tmp_path, autojump_clock):
    async def lose_confirmation(_operation, _container, is_done):
        if is_done:
            one.store.hook = None
            raise UnavailableError("Outcome unknown.")

    async with logged_cluster(tmp_path) as cluster:
        one, two = cluster.node("one"), cluster.node("two")
        async with one.serve() as services:
            one.store.hook = lose_confirmation
            await services.add("s")
        await two.log.take_over()
        assert two.shelves() == {"s"}


@pytest.mark.parametrize("commits", [0, 40])
async def test_a_frozen_writer_is_fenced_however_far_the_log_has_moved(
    tmp_path, autojump_clock, commits
):
    async def wake_up_after_takeover():
        async with old.serve() as frozen:
            await frozen.add("before")
            async with new.serve() as services:
                for number in range(commits):
                    await services.add(f"{number}")
                    await services.log.run_once()
            with trio.CancelScope(shield=True), pytest.raises(DatabaseError):
                await frozen.add("after")
            await trio.sleep_forever()

    async with logged_cluster(tmp_path, slots=16) as cluster:
        old, new = cluster.node("old"), cluster.node("new")
        with fenced():
            await wake_up_after_takeover()
        assert old.shelves() == {"before"}
        assert len(await old.store.list(CONTAINER)) <= 16
        assert await old.log.follow()
        assert old.dump() == new.dump()


async def test_a_full_log_waits_for_a_checkpoint_and_large_entries_are_truncated(
    tmp_path, autojump_clock
):
    def add_large(connection):
        title = random.Random(0).randbytes(20_000).hex()
        connection.execute(insert(books).values(id="large", title=title))

    async def fill():
        for number in range(16):
            await services.add(f"{number}")

    async def largest():
        return max(stored.size_bytes for stored in await one.store.list(CONTAINER))

    async with logged_cluster(tmp_path, slots=16) as cluster:
        one, two = cluster.node("one"), cluster.node("two")
        async with one.serve() as services:
            with pytest.raises(DatabaseError):
                await fill()
            assert await two.log.follow()
            await services.log.run_once()
            await services.databases["a"].write(add_large)
            await services.checkpoint()
            assert await largest() > 20_000
            await services.add("last")
            await services.checkpoint()
            assert await largest() < 1000
        await two.log.take_over()
        assert two.dump() == one.dump()


@pytest.mark.parametrize("step", [("write", COPIES), ("delete", COPIES), ("delete", PIECES)])
async def test_a_frozen_checkpoint_does_not_damage_the_successors(tmp_path, autojump_clock, step):
    """The successor needs a piece again that the frozen process is about to delete."""

    async def take_over(operation, container, _is_done):
        if (operation, container) == step:
            old.store.hook = None
            async with new.serve() as services:
                await services.add("new", "b")
                await new.log.publish(tmp_path / "first", 2000)

    async with logged_cluster(tmp_path) as cluster:
        old, new, cold = map(cluster.node, ("old", "new", "cold"))
        async with old.serve():
            pass
        await new.log.rebuild(tmp_path / "first")
        cluster.world.clock.offset_ns += 40 * 86_400 * 10**9
        with ExitOnFence():
            async with old.serve() as frozen:
                for name in NAMES:
                    await frozen.add("old", name)
                old.store.hook = take_over
                await frozen.checkpoint()
        assert old.store.hook is None
        await cold.log.take_over()
        assert cold.shelves() == set()


class ExitOnFence:
    """Suppresses the errors with which a process ends when another one takes over."""

    def __enter__(self):
        pass

    def __exit__(self, _kind, error, _traceback):
        expected = (FencedError, DatabaseError, UnavailableError, NotReadyError)
        if isinstance(error, BaseExceptionGroup):
            return error.split(expected)[1] is None
        return isinstance(error, expected)


@pytest.mark.parametrize("damage", ["garbage", "moved", "missing"])
async def test_a_damaged_entry_is_never_skipped_and_a_restore_recovers(
    tmp_path, autojump_clock, damage
):
    async with logged_cluster(tmp_path) as cluster:
        one, two = cluster.node("one"), cluster.node("two")
        async with one.serve() as services:
            for shelf in "xyz":
                await services.add(shelf)
            sequence = services.log.status()["sequence"] - 1
        slot = f"{sequence - 1:05}"
        _, other = await read_whole(one.store, CONTAINER, f"{sequence:05}")
        data = once(other if damage == "moved" else b"garbage")
        await one.store.write(CONTAINER, slot, data, metadata={"sequence": str(sequence)})
        if damage == "missing":
            await one.store.delete(CONTAINER, slot)
        with pytest.raises(DamagedLogError, match=f"entry {sequence}"):
            await two.log.take_over()
        assert await one.log.publish(one.data / "sql", 2000)
        async with two.serve() as services:
            for shelf in "uvw":
                await services.add(shelf)
        assert two.shelves() == set("uvwxyz")


async def test_restored_tables_replace_the_log_and_stray_ones_do_not(tmp_path, autojump_clock):
    async with logged_cluster(tmp_path) as cluster:
        one, two, stray = map(cluster.node, ("one", "two", "stray"))
        cluster.has_several_nodes = False
        async with stray.serve(epoch=5000) as services:
            await services.add("stray")
        cluster.has_several_nodes = True
        async with one.serve() as services:
            await services.add("kept")
            await two.log.follow()
            await services.add("undone")
        async with stray.serve() as services:
            assert await services.shelves() == {"kept", "undone"}
        assert stray.shelves(folder="sql.before") == {"stray"}
        remove_mark(two.world.disk, two.data / "sql")
        async with two.open(SAGAS.name) as database:
            await database.write(begin_epoch, 2000, "restored")
        assert await two.log.follow()
        async with two.serve() as services:
            await services.add("new")
        assert await one.log.follow()
        assert one.shelves() == {"kept", "new"}


async def test_a_command_commits_through_the_active_process_only(tmp_path, autojump_clock):
    async with logged_cluster(tmp_path) as cluster:
        one, two = cluster.node("one"), cluster.node("two")
        async with one.serve() as services, one.open("a") as command:
            await command.write(add_shelf, "command")
            with pytest.raises(IntegrityError):
                await command.write(add_shelf, "command")
            await services.add("service")
            await two.log.follow()
        assert two.shelves() == one.shelves() == {"command", "service"}
        async with two.open("a") as command:
            await command.write(lambda connection: connection.execute(shelves.select()).all())
            with pytest.raises(ClosedError, match="do not run on this node"):
                await command.write(add_shelf, "standby")
        with pytest.raises(DatabaseError, match="revision"):
            async with two.open("unknown"):
                pass


async def live(node, acknowledged, prefix):
    """Write each shelf to "a" and then to "b", with a checkpoint now and then."""
    before = {name: set(acknowledged[name]) for name in NAMES}
    async with node.serve() as services:
        for name in NAMES:
            assert await services.shelves(name) >= before[name]
        assert await services.shelves("a") >= await services.shelves("b")
        for number in range(3):
            for name in NAMES:
                await services.add(f"{prefix}-{number}", name)
                acknowledged[name].add(f"{prefix}-{number}")
            if number == 1:
                await services.checkpoint()


async def verify(cluster, nodes, acknowledged):
    for node in nodes:
        node.store.hook = None
    await live(nodes[-1], acknowledged, "last")
    for node in (*nodes, cluster.node("cold")):
        assert await node.log.follow()
        assert node.dump() == nodes[-1].dump()


@pytest.mark.sample(part=[0])
@pytest.mark.parametrize("part", range(8))
async def test_a_crash_before_or_after_any_write_to_the_store(tmp_path, autojump_clock, part):
    async def crash(*_):
        if next(steps) == crash_at:
            scope.cancel()
            await trio.lowlevel.checkpoint()

    for crash_at in itertools.count(part, 8):
        (tmp_path / str(crash_at)).mkdir()
        async with logged_cluster(tmp_path / str(crash_at)) as cluster:
            one, two = cluster.node("one"), cluster.node("two")
            acknowledged, steps = {name: set() for name in NAMES}, itertools.count()
            one.store.hook = crash
            with trio.CancelScope() as scope, ExitOnFence():
                await live(one, acknowledged, "first")
            nodes = [one, two] if await two.log.is_ready() and part % 4 < 2 else [two, one]
            await verify(cluster, nodes, acknowledged)
        if not scope.cancel_called:
            assert crash_at > 24
            return


@pytest.mark.parametrize("seed", range(60))
@pytest.mark.sample(seed=[0])
async def test_nodes_compete_freeze_and_crash_at_random(tmp_path, autojump_clock, seed):
    dice = random.Random(seed)

    async def disturb(*_):
        draw = dice.random()
        await trio.sleep(30 * dice.random() if draw < 0.03 else draw / 20)
        if draw > 0.93:
            raise UnavailableError("Outcome unknown.")

    async def run(node):
        for attempt in range(5):
            await trio.sleep(3 * dice.random())
            with trio.move_on_after(dice.choice((0.3, 100)) * dice.random()), ExitOnFence():
                await node.log.follow()
                await live(node, acknowledged, f"{node.data.name}{attempt}")

    async with logged_cluster(tmp_path, slots=32, seed=seed) as cluster:
        nodes = list(map(cluster.node, "xyz"))
        acknowledged = {name: set() for name in NAMES}
        await live(nodes[0], acknowledged, "first")
        async with trio.open_nursery() as nursery:
            for node in nodes:
                node.store.hook = disturb
                nursery.start_soon(run, node)
        await verify(cluster, nodes, acknowledged)
        assert len(acknowledged["a"]) > 6
