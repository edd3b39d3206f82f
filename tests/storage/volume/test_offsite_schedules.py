"""Schedules of off-site backups run once in a cluster, survive crashes, and report problems."""

from dataclasses import replace

import pytest
import trio

from storage.volume.errors import ExistsError, InUseError
from storage.volume.offsite.model import DAY_S, HOUR_S, BackupRetention, time_name, time_of
from storage.volume.offsite.scheduler import LEASE_S, BackupScheduler
from tests.storage.volume.offsite_rig import (
    KEY,
    SUBJECT,
    TARGET,
    Disk,
    content,
    install,
    new_catalog,
    restored,
)

INTERVAL_S = 600
POLL_S = 10


class Cluster:
    def __init__(self, endpoint, nursery):
        self.endpoint, self.nursery = endpoint, nursery
        self.stored = {}
        self.catalog = new_catalog(stored=self.stored)
        self.disk = Disk(content(1, 2))
        self.nodes = {}

    def start(self, *nodes):
        async def run(node):
            scheduler = BackupScheduler(self.catalog, self.disk, node, INTERVAL_S // 2)
            with self.nodes[node]:
                async with trio.open_nursery() as nursery:
                    while True:
                        await scheduler.start_due(await self.catalog.schedules.all(), nursery)
                        await trio.sleep(POLL_S)

        for node in nodes:
            self.nodes[node] = trio.CancelScope()
            self.nursery.start_soon(run, node)

    async def schedule(self):
        return await self.catalog.find_schedule("disk", "far")

    async def problem(self):
        return (await self.schedule()).problem(self.catalog.now_s())

    async def contents(self):
        async with self.catalog.connect("far") as backups:
            return [await restored(backups, one) for one in (await backups.list_backups()).backups]


@pytest.fixture
async def cluster(monkeypatch, nursery, autojump_clock):
    cluster = Cluster(install(monkeypatch), nursery)
    await trio.sleep(-cluster.catalog.now_s() % INTERVAL_S + 30)
    await cluster.catalog.add_target(TARGET, "top secret", KEY, is_new=True)
    await cluster.catalog.set_schedule(SUBJECT, "far", INTERVAL_S, BackupRetention(last=2))
    return cluster


def test_retention_keeps_the_newest_backup_of_each_period():
    wednesday_s = time_of("20260318T103000Z")
    names = [time_name(wednesday_s - age_s) for age_s in range(0, 20 * DAY_S, HOUR_S // 2)]
    kept = BackupRetention(hourly=3, daily=2, weekly=3).kept(names)
    days = ["0308T2330", "0315T2330", "0317T2330", "0318T0830", "0318T0930", "0318T1030"]
    assert sorted(name[4:13] for name in kept) == days
    assert BackupRetention(daily=2).kept(names[::200]) == {names[0], names[200]}, "gaps are free"
    assert BackupRetention().kept(names) == {names[0]}


async def test_three_nodes_run_each_backup_once_and_prune(cluster, autojump_clock):
    cluster.start("a", "b", "c")
    for number in (3, 4, 5):
        cluster.disk.data = content(1, number)
        await trio.sleep(INTERVAL_S / 2 if number == 3 else INTERVAL_S)
    assert sum("backups/" in key for key in cluster.endpoint.puts) == 3
    assert await cluster.contents() == [content(1, 4), content(1, 5)]
    assert len(cluster.endpoint.keys("p/chunks/")) == 3
    schedule = await cluster.schedule()
    assert schedule.rehearsed_s >= schedule.backup_s
    assert schedule.state(cluster.catalog.now_s()) == "ok"


@pytest.mark.parametrize(("successor", "delay_s"), [("a", 1), ("b", LEASE_S + POLL_S + 1)])
async def test_a_run_keeps_its_lease_and_is_resumed_after_a_crash(
    cluster, autojump_clock, successor, delay_s
):
    cluster.endpoint.before = lambda key: trio.sleep(DAY_S if "indexes/" in key else 0)
    cluster.start("a")
    await trio.sleep(1)
    cluster.endpoint.before = None
    cluster.start("b")
    await trio.sleep(3 * LEASE_S)
    assert (await cluster.schedule()).node == "a"
    assert await cluster.contents() == []
    for scope in cluster.nodes.values():
        scope.cancel()
    cluster.start(successor)
    await trio.sleep(delay_s)
    assert await cluster.contents() == [content(1, 2)]
    assert sum("chunks/" in key for key in cluster.endpoint.puts) == 2


async def test_deleting_a_schedule_stops_its_run(cluster, autojump_clock):
    cluster.endpoint.before = lambda _: trio.sleep(LEASE_S)
    cluster.start("a")
    await trio.sleep(1)
    await cluster.catalog.change(await cluster.schedule(), lambda _: None)
    await trio.sleep(INTERVAL_S)
    assert list(cluster.endpoint.objects) == ["p/repository"]
    assert await cluster.catalog.schedules.all() == []


async def test_a_retention_that_grows_during_a_rehearsal_applies_to_that_run(
    cluster, autojump_clock
):
    await cluster.catalog.set_schedule(SUBJECT, "far", INTERVAL_S, BackupRetention(last=1))
    cluster.start("a")
    await trio.sleep(POLL_S)

    async def rehearse(*_):
        await cluster.catalog.set_schedule(SUBJECT, "far", INTERVAL_S, BackupRetention(last=5))
        await trio.sleep(LEASE_S)

    cluster.disk.data, cluster.disk.rehearse = content(1, 3), rehearse
    await trio.sleep(INTERVAL_S + 2 * LEASE_S)
    assert await cluster.contents() == [content(1, 2), content(1, 3)]


async def test_late_and_failed_backups_are_reported_until_one_succeeds(cluster, autojump_clock):
    assert await cluster.problem() == ""
    await trio.sleep(INTERVAL_S)
    assert await cluster.problem() == "the backup of volume disk to far is 10 min late"
    cluster.endpoint.is_down = True
    cluster.start("a")
    await trio.sleep(100)
    assert "failed: http://far/b/p is unavailable: connection refused" in await cluster.problem()
    assert (await cluster.schedule()).failures == 2, "retries back off"
    cluster.endpoint.is_down = False
    await trio.sleep(100)
    assert await cluster.problem() == ""
    assert await cluster.contents() == [content(1, 2)]


async def test_damage_fails_the_rehearsal_and_the_next_backup_is_full(cluster, autojump_clock):
    await cluster.catalog.set_schedule(SUBJECT, "far", INTERVAL_S, BackupRetention(last=1))
    cluster.start("a")
    await trio.sleep(POLL_S)
    cluster.endpoint.flip(cluster.endpoint.keys("p/chunks/")[0])
    await trio.sleep(INTERVAL_S)
    assert "failed its rehearsal: chunks/" in await cluster.problem()
    assert len(cluster.endpoint.keys("p/backups/")) == 2, "nothing expires meanwhile"
    await trio.sleep(INTERVAL_S)
    assert await cluster.problem() == ""
    assert await cluster.contents() == [content(1, 2)]
    assert not (await cluster.schedule()).needs_full


async def test_targets_are_sealed_and_cannot_change_under_a_schedule(cluster, autojump_clock):
    stored = b"".join(cluster.stored.values())
    for secret in (b"top secret", KEY):
        assert secret not in stored
        assert secret.hex().encode() not in stored
    await cluster.catalog.add_target(replace(TARGET, access_key="new"), "new", KEY, is_new=False)
    with pytest.raises(ExistsError, match="already exists"):
        await cluster.catalog.add_target(replace(TARGET, prefix="q/"), "s", KEY, is_new=True)
    assert not cluster.endpoint.keys("q/")
    with pytest.raises(InUseError, match="volume disk has a schedule"):
        await cluster.catalog.remove_target("far")
