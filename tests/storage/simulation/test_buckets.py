"""The bucket workloads pass on the real code, and their checks notice what they are meant to."""

from contextlib import suppress
from dataclasses import replace
from math import inf

import pytest
import trio

from storage.model.errors import OutcomeUnknownError, StoreError
from storage.model.listing import Query
from storage.model.reserved import configuration_of, parts_of
from storage.model.row import TABLE as ROWS
from storage.reaper.parts import PartSweeper
from storage.s3.configuration import Configurations
from storage.simulation import run
from storage.simulation.buckets import activity
from storage.simulation.buckets.bugs import SHARED_NAMES, with_workloads
from storage.simulation.buckets.history import History
from storage.simulation.buckets.model import PART, Bucket, Content, Need
from storage.simulation.buckets.rules import Lifecycle, VersionLimits
from storage.simulation.buckets.session import Request
from storage.simulation.buckets.successors import RecreatedAccounts, RecreatedBuckets
from storage.simulation.buckets.upload import Upload
from storage.simulation.buckets.workload import Workload
from storage.simulation.machine import SWIFT
from storage.simulation.planted import BUGS
from storage.simulation.scenarios import ALONE, suffering

STEPS = 10
WITH_TIERS = run.TIERS_EVERY - 1
CONTENT = Content(b"abc", ())


def written(history, value, started, acknowledged, **options):
    history.start(value, started, **options).acknowledged = acknowledged


@pytest.mark.parametrize("needs", [(), (Need(PART, "p", ""),)], ids=["plain", "multipart"])
@pytest.mark.parametrize("was_deleted", [False, True])
@pytest.mark.parametrize("is_pending", [False, True])
def test_only_an_object_that_a_late_completion_brought_back_may_exceed_the_quota(
    needs, was_deleted, is_pending
):
    bucket, content = Bucket("a", "b", size_bytes_max=2), Content(b"abc", needs)
    history = bucket.objects["k", ""]
    written(history, content, 1, inf if is_pending else 2)
    if was_deleted:
        written(history, None, 3, 4)
    written(history, content, 5, 6)
    assert bucket.exceeds_quota() != bool(needs and was_deleted and is_pending)


def test_a_write_rules_out_only_those_that_ended_before_it_began():
    history = History()
    written(history, "a", 1, 3)
    written(history, "b", 2, 4)
    assert (history.possible(), history.certain()) == (["a", "b"], None)
    written(history, "c", 5, 7)
    assert history.possible(since=6) == ["a", "b", "c"]
    assert history.certain() == "c"


def test_an_unknown_write_may_take_effect_at_any_time():
    history = History()
    history.start("a", 1)
    assert history.possible() == [None, "a"]
    history.observe("a", 2, 3)
    assert history.certain() == "a"
    written(history, "b", 4, 5)
    assert history.possible() == ["a", "b"]


def test_a_value_that_may_vanish_does_not_take_its_successor_along():
    history = History()
    written(history, "a", 1, 2, may_vanish=True)
    assert history.possible() == ["a", None]
    written(history, "b", 3, 4)
    assert history.certain() == "b"


@pytest.fixture(params=[{"size_bytes_max": 5}, {"objects_max": 1}])
def small(request):
    """A bucket with room for one `CONTENT`."""
    return Bucket("account", "bucket", **request.param)


def may_refuse(bucket, key, since):
    history = bucket.objects[key, ""]
    refused = history.start(CONTENT, since)
    is_explained = bucket.may_exceed_quota(since, [refused])
    history.writes.remove(refused)
    return is_explained


def test_a_deleted_object_explains_no_later_refusal(small):
    written(small.objects["a", ""], CONTENT, 1, 2)
    written(small.objects["a", ""], None, 3, 5)
    small.listed_until["a"] = inf  # on a replica that missed the deletion
    assert may_refuse(small, "b", since=4)
    assert not may_refuse(small, "b", since=6)


def test_an_overwrite_needs_room_for_both_objects(small):
    written(small.objects["a", ""], CONTENT, 1, 2)
    small.listed_until["a"] = inf
    assert may_refuse(small, "a", since=3)


@pytest.mark.parametrize("quota", [{"size_bytes_max": 6}, {"objects_max": 2}])
def test_all_attempts_at_a_key_count_once(quota):
    bucket = Bucket("account", "bucket", **quota)
    bucket.objects["a", ""].start(CONTENT, 1)
    written(bucket.objects["a", ""], CONTENT, 1, 2)
    bucket.listed_until["a"] = inf
    assert not may_refuse(bucket, "b", since=3)


def test_an_unknown_write_counts_only_while_a_device_lists_it(small):
    small.objects["a", ""].start(CONTENT, 1)
    assert not may_refuse(small, "b", since=2)
    small.listed_until["a"] = 4
    assert may_refuse(small, "b", since=3)
    assert not may_refuse(small, "b", since=5)


def test_the_row_that_an_interrupted_deletion_leaves_counts(small):
    written(small.objects["a", ""], CONTENT, 1, 2)
    small.objects["a", ""].start(None, 3)
    written(small.objects["a", ""], None, 3, 4)
    small.listed_until["a"] = 6
    assert may_refuse(small, "b", since=5)
    assert not may_refuse(small, "b", since=7)


@pytest.fixture
def simulate_alone(monkeypatch):
    """Run workloads on one device, without faults or other activities."""
    monkeypatch.setattr(run, "ACTIVITIES", (activity.Buckets,))

    def simulate(*workloads):
        with ALONE.applied(), suffering().applied(), with_workloads(*workloads).applied():
            return run.simulate(WITH_TIERS, STEPS)

    return simulate


@pytest.mark.slow
def test_all_workloads_pass_without_faults(simulate_alone):
    report = simulate_alone(*activity.WORKLOADS)
    assert not report.violation
    for operation in ("CompleteMultipartUpload", "DeleteAccount", "DeleteBucket", "CopyObject"):
        assert report.outcomes[f"{operation}: done"]


@pytest.mark.long
@pytest.mark.parametrize("seed", range(8))
def test_all_workloads_pass_under_faults(seed):
    with with_workloads(*activity.WORKLOADS).applied():
        assert not run.simulate(seed, STEPS).violation


@pytest.mark.slow
def test_a_slow_purge_spares_a_successor_that_shares_its_hidden_containers():
    with replace(BUGS["purged-successor"], patches=(SHARED_NAMES,)).planted():
        assert not run.simulate(0, STEPS).violation


class Stored(Workload):
    async def prepare(self):
        await super().prepare()
        upload = Upload(self.client, "key")
        await upload.create({"x-amz-server-side-encryption": "AES256"})
        await upload.complete()
        await self.client.put_policy()

    async def delete_hidden(self, name_of):
        async def delete(store):
            bucket = await store.container(self.account, self.bucket.name)
            hidden = await store.container(self.account, name_of(bucket))
            await store.delete_object(hidden, (await store.list_objects(hidden, Query()))[0].name)

        with suppress(OutcomeUnknownError):  # the violation ends the disk process first
            await self.client.run.cluster.workers[0].call(delete)
        await trio.sleep(1)
        raise AssertionError("the commit should have ended the run")


class LostPart(Stored):
    async def run_round(self):
        await self.delete_hidden(parts_of)


class LostPolicy(Stored):
    async def run_round(self):
        await self.delete_hidden(configuration_of)


class LostRules(Lifecycle):
    clients = 1

    async def run_round(self):
        await Stored.delete_hidden(self, configuration_of)


class LostVersionLimit(VersionLimits):
    clients = 1
    run_round = LostRules.run_round


@pytest.mark.slow
@pytest.mark.parametrize(
    ("workload", "message"),
    [
        (LostPart, "needs the part"),
        (LostPolicy, "needs the document policy"),
        (LostRules, "needs the document lifecycle"),
        (LostVersionLimit, "needs the document lifecycle"),
    ],
)
def test_a_loss_is_noticed_without_a_read(simulate_alone, workload, message):
    assert message in simulate_alone(workload).violation


class LostPolicyOfSuccessor(RecreatedAccounts):
    async def run_round(self):
        async def delete_policy(store):
            if bucket := await store.container(self.account, self.bucket.name):
                await Configurations(store).delete(bucket, "policy")

        await super().run_round()
        with suppress(StoreError):
            await self.client.run.cluster.workers[0].call(delete_policy)


@pytest.mark.slow
def test_a_lost_policy_in_a_recreated_account_is_noticed(simulate_alone):
    assert "needs the document policy" in simulate_alone(LostPolicyOfSuccessor).violation


@pytest.mark.slow
def test_a_policy_that_a_slow_purge_takes_from_a_successor_is_noticed(simulate_alone, monkeypatch):
    async def purge(engine, bucket):
        await trio.sleep(3)
        if successor := await engine.container(bucket.account, bucket.name):
            await Configurations(engine).delete(successor, "policy")

    class Persistent(RecreatedBuckets):
        rounds = 5  # only some rounds delete through S3, and wait until the bucket is gone

    monkeypatch.setattr("storage.s3.buckets.purge_bucket", purge)
    assert "needs the document policy" in simulate_alone(Persistent).violation


class DeletedThroughSwift(Stored):
    async def run_round(self):
        await self.client.delete("key")
        changes = [(self.bucket.existence, None), (self.bucket.documents["policy"], None)]
        await self.client.send(Request("DeleteBucket", "DELETE", api=SWIFT), changes)


@pytest.mark.slow
def test_hidden_containers_that_nobody_sweeps_are_noticed(simulate_alone, monkeypatch):
    assert not simulate_alone(DeletedThroughSwift).violation
    monkeypatch.setattr(PartSweeper, "_next_container", lambda _: None)
    assert "is left over" in simulate_alone(DeletedThroughSwift).violation


@pytest.mark.slow
def test_the_checks_see_what_a_replay_stores(simulate_alone):
    """A crash can interrupt a commit that the journal has, and a client may read that write."""

    class Crashing(Stored):
        async def run_round(self):
            self.client.run.cluster.machines[0].cut_power()
            await trio.sleep(5)

        def check_commit(self, commit):
            replayed.update(table for table, _, _ in commit.changes if commit.is_replay)

    replayed = set()
    assert not simulate_alone(Crashing).violation
    assert {"objects", ROWS} <= replayed
